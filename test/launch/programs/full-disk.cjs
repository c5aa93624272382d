// Loaded before a program: the worker thread of rank 1 finds the disk full when it writes its state.
const fs = require('node:fs')
const { isMainThread } = require('node:worker_threads')
if (!isMainThread && process.env.ZMPI_RANK === '1')
  fs.fsyncSync = () => {
    throw Object.assign(new Error('ENOSPC: no space left on device, fsync'), { code: 'ENOSPC' })
  }
