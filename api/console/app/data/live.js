// The live store: the locks and freezes of one tenant, their recent activity, deadlocks and the cluster.

import { useEffect, useState } from '../ui/html.js';
import { ACTIVITY_MS, Activity } from './activity.js';
import { get, pause, query } from './api.js';
import { follow } from './follow.js';
import { Freezes } from './freezes.js';
import { addUnheldQueues, applyEvent, listLocks } from './locks.js';

/** @import { Failure } from './api.js' */
/** @import { LiveLock, Schemas, Visitor } from './types.js' */

const RENDER_MS = 250;
const POLL_MS = 2000;
/** The pages of history from which the charts start. */
const HISTORY_PAGES_MAX = 3;

class Live {
  /** @type {Visitor} */
  visitor = {};
  identity = '';
  /** @type {'Connecting' | 'Live' | 'Reconnecting'} */
  status = 'Connecting';
  /** @type {Failure | undefined} */
  error;
  isLoaded = false;
  /** True if the tenant has more locks than the browser tracks. */
  isPartial = false;
  /** @type {Map<string, LiveLock>} */
  locks = new Map();
  freezes = new Freezes();
  activity = new Activity();
  /** @type {Schemas['DeadlocksPage'] | undefined} */
  deadlocks;
  /** @type {Schemas['ClusterStatus'] | undefined} */
  cluster;
  /** The time at which `cluster` was read. */
  clusterAt = 0;
  /** @type {Set<() => void>} */
  views = new Set();
  /** @type {Set<(events: Schemas['LockEvent'][]) => void>} */
  #listeners = new Set();
  #end = new AbortController();
  /** The browser's time minus the cluster time. */
  #offset = 0;
  #isDue = false;

  /** @param {Visitor} visitor @param {string} identity */
  start(visitor, identity) {
    this.stop();
    Object.assign(this, { visitor, identity, status: 'Connecting', isLoaded: false, error: undefined });
    Object.assign(this, { locks: new Map(), freezes: new Freezes(), activity: new Activity(), deadlocks: undefined });
    this.#end = new AbortController();
    const { signal } = this.#end;
    void this.#repeat(signal, 1000, () => this.#follow(signal));
    void this.#repeat(signal, 1000, async () => this.activity.trim());
    void this.#repeat(signal, POLL_MS, async () => {
      if (!document.hidden) this.deadlocks = await get(this.path('deadlocks'), signal);
    });
    void this.#repeat(signal, POLL_MS, async () => {
      const old = this.cluster;
      /** @type {Schemas['ClusterStatus']} */
      const cluster = await get(`${this.root}/cluster?probe=true`, signal);
      Object.assign(this, { cluster, clusterAt: Date.now() });
      // Cluster time can step back at a failover.
      if (old && (old.term !== cluster.term || old.leader !== cluster.leader)) await this.#history({ limit: 1 }, signal);
    });
  }

  stop() {
    this.#end.abort();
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

  /** Converts a cluster time to the browser's clock. @param {number} [clusterMs] */
  wallTime = (clusterMs) => Math.min(Date.now(), (clusterMs ?? Infinity) + this.#offset);

  /** Subscribes to events, and returns the function that unsubscribes. @param {(events: Schemas['LockEvent'][]) => void} listener */
  onEvents(listener) {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** @param {AbortSignal} signal @param {number} ms @param {() => Promise<void>} step */
  async #repeat(signal, ms, step) {
    while (!signal.aborted) {
      // `#follow` reports an outage for all steps.
      await step().catch(() => undefined);
      this.#changed();
      await pause(ms);
    }
  }

  /** @param {import('./types.js').Params} params @param {AbortSignal} signal */
  async #history(params, signal) {
    /** @type {Schemas['History']} */
    const page = await get(this.path('history') + query({ ...params, prefix: this.visitor.prefix }), signal);
    if (!params.cursor) this.#offset = Date.now() - page.clusterMs;
    return page;
  }

  /** Loads everything, then applies events until the cursor is lost. @param {AbortSignal} signal */
  async #follow(signal) {
    try {
      // An API key with a prefix must name it in every read.
      const { prefix } = this.visitor;
      // The cursor is taken before the listing, so that no change is missed.
      const first = await this.#history({ last: ACTIVITY_MS, limit: 1 }, signal);
      const table = await listLocks(this.path, prefix, signal);
      const freezes = await this.#listFreezes(table.locks, signal);
      signal.throwIfAborted();
      Object.assign(this, table, { freezes, activity: new Activity(), isLoaded: true });
      // A busy node reads the history slowly. Without it, the charts only start later.
      this.#backfill(first, signal).catch(() => undefined);
      this.#setLive(true);
      await follow({
        path: `${this.root}/events`,
        params: { prefix },
        after: first.eventCursor,
        signal,
        onEvents: (events) => this.#apply(events),
        onHealth: (isLive) => this.#setLive(isLive),
      });
    } catch (error) {
      const failure = /** @type {Failure} */ (error);
      if (!signal.aborted) this.#setLive(false, failure.code === 'cursor_gone' ? undefined : failure);
    }
  }

  /** Returns the freezes, and adds the queues that they have stopped to `locks`. @param {Map<string, LiveLock>} locks @param {AbortSignal} signal */
  async #listFreezes(locks, signal) {
    /** @type {Schemas['FreezeList']} */
    const listing = await get(this.path('freezes') + query({ prefix: this.visitor.prefix }), signal);
    const freezes = new Freezes();
    for (const freeze of listing.freezes) freezes.set(freeze, Date.now());
    if (listing.freezes.length > 0) {
      // No record has ended after this time, so only the open ones remain.
      const { records } = await this.#history({ since: Number.MAX_SAFE_INTEGER, limit: 1000 }, signal);
      addUnheldQueues(locks, records, this.wallTime);
    }
    return freezes;
  }

  /** Adds the time before the first event to the activity. @param {Schemas['History']} page @param {AbortSignal} signal */
  async #backfill(page, signal) {
    const { activity } = this;
    let sinceMs = 0;
    for (let pages = 0; ; pages++) {
      for (const record of page.records) activity.addRecord(record, this.#offset);
      sinceMs = Math.max(sinceMs, page.completeSinceMs);
      if (!page.cursor || pages === HISTORY_PAGES_MAX) break;
      page = await this.#history({ last: ACTIVITY_MS, limit: 1000, cursor: page.cursor }, signal);
    }
    // Records are ordered by their end, after the open records.
    if (page.cursor) sinceMs = Math.max(sinceMs, page.records.at(-1)?.endedMs ?? Infinity);
    activity.since = this.wallTime(sinceMs);
  }

  /** @param {Schemas['LockEvent'][]} all */
  #apply(all) {
    const events = all.filter(({ identity = this.identity }) => identity === this.identity);
    for (const event of events) {
      const at = this.wallTime(event.clusterMs);
      this.activity.addEvent(event, at, this.locks.get(event.key ?? '')?.waiters.get(event.ticket ?? -1)?.since);
      this.freezes.applyEvent(event, at);
      if (!applyEvent(this.locks, event, at)) this.isPartial = true;
    }
    for (const listener of this.#listeners) listener(events);
    this.#changed();
  }

  /** @param {boolean} isLive @param {Failure} [error] */
  #setLive(isLive, error) {
    this.status = isLive ? 'Live' : 'Reconnecting';
    this.error = error;
    this.#changed();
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
export const deadlockedKeys = () => new Set(live.deadlocks?.deadlocks.flatMap(({ cycle }) => cycle.map(({ key }) => key)));
