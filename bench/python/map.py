"""A map over many numbers in multiprocessing.Pool: `WORKERS NAME WORK PAYLOAD SIZE:…`. See bench/programs/server-pools.ts."""
import multiprocessing
import sys
import time


def increase(n):
    return n + 1


if __name__ == '__main__':
    workers, name, _work, _payload, point = sys.argv[1:6]
    size, _warmup, _duration, windows = map(int, point.split(':'))
    with multiprocessing.Pool(int(workers)) as pool:
        numbers = list(range(size))
        seconds = []
        for _ in range(windows + 2):
            print('TURN', name, size, flush=True)
            if not sys.stdin.readline():
                raise EOFError('stdin has ended before the turn has come')
            start = time.perf_counter()
            if len(pool.map(increase, numbers)) != size:
                raise ValueError('results are missing')
            seconds.append(time.perf_counter() - start)
        print('BENCH', name, size, *seconds[2:], flush=True)
