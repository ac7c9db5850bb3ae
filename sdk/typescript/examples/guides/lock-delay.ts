import { Evermind } from '@evermind-sh/sdk';

const evermind = new Evermind();
const options = { lease: 30_000, lockDelay: 15_000, wait: Infinity };

await evermind.withLock('service/reports', options, ({ signal, fencingToken }) => {
  for (const report of ['sales', 'stock']) {
    signal.throwIfAborted(); // Stops the work if the lock is lost.
    console.log('building', report, 'with fencing token', fencingToken);
  }
});
