import { text } from './checked.js';
import { type Core, bodyOf } from './client/core.js';
import type { Leader, LockEvent, LocksPage, LockView, WatchOptions } from './contract.js';
import { notUnderstood } from './http/sender.js';

/**
 * The duration of a long poll, and the time limit of its request, in ms. Only a response
 * shows that a node is alive, so both are short: two unanswered polls fit into the default lease.
 */
const POLL_WAIT = 3_000;
const POLL = { pollTimeout: 4_500, timeout: Infinity };
const READ = { timeout: Infinity };

type Query = Record<string, string>;

/** Sends a GET request until it succeeds. Resolves to undefined after the error code `absent`. */
type Read = (path: string, query: Query, absent?: string) => Promise<unknown>;

interface EventsPage {
  readonly events: readonly LockEvent[];
  readonly cursor: string;
}

/** Yields lock events by long polling, which also works through proxies that buffer responses. */
export async function* watch(
  core: Core,
  { key, prefix, types, snapshot, after, signal }: WatchOptions,
): AsyncGenerator<LockEvent, never, undefined> {
  const which: Query =
    key === undefined
      ? { prefix: core.prefix + text('prefix', prefix ?? '') }
      : { key: core.prefix + text('key', key) };
  const filter = types?.length ? { ...which, types: types.join() } : which;
  // A node limits its watchers, so they do not follow the client to the leader, only to its region.
  const poll = { ...POLL, sticky: core.transport.region ? undefined : {} };
  const read: Read = (path, query, absent) =>
    core.persist(signal, async () => {
      const reply = await core.get(path, query, signal, 'after' in query ? poll : READ);
      return reply.error && reply.error.code === absent ? undefined : bodyOf(reply);
    });
  let cursor = after == null ? undefined : text('after', after);
  let listed = new Map<string | undefined, number[]>();
  for (;;) {
    let events: readonly LockEvent[];
    const page =
      cursor === undefined
        ? undefined
        : await read('/v1/events', { ...filter, after: cursor, wait: String(POLL_WAIT) }, 'cursor_gone');
    if (page) {
      ({ events, cursor } = eventsPage(page));
      events = events.filter((event) => isNews(event, listed.get(event.key)));
    } else {
      const gap: LockEvent[] = cursor === undefined ? [] : [{ type: 'lagged' }];
      // The cursor comes first, so that no change after `lagged` or after the snapshot is missed.
      ({ cursor } = eventsPage(await read('/v1/events', { ...filter, wait: '0' })));
      listed = new Map();
      // The server's own snapshot is not available with long polling.
      events = snapshot
        ? [...gap, ...(await holders(read, which, listed)), { type: 'progress', cursor }]
        : gap;
    }
    for (const event of events) {
      core.transport.throwIfEnded(signal);
      yield event;
    }
  }
}

function eventsPage(body: unknown): EventsPage {
  const { events, cursor } = (body ?? {}) as Partial<EventsPage>;
  if (!Array.isArray(events) || typeof cursor !== 'string') throw notUnderstood();
  return body as EventsPage;
}

/** Returns a `held` event for each current holder, and records each key's tokens in `listed`. */
async function holders(
  read: Read,
  which: Query,
  listed: Map<string | undefined, number[]>,
): Promise<LockEvent[]> {
  const locks: LockView[] = [];
  if ('key' in which) {
    const lock = await read('/v1/locks', which, 'lock_not_found');
    if (lock) locks.push(lock as LockView);
  } else {
    for (let query: Query | undefined = { ...which, limit: '1000' }; query;) {
      const page = (await read('/v1/locks', query)) as LocksPage;
      locks.push(...page.locks);
      query = page.cursor == null ? undefined : { ...query, cursor: page.cursor };
    }
  }
  return locks.flatMap((lock) => {
    // The lease has expired, and only the lock delay is left.
    if (lock.delay !== undefined) return [];
    const { key, mode, limit } = lock;
    const all = lock.holders ?? [lock];
    listed.set(
      key,
      all.map(({ fencingToken }) => fencingToken),
    );
    return all.map((holder) => {
      const event = { type: 'held' as const, key, ...(mode && { mode }), ...(limit && { limit }), ...holder };
      // A read has only a flag, where an event has the caller and the reason. `released` is set too.
      delete event.forced;
      return event as Omit<typeof event, 'forced'>;
    });
  });
}

/**
 * Returns false for an event that the snapshot already reflects. The snapshot is newer than the
 * cursor, and has the holders `listed` for the event's key. Every other earlier grant had ended.
 */
function isNews({ type, fencingToken }: LockEvent, listed: readonly number[] | undefined): boolean {
  if (!listed || fencingToken === undefined || fencingToken > Math.max(...listed)) return true;
  return type !== 'granted' && listed.includes(fencingToken);
}

/** Yields each new leader, and undefined when there is none. `events` must include snapshots. */
export async function* leaders(
  events: AsyncIterable<LockEvent & { readonly released?: boolean }>,
): AsyncGenerator<Leader | undefined, void, undefined> {
  let newest = 0;
  let leads: boolean | undefined;
  let isListed = false;
  for await (const { type, fencingToken = 0, owner, metadata, released } of events) {
    if (type === 'progress' && !isListed) newest = 0;
    if (type === 'lagged') isListed = false;
    else if ((type === 'held' && !released) || type === 'granted') {
      isListed = true;
      // A snapshot is the current state. After a restore, its token may be lower.
      if (type === 'held' ? leads && fencingToken === newest : fencingToken <= newest) continue;
      newest = fencingToken;
      leads = true;
      yield { fencingToken, value: owner, metadata };
    } else if (
      leads !== false &&
      (type === 'progress'
        ? !isListed
        : fencingToken === newest && /^(released|expired|force_released)$/.test(type))
    ) {
      leads = false;
      yield undefined;
    }
  }
}
