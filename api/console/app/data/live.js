// The live store: the locks and freezes of one tenant, their recent activity, deadlocks and the cluster.

import { useEffect, useState } from '../ui/html.js';
import { ACTIVITY_MS, Activity } from './activity.js';
import { get, logIn, pause, query } from './api.js';
import { follow } from './follow.js';
import { Freezes } from './freezes.js';
import { applyClosed, applyEvent, listLocks } from './locks.js';
import { Reading } from './read.js';

/** @import { DatedEvent, LiveLock, Schemas, Visitor } from './types.js' */

const RENDER_MS = 250;
const POLL_MS = 2000;
/** The pages of history from which the charts start. */
const HISTORY_PAGES_MAX = 3;
/** These events do not tell whether their lock stays closed, so the closed locks are read again. */
const CLOSING = ['expired', 'force_released', 'finished', 'delay_ended'];
/** The shortest and the longest interval of that read. No event reports a plain release with a delay. */
const [CLOSED_MS_MIN, CLOSED_MS_MAX] = [1000, 5000];

class Live {
  /** @type {Visitor} */
  visitor = {};
  identity = '';
  /** The state of `locks`, `freezes` and `activity`. @type {Reading<true>} */
  table = this.#reading();
  /** True if the tenant has more locks than the browser tracks. */
  isPartial = false;
  /** @type {Map<string, LiveLock>} */
  locks = new Map();
  freezes = new Freezes();
  activity = new Activity();
  /** @type {Reading<Schemas['DeadlocksPage']>} */
  deadlocks = this.#reading();
  /** @type {Reading<Schemas['ClusterStatus']>} */
  cluster = this.#reading();
  /** @type {Set<() => void>} */
  views = new Set();
  /** @type {Set<(events: DatedEvent[]) => void>} */
  #listeners = new Set();
  #isDue = false;

