import { Evermind, LockNotAcquiredError } from '@evermind-sh/sdk';

const MIN_HOLD_MS = 60_000;

const evermind = new Evermind();
try {
  const lock = await evermind.lock('nightly-report', { wait: 0, lease: MIN_HOLD_MS });
  const started = performance.now();
  try {
    // The job goes here. A long job must stop when lock.signal is aborted.
    console.log('building the report');
  } finally {
    await lock.release({ after: Math.max(0, MIN_HOLD_MS - (performance.now() - started)) });
  }
} catch (error) {
  if (!LockNotAcquiredError.is(error)) throw error;
  console.log('skipped');
} finally {
  await evermind.close();
}
