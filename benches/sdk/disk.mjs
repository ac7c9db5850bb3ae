import { readFileSync, writeFileSync } from 'node:fs';

import { path } from './processes.mjs';

/** Controls and counts the syncs of the processes that have its `env`. inject/sync.c has the layout. */
export class Disk {
  #file;

  constructor(file) {
    this.#file = file;
    writeFileSync(file, new BigInt64Array(3));
    this.env = { LD_PRELOAD: path('target/sync.so'), BENCH_DISK: file };
  }

  /** Resets the counts. From now on a sync is a sleep of `syncMs`, or a real sync if that is 0. */
  reset(syncMs) {
    writeFileSync(this.#file, BigInt64Array.of(BigInt(Math.round(syncMs * 1e6)), 0n, 0n), { flag: 'r+' });
  }

  /** Returns the number and the mean time of the syncs since the reset. */
  read() {
    const [, syncs, totalNs] = new BigInt64Array(Uint8Array.from(readFileSync(this.#file)).buffer);
    if (syncs === 0n) throw new Error('no sync was counted\nhint: use dynamically linked servers');
    return { syncs: Number(syncs), syncMs: Number(totalNs / syncs) / 1e6 };
  }
}
