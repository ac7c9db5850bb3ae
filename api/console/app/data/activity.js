import { isCandidate } from './locks.js';

/** @import { Schemas } from './types.js' */

export const ACTIVITY_MS = 15 * 60_000;
/** The most finished waits that are kept. */
const WAITS_MAX = 20_000;

/** Counts the grants and waits of the last 15 minutes. Times are on the browser's clock. */
export class Activity {
  /** The time from which the counts are complete. */
  since = Date.now();
  /** @type {Map<number, { granted: number, queued: number, abandoned: number }>} */
  seconds = new Map();
  /** @type {{ key: string, at: number, ms: number, isGranted: boolean }[]} */
  waits = [];
  /** The ticket of the last event of each type. A request for several locks has an event for each lock. */
  #tickets = new Map();

  /** @param {'granted' | 'queued' | 'abandoned'} what @param {number} at */
  count(what, at) {
    const second = Math.floor(at / 1000);
    const counts = this.seconds.get(second) ?? { granted: 0, queued: 0, abandoned: 0 };
    counts[what]++;
    this.seconds.set(second, counts);
  }

  /** @param {Schemas['HistoryRecord']} record @param {number} offset Added to a cluster time. */
  addRecord({ key, queuedMs, grantedMs, endedMs, metadata }, offset) {
    if (grantedMs !== undefined) this.count('granted', grantedMs + offset);
    if (queuedMs === undefined || isCandidate({ metadata })) return;
    this.count('queued', queuedMs + offset);
    const end = grantedMs ?? endedMs;
    if (end === undefined) return;
    if (grantedMs === undefined) this.count('abandoned', end + offset);
    this.waits.push({ key, at: end + offset, ms: end - queuedMs, isGranted: grantedMs !== undefined });
  }

  /** @param {Schemas['LockEvent']} event @param {number} at @param {number} [queuedAt] */
  addEvent({ type, key = '', ticket, reason, metadata }, at, queuedAt) {
    if (type !== 'granted' && type !== 'queued' && type !== 'wait_ended') return;
    if (type === 'granted') this.count(type, at);
    if (reason === 'other_member' || isCandidate({ metadata })) return;
    if (type !== 'granted' && this.#tickets.get(type) !== ticket) this.count(type === 'queued' ? type : 'abandoned', at);
    this.#tickets.set(type, ticket);
    if (type === 'queued' || queuedAt === undefined) return;
    this.waits.push({ key, at, ms: Math.max(0, at - queuedAt), isGranted: type === 'granted' });
  }

  trim() {
    const oldest = Date.now() - ACTIVITY_MS;
    for (const second of this.seconds.keys()) if (second * 1000 < oldest) this.seconds.delete(second);
    this.waits = this.waits.filter(({ at }) => at >= oldest).slice(-WAITS_MAX);
  }
}

/** @param {number[]} values @param {number} share From 0 to 1. */
export const percentile = (values, share) =>
  values.length > 0 ? values.sort((a, b) => a - b)[Math.ceil(values.length * share) - 1] : null;
