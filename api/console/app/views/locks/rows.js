// Selects the rows of the list, and keeps them in place while locks come and go.

import { firstHolder, freeLock, heldSince, holding, isElection, waiting } from '../../data/locks.js';

/** @import { LiveLock } from '../../data/types.js' */

export const PAGE_SIZE = 50;
/** A lock that appears later gets a row at this age, so that short locks do not flicker. */
const AGE_MS = 1000;
/** The row of a free lock is given to another lock after this time. */
const LINGER_MS = 5000;

/** @type {Record<string, (lock: LiveLock) => string | number>} */
const VALUES = {
  owner: (lock) => firstHolder(lock)?.owner ?? '',
  held: (lock) => -(heldSince(lock) ?? Infinity),
  waiting: (lock) => (isElection(lock) ? 0 : waiting(lock)),
};

/** @param {LiveLock[]} locks @param {string} sort */
function sorted(locks, sort) {
  const sign = sort.startsWith('-') ? -1 : 1;
  const name = sort.replace('-', '');
  const value = Object.hasOwn(VALUES, name) ? VALUES[name] : (/** @type {LiveLock} */ lock) => lock.key;
  return locks
    .map((lock) => ({ key: lock.key, value: value(lock) }))
    .sort((a, b) => (a.value < b.value ? -sign : a.value > b.value ? sign : a.key < b.key ? -1 : 1))
    .map(({ key }) => key);
}

/** One page of the list. It is sorted once. Later locks go into the rows of free locks, or at the end. */
export class Rows {
  /** @type {Map<string, number>} */
  #freeSince = new Map();

  /** @param {LiveLock[]} matches @param {string} sort @param {number} page */
  constructor(matches, sort, page) {
    const keys = sorted(matches, sort);
    this.sort = sort;
    this.page = Math.max(0, Math.min(page, Math.ceil(keys.length / PAGE_SIZE) - 1));
    this.earlier = new Set(keys.slice(0, this.page * PAGE_SIZE));
    this.keys = keys.slice(this.page * PAGE_SIZE, (this.page + 1) * PAGE_SIZE);
  }

  /** @param {LiveLock[]} matches @param {Map<string, LiveLock>} locks */
  update(matches, locks) {
    const now = Date.now();
    const matching = new Map(matches.map((lock) => [lock.key, lock]));
    this.#freeSince = new Map(this.keys.filter((key) => !matching.has(key)).map((key) => [key, this.#freeSince.get(key) ?? now]));
    const isVacant = (/** @type {string} */ key) => now - (this.#freeSince.get(key) ?? now) > LINGER_MS;
    if (this.keys.length < PAGE_SIZE || this.keys.some(isVacant)) {
      const shown = new Set(this.keys);
      const isSettled = (/** @type {LiveLock} */ lock) =>
        holding(lock) + waiting(lock) > 1 || now - (firstHolder(lock)?.since ?? 0) >= AGE_MS;
      const others = matches.filter((lock) => !shown.has(lock.key) && !this.earlier.has(lock.key) && isSettled(lock));
      const next = sorted(others, this.sort).slice(0, PAGE_SIZE);
      this.keys = [...this.keys.map((key) => (isVacant(key) ? (next.shift() ?? key) : key)), ...next].slice(0, PAGE_SIZE);
      while (isVacant(this.keys.at(-1) ?? '')) this.keys.pop();
    }
    return this.keys.map((key) => matching.get(key) ?? locks.get(key) ?? freeLock(key));
  }
}
