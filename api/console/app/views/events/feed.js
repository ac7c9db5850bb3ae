// The data of the events view: the past from a search of the history, and then the live events.

/** @import { Reading } from '../../data/read.js' */
/** @import { DatedEvent, Params, Schemas } from '../../data/types.js' */
import { pause, query } from '../../data/api.js';
import { follow } from '../../data/follow.js';
import { textOf } from '../../data/freezes.js';
import { live } from '../../data/live.js';
import { useReading } from '../../data/read.js';
import { idOf, nowOf, timestamp } from '../../data/requests.js';

/** An event with its sequence number in the view. @typedef {DatedEvent & { number: number }} Entry */

/**
 * The matching events, newest first, and the wall-clock time from which none is missing. `isPartial`
 * is true if the history has older matches.
 * @typedef {{ entries: Entry[], completeSince: number, isPartial: boolean }} Feed
 */

/** `kinds` are event types and outcomes; none means all. The feed has no event after `to`. @typedef {{ search: string, kinds: string[], span?: number, to?: number }} Filter */

export const KEPT_MAX = 5000;
/** The history has no record of these events. */
export const LIVE_ONLY = ['limit_changed', 'session_ended'];
/** The largest page of the history. */
const RECORDS_MAX = 1000;
/** The pause after a search for live events, because each search reads the whole history. */
const SEARCH_GAP_MS = 1000;
const TYPES = 'granted,finished,released,expired,force_released,queued,wait_ended,delay_ended,downgraded,limit_changed,frozen,unfrozen,session_ended';

let lastNumber = 0;

/** Identifies the request of a record or an event. @param {{ key?: string, ticket?: number, fencingToken?: number }} item */
const requestOf = ({ key, ticket, fencingToken }) => `${idOf({ ticket, fencingToken })} ${key}`;

/** Returns the events of a history record. @param {Schemas['HistoryRecord']} record */
function stepsOf(record) {
  const { key, owner, ticket, fencingToken, mode, permits, limit, queuedMs, grantedMs, releasedMs, stageFailedMs, endedMs, end, outcome, outcomeMessage, forced } = record;
  const offset = Date.parse(record.startedAt) - (queuedMs ?? grantedMs ?? endedMs ?? 0);
  const between = (/** @type {number | undefined} */ from, /** @type {number | undefined} */ to) =>
    from === undefined || to === undefined ? undefined : to - from;
  const result = { outcome, outcomeMessage };
  const finishedMs = stageFailedMs ?? releasedMs;
  const steps = [
    { clusterMs: queuedMs, type: 'queued', ticket },
    { clusterMs: grantedMs, type: 'granted', fencingToken, waitedMs: between(queuedMs, grantedMs) },
    { clusterMs: record.downgradedMs, type: 'downgraded', fencingToken },
    { clusterMs: outcome && finishedMs, date: record.stageFailedAt ?? record.releasedAt, type: 'finished', fencingToken, ...result },
    fencingToken === undefined
      ? { clusterMs: endedMs, date: record.endedAt, type: 'wait_ended', ticket, reason: end, waitedMs: between(queuedMs, endedMs) }
      : { clusterMs: endedMs, date: record.endedAt, type: end, fencingToken, forced, heldMs: between(grantedMs, endedMs), ...(finishedMs === undefined && result) },
    { clusterMs: record.delayEndedMs, type: 'delay_ended' },
  ];
  return steps.flatMap(({ clusterMs, date, ...step }) =>
    clusterMs === undefined ? [] : { key, owner, mode, permits, limit, ...step, clusterMs, at: date ? Date.parse(date) : clusterMs + offset, order: fencingToken ?? 0 },
  );
}

/** Returns the events that the history describes, oldest first. @param {Schemas['HistoryRecord'][]} records @param {Schemas['HistoryFreeze'][]} freezes */
function replay(records, freezes) {
  const periods = freezes.flatMap((freeze) => [
    { type: 'frozen', freeze, clusterMs: freeze.startedMs, at: Date.parse(freeze.startedAt), order: 0 },
    ...(freeze.endedAt ? [{ type: 'unfrozen', freeze, clusterMs: freeze.endedMs ?? 0, at: Date.parse(freeze.endedAt), order: 0 }] : []),
  ]);
  // Within one ms, a release comes before the next grant, which has a higher token.
  const events = [...records.flatMap(stepsOf), ...periods].sort((a, b) => a.clusterMs - b.clusterMs || a.order - b.order);
  return /** @type {DatedEvent[]} */ (/** @type {unknown} */ (events));
}

