#!/bin/sh
# Takes the place of ssh: runs a command on a host of works/hosts.ts, in its network and under its name.
# BENCH_CORES has a core for each host, if the hosts have their own. zmpirun asks `-G -- HOST` for the address first.
question=
while [ $# -gt 0 ]; do
  case "$1" in
    -G) question=1 && shift ;;
    -o | -F | -l | -p | -i) shift 2 ;;
    --) shift && break ;;
    -*) shift ;;
    *) break ;;
  esac
done
host=$1 && shift
if [ -n "$question" ]; then
  exec ip -n "$host" -o -4 addr show dev eth0 | sed -E 's/.* inet ([0-9.]+).*/hostname \1/'
fi
core=$(echo "$BENCH_CORES" | cut -d ' ' -f "${host##*-}")
exec ${core:+taskset -c "$core"} nsenter --net="/run/netns/$host" unshare --uts sh -c 'hostname "$0" && exec sh -c "$1"' "$host" "$*"
