// The requests for a lock, from its history.

import { useEffect } from '../ui/html.js';
import { query } from './api.js';
import { overlap } from './freezes.js';
import { live } from './live.js';
import { useReading } from './read.js';

/** @import { Reading } from './read.js' */
/** @import { FreezePeriod, Request, Schemas } from './types.js' */

/** The most finished requests that are kept, and the most freezes. */
const ENDED_MAX = 1000;
/** No event reports a refused try, or a release with a delay. */
const POLL_MS = 2000;
const PAST_POLL_MS = 30_000;
/** Consecutive reads overlap, because they may go to nodes whose logs or clocks differ. */
const OVERLAP_MS = 15_000;

/** @param {Request} request */
export const startOf = ({ queued, granted, ended }) => queued ?? granted ?? ended ?? 0;

/** @param {Request} request */
export const idOf = ({ fencingToken, ticket }) => (fencingToken === undefined ? `ticket ${ticket}` : `token ${fencingToken}`);

/** @param {number} [ms] */
export const timestamp = (ms) => (ms === undefined ? undefined : new Date(ms).toISOString());

/** Returns the server's time of a page, which the browser's clock can differ from. @param {Schemas['History']} page */
export const nowOf = ({ now }) => (now ? Date.parse(now) : Date.now());

/** Dates a record. Cluster time would misplace it, because it skips outages. @param {Schemas['HistoryRecord']} record @returns {Request} */
export function toRequest(record) {
  const { queuedMs, grantedMs, startedAt, stageFailedAt, releasedAt, endedAt } = record;
  const start = Date.parse(startedAt);
  const ended = endedAt ? Date.parse(endedAt) : undefined;
  const finished = releasedAt ? Date.parse(releasedAt) : ended;
  return {
    ...record,
    queued: queuedMs === undefined ? undefined : start,
    granted: grantedMs === undefined ? undefined : start + grantedMs - (queuedMs ?? grantedMs),
    finished,
    decided: stageFailedAt ? Date.parse(stageFailedAt) : finished,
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
 * Requests and freezes, which are complete from the time `since`. `skew` is the browser's time minus
 * the server's. The next read starts at the time `from`.
 * @typedef {{ requests: Request[], freezes: FreezePeriod[], since: number, skew: number, from?: number }} Past
 */

/**
 * Follows the requests and freezes that began before the time `to`. Calls `onChange` after events of the lock.
 * @param {string} key @param {number | undefined} to @param {() => void} onChange
 */
export function useRequests(key, to, onChange) {
  /** @param {Reading<Past>} reading @returns {Promise<Past>} */
  const read = async ({ get, data: old }) => {
    /** @type {Schemas['History']} */
    const page = await get(live.path('history') + query({ key, from: timestamp(old?.from), to: timestamp(to), limit: ENDED_MAX }));
    const now = nowOf(page);
    const fresh = page.records.map(toRequest);
    const ended = union(fresh.filter(({ end }) => end), old?.requests.filter(({ end }) => end) ?? []).sort((a, b) => (b.ended ?? 0) - (a.ended ?? 0));
    const [dropped] = ended.splice(ENDED_MAX);
    return {
      requests: union(ended, fresh),
      freezes: mergeFreezes(old?.freezes ?? [], page.freezes),
      since: Math.max(old?.since ?? 0, Date.parse(page.completeSince), dropped?.ended ?? 0, page.cursor ? (fresh.at(-1)?.ended ?? now) : 0),
      skew: Date.now() - now,
      from: to === undefined ? now - OVERLAP_MS : undefined,
    };
  };
  const history = useReading(`${to} ${key}`, read, to === undefined ? POLL_MS : PAST_POLL_MS);
  useEffect(() => live.onEvents((events) => {
    if (!events.some((event) => (event.freeze ? overlap(event.freeze, { key }) : event.key === key))) return;
    if (to === undefined || to > history.at - (history.data?.skew ?? 0)) history.reload();
    onChange();
  }), [history]);
  return history;
}
