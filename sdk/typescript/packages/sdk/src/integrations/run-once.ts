import type { Routine } from '../client/hold.js';
import { monotonic } from '../clock.js';
import type { LockTerms } from '../contract.js';
import { LockNotAcquiredError, UnavailableError } from '../errors.js';
import type { Evermind } from '../evermind.js';
import { Grant } from '../grant.js';

/**
 * Runs `routine` under a lock, or resolves to undefined if the lock is held.
 *
 * @throws {@link LockNotAcquiredError} if the lock is frozen, because no other process runs the tick.
 * @throws {@link UnavailableError} if the grant takes more than half of `minHold`: another process may
 * have run the same tick meanwhile. The other half is left for the difference between the clocks.
 */
export async function runOnce<T>(
  evermind: Evermind,
  key: string,
  terms: LockTerms,
  routine: Routine<T>,
): Promise<T | undefined> {
  const startBy = terms.minHold ? monotonic() + terms.minHold / 2 : Infinity;
  let isGranted = false;
  return evermind
    .withLock(key, { ...terms, wait: 0 }, (lock) => {
      isGranted = true;
      if (monotonic() <= startBy) return routine(lock);
      // The minimum hold time would reach into the next tick.
      if (lock instanceof Grant) void lock.release({ after: 0 }).catch(() => undefined);
      const message = `the lock ${JSON.stringify(key)} was granted too late for this run`;
      throw new UnavailableError(message, { code: 'unreachable', key });
    })
    .catch((error: unknown) => {
      // The routine may have been refused another lock.
      if (isGranted || !LockNotAcquiredError.is(error) || error.freeze) throw error;
      return undefined;
    });
}
