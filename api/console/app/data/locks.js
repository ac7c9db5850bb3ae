// The table of held and awaited locks: filled from a listing, then changed by events.

import { query } from './api.js';

/** @import { LiveLock, LockState, Params, Schemas } from './types.js' */

/** The most locks that the browser tracks. */
export const LOCKS_MAX = 50_000;

/** @param {string} key @returns {LiveLock} */
export const freeLock = (key) => ({ key, holders: new Map(), closed: new Map(), waiters: new Map(), moreHolders: 0, moreWaiters: 0 });

/** @param {LiveLock} lock */
export const holding = (lock) => lock.holders.size + lock.moreHolders;

/** @param {LiveLock} lock */
export const waiting = (lock) => lock.waiters.size + lock.moreWaiters;

/** @param {LiveLock} lock */
const isFree = (lock) => holding(lock) + waiting(lock) + lock.closed.size === 0;

/** Returns the oldest holder. @param {LiveLock} lock */
export const firstHolder = (lock) => lock.holders.values().next().value;

/** Returns the time of the oldest grant, unless it was released with a delay. @param {LiveLock} lock */
export const heldSince = (lock) => (firstHolder(lock)?.released ? undefined : firstHolder(lock)?.since);

/** Clients mark the candidates of an election, which wait for as long as the leader is healthy. @param {{ metadata?: object }} request */
export const isCandidate = ({ metadata = {} }) => 'election' in metadata && metadata.election === true;

/** @param {LiveLock} lock */
export const isElection = (lock) => Boolean(firstHolder(lock)?.isCandidate) && [...lock.waiters.values()].every((one) => one.isCandidate);

/** @param {LiveLock} lock */
export const isContended = (lock) => waiting(lock) > 0 && !isElection(lock);

/** @param {LiveLock} lock @returns {LockState} */
export function stateOf(lock) {
  const closed = holding(lock) === 0 ? [...lock.closed.values()] : [];
  const isForced = closed.some(({ forced }) => forced);
  return {
    name: lock.key,
    holders: holding(lock),
    waiters: waiting(lock),
    isReleased: isForced || (holding(lock) === 1 && firstHolder(lock)?.released),
    isForced,
    isDelayed: !isForced && closed.length > 0,
    isElection: isElection(lock),
  };
}

/** Keeps the fields that the lists need. @param {Pick<Partial<Schemas['LockView']>, 'owner' | 'permits' | 'anyOf' | 'released' | 'metadata'>} request @param {number} [since] */
const party = ({ owner, permits, anyOf, released, metadata }, since) => ({ owner, permits, anyOf, released, since, isCandidate: isCandidate({ metadata }) });

/** Reads the pages of a listing. @param {(path: string) => Promise<any>} get @param {string} path @param {Params} params */
export async function listLocks(get, path, params) {
  /** @type {Map<string, LiveLock>} */
  const locks = new Map();
  /** @type {Schemas['LocksPage']} */
  let page = { locks: [], cursor: null };
  do {
    page = await get(path + query({ ...params, limit: 1000, cursor: page.cursor }));
    const now = Date.now();
    for (const view of page.locks) {
      const lock = { ...freeLock(view.key), mode: view.mode, limit: view.limit, moreWaiters: view.waiting };
      const grants = view.holders ?? [view];
      for (const grant of grants) {
        const one = party(grant, grant.heldFor === undefined ? undefined : now - grant.heldFor);
        if (grant.forced || view.delay !== undefined) lock.closed.set(grant.fencingToken, { ...one, forced: grant.forced });
        else lock.holders.set(grant.fencingToken, one);
      }
      lock.moreHolders = Math.max(0, (view.holderCount ?? 0) - grants.length);
      locks.set(view.key, lock);
    }
    // A freeze keeps a queue without a holder for days.
    for (const { key, waiting, waiters } of page.queues ?? []) {
      const lock = locks.get(key) ?? freeLock(key);
      for (const waiter of waiters) lock.waiters.set(waiter.ticket, party(waiter, now - waiter.waited));
      lock.moreWaiters = Math.max(0, waiting - waiters.length);
      locks.set(key, lock);
    }
  } while (page.cursor && locks.size < LOCKS_MAX);
  return { locks, isPartial: Boolean(page.cursor) };
}

/** Replaces the closed grants of `locks` by those of a newer listing. @param {Map<string, LiveLock>} locks @param {Map<string, LiveLock>} listed */
export function applyClosed(locks, listed) {
  for (const lock of locks.values()) {
    if (lock.closed.size === 0 || listed.has(lock.key)) continue;
    lock.closed.clear();
    if (isFree(lock)) locks.delete(lock.key);
  }
  for (const { key, mode, limit, holders, closed } of listed.values()) {
    const lock = Object.assign(locks.get(key) ?? freeLock(key), { mode, limit, closed });
    for (const token of closed.keys()) lock.holders.delete(token);
    for (const [token, holder] of lock.holders) holder.released ||= holders.get(token)?.released;
    if (!isFree(lock)) locks.set(key, lock);
  }
}

/**
 * Applies an event that happened at the time `at`. The listing may already include the event:
 * tokens and tickets make that harmless. Returns false if the table is full.
 * @param {Map<string, LiveLock>} locks @param {Schemas['LockEvent']} event @param {number} at
 */
export function applyEvent(locks, event, at) {
  const { type, key, mode, limit, fencingToken = 0, ticket } = event;
  if (key === undefined) return true;
  if (!locks.has(key) && locks.size >= LOCKS_MAX) return false;
  const lock = locks.get(key) ?? freeLock(key);
  if (type === 'queued') {
    lock.waiters.set(ticket ?? 0, party(event, at));
  } else if (ticket !== undefined && !lock.waiters.delete(ticket)) {
    lock.moreWaiters = Math.max(0, lock.moreWaiters - 1);
  }
  if (type === 'granted') {
    Object.assign(lock, { mode, limit }).holders.set(fencingToken, party(event, at));
  } else if (type === 'released' || type === 'expired' || type === 'force_released') {
    if (!lock.holders.delete(fencingToken) && !lock.closed.has(fencingToken)) lock.moreHolders = Math.max(0, lock.moreHolders - 1);
  } else if (type === 'downgraded') {
    lock.mode = 'shared';
  } else if (type === 'limit_changed') {
    lock.limit = limit;
  }
  if (isFree(lock)) locks.delete(key);
  else locks.set(key, lock);
  return true;
}
