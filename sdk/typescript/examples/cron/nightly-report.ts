// A cron job that must not overlap: every machine starts it, but only one runs it.
import { type Evermind, LockNotAcquiredError } from 'evermind';

/**
 * Runs the report unless it is already running, and resolves to whether it ran. The lock is extended for as
 * long as the report runs, and expires with its lease if the machine dies.
 */
export async function nightlyReport(
  evermind: Evermind,
  report: (signal: AbortSignal) => Promise<void>,
): Promise<boolean> {
  try {
    // No waiting: the other machines have nothing to do.
    await evermind.withLock('cron/nightly-report', { lease: 30_000, wait: 0 }, ({ signal }) =>
      report(signal),
    );
    return true;
  } catch (error) {
    if (LockNotAcquiredError.is(error)) return false;
    throw error;
  }
}