/** Applies the server's rule for `search` to a live event, because the stream has no such parameter. @param {DatedEvent} event @param {string} search */
function mentions({ key, owner, metadata = {}, outcomeMessage, forced, freeze }, search) {
  const fields = freeze ? [textOf(freeze), freeze.id, freeze.owner, freeze.reason] : [key, owner, outcomeMessage, forced?.by, forced?.reason, ...Object.values(metadata)];
  const text = fields.map((field) => (typeof field === 'string' ? field : JSON.stringify(field))).join('\n').toLowerCase();
  return search.toLowerCase().split(/\s+/).every((word) => text.includes(word));
}

/** @param {Reading<Feed>} reading @param {Filter} filter @returns {Promise<Feed>} */
async function read(reading, { search, kinds, span, to }) {
  const { identity, visitor: { prefix } } = live;
  const isLiveOnly = kinds.some((kind) => LIVE_ONLY.includes(kind));
  /** @param {Params} times @returns {Promise<Schemas['History'][]>} */
  const history = async (times) => {
    const params = isLiveOnly ? { limit: 1 } : { search, events: kinds.join(), ...times, limit: RECORDS_MAX };
    /** @type {(more?: Params) => Promise<Schemas['History']>} */
    const get = (more) => reading.get(live.path('history') + query({ prefix, ...params, ...more }));
    const first = await get();
    // Open records come first, so the held locks of a large tenant would hide all that has ended.
    return first.cursor && !isLiveOnly && !first.records.at(-1)?.endedAt ? [first, await get({ finished: true })] : [first];
  };
  const pages = await history(to === undefined ? { last: span } : { from: timestamp(span && to - span), to: timestamp(to) });
  const [first] = pages;
  // All times of the feed are by the server's clock.
  const skew = Date.now() - nowOf(pages.at(-1) ?? first);
  const records = new Map(pages.flatMap(({ records }) => records).map((record) => [requestOf(record), record]));
  const cuts = pages.flatMap(({ cursor, records }) => (cursor ? records.slice(-1) : [])).map(({ endedAt, startedAt }) => Date.parse(endedAt ?? startedAt));

  /** @type {Feed} */
  let feed = { entries: [], completeSince: isLiveOnly ? nowOf(first) : Math.max(Date.parse(first.completeSince), ...cuts), isPartial: !isLiveOnly && cuts.length > 0 };
  /** A matching record has other events too. @param {DatedEvent} event */
  const isChosen = ({ type, outcome }) => kinds.length === 0 || kinds.includes(type) || kinds.includes(outcome ?? '');
  /** @param {DatedEvent[]} events Oldest first. */
  const add = (events) => {
    const [oldest, newest] = [span ? (to ?? Date.now() - skew) - span : 0, to ?? Infinity];
    const all = events.map((event) => ({ ...event, number: ++lastNumber })).reverse().concat(feed.entries);
    const entries = all.filter(({ at }) => at >= oldest && at <= newest);
    const [dropped] = entries.splice(KEPT_MAX);
    feed = { entries, completeSince: Math.max(feed.completeSince, dropped?.at ?? 0), isPartial: feed.isPartial || Boolean(dropped) };
    reading.set(feed);
  };
  add(replay([...records.values()], first.freezes).filter(isChosen));
  if (to !== undefined && to < nowOf(first)) return feed;
  await follow(reading, `${live.root}/events`, { types: TYPES, prefix, after: first.eventCursor }, async (all) => {
    // An operator's stream has all tenants. The grant of a pool's member implies the end of its other waits.
    const events = all
      .filter((event) => (event.identity ?? identity) === identity && event.reason !== 'other_member' && isChosen(event))
      .map((event) => ({ ...event, at: event.at - skew }));
    // A record has texts that its events lack, such as the API key, so the server searches for the rest.
    const open = isLiveOnly ? undefined : events.find((event) => !mentions(event, search));
    const found = open ? (await history({ since: open.clusterMs })).flatMap(({ records }) => records) : [];
    const requests = new Set(found.flatMap(({ key, ticket, fencingToken }) => [requestOf({ key, ticket, fencingToken }), ticket !== undefined && requestOf({ key, ticket })]));
    add(events.filter((event) => mentions(event, search) || requests.has(requestOf(event))));
    if (open) await pause(SEARCH_GAP_MS);
  });
  return feed;
}

/** Follows the matching events of the tenant while the component is mounted. @param {Filter} filter @returns {Reading<Feed>} */
export const useFeed = (filter) => useReading(JSON.stringify(filter), (reading) => read(reading, filter), Infinity);
