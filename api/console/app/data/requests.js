// The requests for a lock, from its history.

import { useEffect, useState } from '../ui/html.js';
import { get, pause, query } from './api.js';
import { overlap } from './freezes.js';
import { live } from './live.js';

/** @import { Failure } from './api.js' */
/** @import { FreezePeriod, Request, Schemas } from './types.js' */

/** The most finished requests that are kept, and the most freezes. */
const ENDED_MAX = 1000;
/** No event reports a refused try, or a release with a delay. */
const POLL_MS = 2000;
const PAST_POLL_MS = 30_000;
const GAP_MS = 300;
/** Consecutive reads overlap, because they may go to nodes whose logs or clocks differ. */
const OVERLAP_MS = 15_000;

/** @param {Request} request */
export const startOf = ({ queued, granted, ended }) => queued ?? granted ?? ended ?? 0;

/** @param {Request} request */
export const idOf = ({ fencingToken, ticket }) => (fencingToken === undefined ? `ticket ${ticket}` : `token ${fencingToken}`);

/** @param {number} [ms] */
export const timestamp = (ms) => (ms === undefined ? undefined : new Date(ms).toISOString());

/** Dates a record. Cluster time would misplace it, because it skips outages. @param {Schemas['HistoryRecord']} record @returns {Request} */
export function toRequest(record) {
  const { queuedMs, grantedMs, startedAt, releasedAt, endedAt } = record;
  const start = Date.parse(startedAt);
  const ended = endedAt ? Date.parse(endedAt) : undefined;
  return {
    ...record,
    queued: queuedMs === undefined ? undefined : start,
    granted: grantedMs === undefined ? undefined : start + grantedMs - (queuedMs ?? grantedMs),
    finished: releasedAt ? Date.parse(releasedAt) : ended,
    ended,
  };
}

/** Returns `known` and those `others` that it has in no state. @param {Request[]} known @param {Request[]} others */
export function union(known, others) {
  const ids = new Set(known.flatMap((request) => [idOf(request), idOf({ ticket: request.ticket })]));
  return [...known, ...others.filter((request) => !ids.has(idOf(request)))];
}

/** Adds the freezes of a read to the ended freezes of earlier reads. @param {FreezePeriod[]} known @param {Schemas['HistoryFreeze'][]} read */
function mergeFreezes(known, read) {
  const fresh = read.map((freeze) => ({ ...freeze, started: Date.parse(freeze.startedAt), ended: freeze.endedAt ? Date.parse(freeze.endedAt) : undefined }));
  // An id can be used again after its freeze has ended.
  const all = new Map([...fresh, ...known.filter(({ ended }) => ended)].map((freeze) => [`${freeze.id} ${freeze.startedMs}`, freeze]));
  return [...all.values()].slice(0, ENDED_MAX);
}

/**
 * Follows the requests and freezes that began before the time `to`. They are complete from the time `since`.
 * `skew` is the browser's time minus the server's. Calls `onChange` after events of the lock.
 * @param {string} key @param {number | undefined} to @param {() => void} onChange
 */
export function useRequests(key, to, onChange) {
  const [state, setState] = useState(/** @type {{ requests?: Request[], freezes?: FreezePeriod[], since?: number, skew?: number, error?: Failure }} */ ({}));
  useEffect(() => {
    const end = new AbortController();
    const { signal } = end;
    /** @type {Request[]} */
    let ended = [];
    /** @type {FreezePeriod[]} */
    let freezes = [];
    /** @type {number | undefined} */
    let from;
    let since = 0;
    const read = async () => {
      /** @type {Schemas['History']} */
      const page = await get(live.path('history') + query({ key, from: timestamp(from), to: timestamp(to), limit: ENDED_MAX }), signal);
      signal.throwIfAborted();
      const now = page.now ? Date.parse(page.now) : Date.now();
      const fresh = page.records.map(toRequest);
      ended = union(fresh.filter(({ end }) => end), ended).sort((a, b) => (b.ended ?? 0) - (a.ended ?? 0));
      const [dropped] = ended.splice(ENDED_MAX);
      since = Math.max(since, Date.parse(page.completeSince), dropped?.ended ?? 0, page.cursor ? (fresh.at(-1)?.ended ?? now) : 0);
      if (to === undefined) from = now - OVERLAP_MS;
      freezes = mergeFreezes(freezes, page.freezes);
      setState({ requests: union(ended, fresh), freezes, since, skew: Date.now() - now });
    };
    let wake = () => {};
    const unsubscribe = live.onEvents((events) => {
      if (!events.some((event) => (event.freeze ? overlap(event.freeze, { key }) : event.key === key))) return;
      if (to === undefined) wake();
      onChange();
    });
    const run = async () => {
      while (!signal.aborted) {
        const woken = new Promise((resolve) => (wake = () => resolve(undefined)));
        await read().catch((error) => signal.aborted || setState((old) => ({ ...old, error })));
        await Promise.all([pause(GAP_MS), Promise.race([woken, pause(to === undefined ? POLL_MS : PAST_POLL_MS)])]);
        while (document.hidden && !signal.aborted) await pause(GAP_MS);
      }
    };
    void run();
    return () => {
      end.abort();
      unsubscribe();
    };
  }, [key, to]);
  return state;
}
