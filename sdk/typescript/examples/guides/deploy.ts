import { setTimeout as sleep } from 'node:timers/promises';
import { Evermind } from '@evermind-sh/sdk';

const version = process.argv[2] ?? 'latest';
const evermind = new Evermind();
const options = { wait: 30 * 60_000, lease: 60_000, metadata: { version } };

await evermind.withLock('deploy/production', options, async ({ signal }) => {
  for (const step of ['migrate', 'restart']) {
    console.log(step, version);
    await sleep(200, undefined, { signal }); // The step. It is aborted if the lock is lost.
  }
});
await evermind.close();
