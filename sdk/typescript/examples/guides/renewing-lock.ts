import { Evermind, LockNotAcquiredError } from '@evermind-sh/sdk';

const evermind = new Evermind();

try {
  await evermind.withLock('invoices', { lease: 30_000, wait: 2_000 }, ({ signal, fencingToken }) => {
    for (const batch of [1, 2]) {
      signal.throwIfAborted(); // Stops the work if the lock is lost.
      console.log('sending batch', batch, 'with fencing token', fencingToken);
    }
  });
} catch (error) {
  // An outage or a lost lock is a different error, and must not pass for a busy lock.
  if (!(error instanceof LockNotAcquiredError)) throw error;
  console.log('another process holds the lock');
}
