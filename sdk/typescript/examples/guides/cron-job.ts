import { Evermind, LockNotAcquiredError } from '@evermind-sh/sdk';

const evermind = new Evermind();
let hasStarted = false;
await evermind
  .withLock('nightly-report', { wait: 0, minHold: 60_000 }, () => {
    hasStarted = true;
    // The job goes here. A long job must stop when the lock's signal is aborted.
    console.log('building the report');
  })
  .catch((error: unknown) => {
    // If the job is refused another lock, it has failed.
    if (hasStarted || !LockNotAcquiredError.is(error) || error.freeze) throw error;
    console.log('skipped');
  })
  .finally(() => evermind.close());
