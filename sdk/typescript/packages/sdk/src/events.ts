import type { Leader, LockEvent } from './contract.js';
import type { EvermindError } from './errors.js';

/** Longest long poll, in ms. Proxies often close idle requests after 30 s. */
const WAIT = 20_000;

/** Polls a node for the events that match `query`, waiting up to `wait` ms for one. */
export type ReadEvents = (
  query: Record<string, string>,
  wait: number,
) => Promise<{ readonly events: readonly LockEvent[]; readonly cursor: string }>;

/**
 * Yields lock events by long polling. At the start and after missed events, first yields the lock's
 * present state from `current`, if given.
 */
export async function* watch(
  read: ReadEvents,
  query: Record<string, string>,
  current?: () => Promise<LockEvent>,
): AsyncGenerator<LockEvent, never, undefined> {
  for (;;) {
    // Get a cursor first, so that a retried poll resumes from here.
    let { cursor } = await read(query, 0);
    if (current) yield await current();
    try {
      for (;;) {
        const next = await read({ ...query, after: cursor }, WAIT);
        yield* next.events;
        cursor = next.cursor;
      }
    } catch (error) {
      if ((error as EvermindError | undefined)?.code !== 'cursor_gone') throw error;
      yield { type: 'lagged' };
    }
  }
}

/** Yields each new leader, and undefined when there is none. */
export async function* leaders(
  events: AsyncIterable<LockEvent>,
): AsyncGenerator<Leader | undefined, void, undefined> {
  // The lock is read after the cursor was taken, so its grant may be reported twice.
  let newest = 0;
  let leads: boolean | undefined;
  for await (const { type, fencingToken = 0, owner, metadata } of events) {
    if (type === 'held' || type === 'granted') {
      if (fencingToken <= newest) continue;
      newest = fencingToken;
      leads = true;
      yield { fencingToken, value: owner, metadata };
    } else if (
      leads !== false &&
      (type === 'progress' || (fencingToken === newest && /^(released|expired|force_released)$/.test(type)))
    ) {
      leads = false;
      yield undefined;
    }
  }
}
