// The recent requests for one lock: its history, continued by its events.

import { get, pause, query } from '../../data/api.js';
import { follow } from '../../data/follow.js';
import { live } from '../../data/live.js';
import { useEffect, useState } from '../../ui/html.js';

/** @import { Failure } from '../../data/api.js' */
/** @import { Schemas } from '../../data/types.js' */

/**
 * A wait, a grant, or a wait and then a grant. Times are on the browser's clock.
 * @typedef {{ owner?: string, fencingToken?: number, ticket?: number, queued?: number, granted?: number,
 *   ended?: number, end?: string, startedAt?: string }} Request
 */

/** The most finished requests that are kept. */
const ENDED_MAX = 1000;
const RETRY_MS = 500;

/** @param {Request} request */
export const startOf = ({ queued, granted, ended }) => queued ?? granted ?? ended ?? 0;

/** @param {Request} request */
const idOf = ({ fencingToken, ticket }) => (fencingToken === undefined ? `ticket ${ticket}` : `token ${fencingToken}`);

/** @param {Map<string, Request>} requests @param {Schemas['LockEvent']} event @param {number} at */
function apply(requests, { type, owner, fencingToken, ticket, reason, heldMs }, at) {
  const id = idOf({ fencingToken, ticket });
  if (type === 'queued') {
    requests.set(id, { owner, ticket, queued: at });
  } else if (type === 'granted') {
    requests.set(id, { ...requests.get(idOf({ ticket })), owner, ticket, fencingToken, granted: at });
    requests.delete(idOf({ ticket }));
  } else if (['wait_ended', 'released', 'expired', 'force_released'].includes(type)) {
    const granted = fencingToken === undefined ? undefined : at - (heldMs ?? 0);
    requests.set(id, { owner, ticket, fencingToken, granted, ...requests.get(id), ended: at, end: reason ?? type });
  }
}

/**
 * Returns the requests and the time `since` which they are complete. Calls `onChange` after events.
 * @param {string} key @param {() => void} onChange
 */
export function useRequests(key, onChange) {
  const [state, setState] = useState(/** @type {{ requests?: Map<string, Request>, since?: number, error?: Failure }} */ ({}));
  useEffect(() => {
    const end = new AbortController();
    const { signal } = end;
    const { identity, root } = live;
    const load = async () => {
      /** @type {Schemas['History']} */
      const page = await get(live.path('history') + query({ key, limit: ENDED_MAX }), signal);
      const offset = Date.now() - page.clusterMs;
      const wall = (/** @type {number | undefined} */ ms) => (ms === undefined ? undefined : Math.min(Date.now(), ms + offset));
      /** @type {Map<string, Request>} */
      const requests = new Map();
      for (const record of page.records.reverse()) {
        requests.set(idOf(record), { ...record, queued: wall(record.queuedMs), granted: wall(record.grantedMs), ended: wall(record.endedMs) });
      }
      let since = wall(Math.max(page.completeSinceMs, page.cursor ? (page.records[0].endedMs ?? Infinity) : 0)) ?? 0;
      setState({ requests, since });
      const onEvents = (/** @type {Schemas['LockEvent'][]} */ all) => {
        const events = all.filter((event) => (event.identity ?? identity) === identity);
        for (const event of events) apply(requests, event, wall(event.clusterMs) ?? Date.now());
        for (const [id, { ended }] of [...requests].filter(([, { ended }]) => ended).slice(0, -ENDED_MAX)) {
          requests.delete(id);
          since = Math.max(since, ended ?? 0);
        }
        setState({ requests, since });
        if (events.length > 0) onChange();
      };
      await follow({ path: `${root}/events`, params: { key }, after: page.eventCursor, signal, onEvents });
    };
    const run = async () => {
      while (!signal.aborted) {
        await load().catch((error) => signal.aborted || error.code === 'cursor_gone' || setState((old) => ({ ...old, error })));
        await pause(RETRY_MS);
      }
    };
    void run();
    return () => end.abort();
    // Cluster time can step back at a failover, so a new leader means a new start.
  }, [key, live.cluster?.leader]);
  return state;
}

/**
 * Adds the holders and waiters that are older than the history, and sorts by start.
 * @param {Map<string, Request>} requests @param {Request[]} current @param {number} since
 */
export function merge(requests, current, since) {
  const tickets = new Set([...requests.values()].map(({ ticket }) => ticket ?? -1));
  const older = current.filter((one) => !requests.has(idOf(one)) && !tickets.has(one.ticket ?? -2) && startOf(one) <= since + 1000);
  return [...requests.values(), ...older].sort((a, b) => startOf(a) - startOf(b));
}

/** Returns a request's state in words, and its tone. @param {Request} request @returns {[string, import('../../data/types.js').Tone]} */
export function outcome({ fencingToken, end }) {
  if (!end) return fencingToken === undefined ? ['Waiting', 'warn'] : ['Holding', 'info'];
  if (end === 'released') return fencingToken === undefined ? ['Cancelled', 'neutral'] : ['Released', 'ok'];
  const text = end === 'window_passed' ? 'timed out' : end.replaceAll('_', ' ');
  return [text[0].toUpperCase() + text.slice(1), 'danger'];
}
