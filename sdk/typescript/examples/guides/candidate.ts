import { setTimeout } from 'node:timers/promises';

import { Evermind } from '@evermind-sh/sdk';

const name = process.argv[2] ?? 'unnamed';
const stop = new AbortController();
process.once('SIGTERM', () => {
  stop.abort();
});

const evermind = new Evermind();
const options = { value: name, lease: 3_000, signal: stop.signal };
try {
  await evermind.elect('scheduler', options, async ({ signal, fencingToken }) => {
    console.log(`${name} leads with token ${fencingToken}`);
    // The signal is aborted on SIGTERM, and when leadership is lost.
    while (!signal.aborted) await setTimeout(100); // One step of the leader's work.
    console.log(`${name} has stopped`);
  });
} catch (error) {
  // SIGTERM before the election is not a failure.
  if (error !== stop.signal.reason) throw error;
} finally {
  await evermind.close();
}
