// The table of held and awaited locks: filled from a listing, then changed by events.

import { get, query } from './api.js';

/** @import { LiveLock, Schemas } from './types.js' */

/** The most locks that the browser tracks. */
export const LOCKS_MAX = 50_000;
/** The most queues whose waiters are read at the start. Other queues are only counted. */
const QUEUES_MAX = 50;

/** @param {string} key @returns {LiveLock} */
export const freeLock = (key) => ({ key, holders: new Map(), waiters: new Map(), moreHolders: 0, moreWaiters: 0 });

/** @param {LiveLock} lock */
export const holding = (lock) => lock.holders.size + lock.moreHolders;

/** @param {LiveLock} lock */
export const waiting = (lock) => lock.waiters.size + lock.moreWaiters;

/** @param {(name: string) => string} path @param {string | undefined} prefix @param {AbortSignal} signal */
export async function listLocks(path, prefix, signal) {
  /** @type {Map<string, LiveLock>} */
  const locks = new Map();
  /** @type {Schemas['LocksPage']} */
  let page = { locks: [], cursor: null };
  do {
    page = await get(path('locks') + query({ prefix, limit: 1000, cursor: page.cursor }), signal);
    const now = Date.now();
    for (const view of page.locks) {
      const lock = { ...freeLock(view.key), mode: view.mode, limit: view.limit, moreWaiters: view.waiting };
      const holders = view.delay === undefined ? (view.holders ?? [view]) : [];
      for (const { fencingToken, owner, permits, heldFor } of holders) {
        lock.holders.set(fencingToken, { owner, permits, since: heldFor === undefined ? undefined : now - heldFor });
      }
      lock.moreHolders = Math.max(0, (view.holderCount ?? 0) - holders.length);
      if (holding(lock) + waiting(lock) > 0) locks.set(view.key, lock);
    }
  } while (page.cursor && locks.size < LOCKS_MAX);

  const queues = [...locks.values()].filter(waiting).sort((a, b) => waiting(b) - waiting(a));
  for (const lock of queues.slice(0, QUEUES_MAX)) {
    /** @type {Schemas['WaitersPage']} */
    const { waiters, cursor } = await get(path('waiters') + query({ key: lock.key, limit: 1000 }), signal);
    for (const { ticket, owner, waited } of waiters) lock.waiters.set(ticket, { owner, since: Date.now() - waited });
    lock.moreWaiters = cursor ? Math.max(0, lock.moreWaiters - waiters.length) : 0;
  }
  return { locks, isPartial: Boolean(page.cursor) };
}

/**
 * Applies an event that happened at the time `at`. The listing may already include the event:
 * tokens and tickets make that harmless. Returns false if the table is full.
 * @param {Map<string, LiveLock>} locks @param {Schemas['LockEvent']} event @param {number} at
 */
export function applyEvent(locks, { type, key, owner, permits, mode, limit, fencingToken = 0, ticket }, at) {
  if (key === undefined) return true;
  if (!locks.has(key) && locks.size >= LOCKS_MAX) return false;
  const lock = locks.get(key) ?? freeLock(key);
  if (type === 'queued') {
    lock.waiters.set(ticket ?? 0, { owner, since: at });
  } else if (ticket !== undefined && !lock.waiters.delete(ticket)) {
    lock.moreWaiters = Math.max(0, lock.moreWaiters - 1);
  }
  if (type === 'granted') {
    Object.assign(lock, { mode, limit }).holders.set(fencingToken, { owner, permits, since: at });
  } else if (type === 'released' || type === 'expired' || type === 'force_released') {
    if (!lock.holders.delete(fencingToken)) lock.moreHolders = Math.max(0, lock.moreHolders - 1);
  } else if (type === 'downgraded') {
    lock.mode = 'shared';
  } else if (type === 'limit_changed') {
    lock.limit = limit;
  }
  if (holding(lock) + waiting(lock) > 0) locks.set(key, lock);
  else locks.delete(key);
  return true;
}
