import { Evermind, LockNotAcquiredError } from '@evermind-sh/sdk';

const evermind = new Evermind();
try {
  await evermind.withLock('nightly-report', { wait: 0, minHold: 60_000 }, () => {
    // The job goes here. A long job must stop when the lock's signal is aborted.
    console.log('building the report');
  });
} catch (error) {
  if (!LockNotAcquiredError.is(error) || error.freeze) throw error;
  console.log('skipped');
} finally {
  await evermind.close();
}