  /** @param {Visitor} visitor @param {string} identity */
  start(visitor, identity) {
    this.stop();
    logIn.tenant = identity;
    Object.assign(this, { visitor, identity, table: this.#reading(), deadlocks: this.#reading(), cluster: this.#reading() });
    Object.assign(this, { locks: new Map(), freezes: new Freezes(), activity: new Activity(), isPartial: false });
    void this.table.start((table) => this.#follow(table), POLL_MS);
    void this.deadlocks.start(({ get }) => get(this.path('deadlocks')), POLL_MS);
    void this.cluster.start(async ({ get, data: old }) => {
      /** @type {Schemas['ClusterStatus']} */
      const status = await get(`${this.root}/cluster?probe=true`);
      // Behind a load balancer, a node that has missed an election would bring the former leader back.
      return old && status.term < old.term ? { ...status, term: old.term, leader: null } : status;
    }, POLL_MS);
    void this.#tick(this.table.signal);
  }

  stop() {
    for (const reading of [this.table, this.deadlocks, this.cluster]) reading.stop();
  }

  get isLoaded() {
    return this.table.data !== undefined;
  }

  get root() {
    return this.visitor.operator ? '/admin' : '/v1';
  }

  /** Returns the API path of a collection of the tenant, such as `locks`. @param {string} name */
  path = (name) => {
    if (!this.visitor.operator) return `/v1/${name === 'stats' ? 'stats/keys' : name}`;
    return `/admin/${name}${name === 'deadlocks' ? '?identity=' : '/'}${encodeURIComponent(this.identity)}`;
  };

  /** @param {string} permission */
  may = (permission) => this.visitor.permissions?.includes(permission) ?? true;

  /** Subscribes to events, and returns the function that unsubscribes. @param {(events: DatedEvent[]) => void} listener */
  onEvents(listener) {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** @returns {Reading<any>} */
  #reading() {
    return new Reading(() => this.#changed());
  }

  /** Keeps the timers of the views running. @param {AbortSignal} signal */
  async #tick(signal) {
    while (!signal.aborted) {
      this.activity.trim();
      this.#changed();
      await pause(1000);
    }
  }

  /** Loads everything, then applies events until a read fails. @param {Reading<true>} table @returns {Promise<true>} */
  async #follow(table) {
    const { get, signal } = table;
    // An API key with a prefix must name it in every read.
    const { prefix } = this.visitor;
    // The cursor is taken before the listing, so that no change is missed.
    /** @type {Schemas['History']} */
    const first = await get(this.path('history') + query({ prefix, last: ACTIVITY_MS, limit: 1 }));
    const offset = Date.now() - first.clusterMs;
    const { locks, isPartial } = await listLocks(get, this.path('locks'), { prefix, waiters: true });
    /** @type {Schemas['FreezeList']} */
    const listing = await get(this.path('freezes') + query({ prefix }));
    const freezes = new Freezes();
    for (const freeze of listing.freezes) freezes.set(freeze, Date.now());
    signal.throwIfAborted();
    Object.assign(this, { locks, isPartial, freezes, activity: new Activity() });
    // A busy node reads the history slowly. Without it, the charts only start later.
    this.#backfill(first, offset, signal).catch(() => undefined);
    table.set(true);

    let closedAt = Date.now();
    await follow(table, `${this.root}/events`, { prefix, after: first.eventCursor }, async (all) => {
      const events = all.filter(({ identity = this.identity }) => identity === this.identity);
      // The read comes before the events are applied, so that a closed lock is never shown as free.
      let closed;
      if (events.some(({ type }) => CLOSING.includes(type)) || (Date.now() - closedAt > CLOSED_MS_MAX && !document.hidden)) {
        await pause(closedAt + CLOSED_MS_MIN - Date.now());
        closed = await listLocks(get, this.path('locks'), { prefix, closed: true });
        closedAt = Date.now();
      }
      signal.throwIfAborted();
      this.#apply(events);
      if (closed) applyClosed(locks, closed.locks);
      table.set(true);
    });
    return true;
  }

  /**
   * Adds the time before the first event to the activity.
   * @param {Schemas['History']} page @param {number} offset The browser's time minus the cluster time. @param {AbortSignal} signal
   */
  async #backfill(page, offset, signal) {
    const { activity, visitor: { prefix } } = this;
    let sinceMs = 0;
    for (let pages = 0; ; pages++) {
      for (const record of page.records) activity.addRecord(record, offset);
      sinceMs = Math.max(sinceMs, page.completeSinceMs);
      if (!page.cursor || pages === HISTORY_PAGES_MAX) break;
      page = await get(this.path('history') + query({ prefix, last: ACTIVITY_MS, limit: 1000, cursor: page.cursor }), signal);
    }
    // Records are ordered by their end, after the open records.
    if (page.cursor) sinceMs = Math.max(sinceMs, page.records.at(-1)?.endedMs ?? Infinity);
    activity.since = Math.min(Date.now(), sinceMs + offset);
  }

  /** @param {DatedEvent[]} events */
  #apply(events) {
    for (const event of events) {
      const { at } = event;
      this.activity.addEvent(event, at, this.locks.get(event.key ?? '')?.waiters.get(event.ticket ?? -1)?.since);
      this.freezes.applyEvent(event, at);
      if (!applyEvent(this.locks, event, at)) this.isPartial = true;
    }
    for (const listener of this.#listeners) listener(events);
  }

  #changed() {
    if (this.#isDue) return;
    this.#isDue = true;
    const render = () => {
      this.#isDue = false;
      for (const view of this.views) view();
    };
    // A hidden page gets no animation frames, so it does not render.
    setTimeout(() => requestAnimationFrame(render), RENDER_MS);
  }
}

export const live = new Live();

/** Renders the calling component after changes, 1 to 4 times a second. */
export function useLive() {
  const [, setVersion] = useState(0);
  useEffect(() => {
    const render = () => setVersion((version) => version + 1);
    live.views.add(render);
    return () => void live.views.delete(render);
  }, []);
  return live;
}

/** Returns the keys of the locks that are part of a deadlock. */
export const deadlockedKeys = () => new Set(live.deadlocks.data?.deadlocks.flatMap(({ cycle }) => cycle.map(({ key }) => key)));
