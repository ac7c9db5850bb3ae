// The data of the events view: the recent past from the history, and then the live events.

/** @import { Schemas } from '../../data/types.js' */
import { get, pause, query } from '../../data/api.js';
import { follow } from '../../data/follow.js';
import { live } from '../../data/live.js';
import { timestamp } from '../../data/requests.js';
import { useEffect, useRef, useState } from '../../ui/html.js';

/**
 * An event with its sequence number in the view, and its wall-clock time in ms.
 * @typedef {Schemas['LockEvent'] & { number: number, at: number, waitedMs?: number }} Entry
 */

/**
 * The events, newest first, and the wall-clock time from which none is missing.
 * @typedef {{ entries?: Entry[], completeSince?: number, error?: unknown }} Feed
 */

/** The number of events that are kept, plus as many older ones that match the filter. */
export const KEPT_MAX = 5000;
/** The largest page of the history. */
const RECORDS_MAX = 1000;
const RENDER_MS = 250;
const RETRY_MS = 2000;
const TYPES = 'granted,released,expired,force_released,queued,wait_ended,delay_ended,downgraded,limit_changed,frozen,unfrozen,session_ended';

/**
 * Returns the events that history records describe, oldest first.
 * @param {Schemas['HistoryRecord'][]} records
 */
function replay(records) {
  const events = records.flatMap((record) => {
    const { key, owner, ticket, fencingToken, mode, permits, limit, queuedMs, grantedMs, endedMs, end, outcome, outcomeMessage } = record;
    const offset = Date.parse(record.startedAt) - (queuedMs ?? grantedMs ?? endedMs ?? 0);
    const between = (/** @type {number | undefined} */ from, /** @type {number | undefined} */ to) =>
      from === undefined || to === undefined ? undefined : to - from;
    const steps = [
      { clusterMs: queuedMs, type: 'queued', ticket },
      { clusterMs: grantedMs, type: 'granted', fencingToken, waitedMs: between(queuedMs, grantedMs) },
      { clusterMs: record.downgradedMs, type: 'downgraded', fencingToken },
      fencingToken === undefined
        ? { clusterMs: endedMs, type: 'wait_ended', ticket, reason: end, waitedMs: between(queuedMs, endedMs) }
        : { clusterMs: endedMs, type: end, fencingToken, outcome, outcomeMessage, heldMs: between(grantedMs, endedMs) },
      { clusterMs: record.delayEndedMs, type: 'delay_ended' },
    ];
    return steps.flatMap(({ clusterMs, ...step }) =>
      clusterMs === undefined ? [] : { key, owner, mode, permits, limit, ...step, clusterMs, at: clusterMs + offset, order: fencingToken ?? 0 },
    );
  });
  // Within one ms, a release comes before the next grant, which has a higher token.
  return /** @type {Omit<Entry, 'number'>[]} */ (events.sort((a, b) => a.clusterMs - b.clusterMs || a.order - b.order));
}

/**
 * Follows the events of a tenant while the component is mounted.
 * @param {string | undefined} identity Set for an operator, whose stream has all identities.
 * @param {(entry: Entry) => boolean} matches The current filter.
 * @param {number} [to] The end of a time range. With it, the feed has only the past.
 */
export function useFeed(identity, matches, to) {
  const [feed, setFeed] = useState(/** @type {Feed} */ ({}));
  const filter = useRef(matches);
  filter.current = matches;

  useEffect(() => {
    const end = new AbortController();
    /** @type {Entry[]} */
    let entries = [];
    let number = 0;
    let completeSince = 0;
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    let timer;
    /** The cluster time at which each current waiter was queued, by ticket and key. */
    const queued = new Map();

    /** @param {Omit<Entry, 'number'>[]} events Oldest first. */
    function add(events) {
      /** @type {Entry[]} */
      const added = events.map((event) => {
        const wait = `${event.ticket} ${event.key}`;
        const since = queued.get(wait);
        if (event.type === 'queued' && queued.size < KEPT_MAX) queued.set(wait, event.clusterMs);
        else queued.delete(wait);
        return { waitedMs: since && (event.clusterMs ?? since) - since, ...event, number: ++number };
      });
      entries = added.reverse().concat(entries);
      if (entries.length > KEPT_MAX) {
        const older = entries.splice(KEPT_MAX);
        completeSince = Math.max(completeSince, entries[KEPT_MAX - 1].at);
        entries.push(...older.filter(filter.current).slice(0, KEPT_MAX));
      }
      timer ??= setTimeout(() => {
        timer = undefined;
        setFeed({ entries, completeSince });
      }, RENDER_MS);
    }

    async function run() {
      /** @type {Schemas['History']} */
      const history = await get(live.path('history') + query({ prefix: live.visitor.prefix, to: timestamp(to), limit: RECORDS_MAX }), end.signal);
      if (end.signal.aborted) return;
      const past = replay(history.records);
      const cutAt = history.cursor ? Date.parse(history.records.at(-1)?.endedAt ?? new Date().toISOString()) : 0;
      completeSince = Math.max(Date.parse(history.completeSince), cutAt);
      entries = [];
      add(past);
      // A wait that was granted in the past has no ticket in its grant.
      queued.clear();
      for (const { ticket, key, queuedMs, grantedMs, endedMs } of history.records) {
        if ((grantedMs ?? endedMs) === undefined) queued.set(`${ticket} ${key}`, queuedMs);
      }
      setFeed({ entries, completeSince });
      if (to !== undefined) return end.abort();
      await follow({
        path: identity ? '/admin/events' : '/v1/events',
        params: { types: TYPES, prefix: live.visitor.prefix },
        after: history.eventCursor,
        signal: end.signal,
        onEvents: (events) => {
          // The grant of a pool's member implies the end of its other waits.
          for (const { reason, ticket, key } of events) if (reason === 'other_member') queued.delete(`${ticket} ${key}`);
          const own = events.filter((event) => event.identity === identity && event.reason !== 'other_member');
          if (own.length > 0) add(own.map((event) => ({ ...event, at: live.wallTime(event.clusterMs ?? 0) })));
        },
      });
    }

    void (async () => {
      while (!end.signal.aborted) {
        // After any failure, such as a cursor that is too old, the history fills the gap.
        await run().catch((error) => {
          if (!end.signal.aborted && error.code !== 'cursor_gone') setFeed((last) => ({ ...last, error }));
        });
        await pause(RETRY_MS);
      }
    })();
    return () => {
      end.abort();
      clearTimeout(timer);
    };
  }, [identity, to]);
  return feed;
}
