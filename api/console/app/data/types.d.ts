// Types for `tsc --checkJs`. Browsers do not load this file.

import type { components } from '../../../../sdk/typescript/packages/sdk/src/generated/schema.js';

export type Schemas = components['schemas'];

/** The logged-in user: an operator, or the holder of an API key. */
export interface Visitor {
  operator?: string;
  identity?: string;
  prefix?: string;
  permissions?: string[];
}

export interface ViewProps {
  visitor: Visitor;
  /** The tenant of the API key, or the tenant that the operator chose. */
  identity: string;
  params: URLSearchParams;
}

/** Content that Preact can render. */
export type Child = unknown;

export type Tone = 'ok' | 'info' | 'warn' | 'danger' | 'neutral';

export type Params = Record<string, string | number | boolean | null | undefined>;

/** An event with its time on the browser's clock, in ms. */
export type DatedEvent = Schemas['LockEvent'] & { at: number };

/** A holder or a waiter. `since` is on the browser's clock, in ms. */
export interface Party {
  owner?: string;
  since?: number;
  permits?: number;
  /** The members of the request's pool. */
  anyOf?: string[];
  /** True after a release with a delay. */
  released?: boolean;
  /** True after a forced release. */
  forced?: boolean;
  /** True for a candidate of an election. */
  isCandidate?: boolean;
}

/** The facts that decide the status of a lock. */
export interface LockState {
  name: string;
  holders: number;
  waiters: number;
  isReleased?: boolean;
  isForced?: boolean;
  /** True during the lock delay. */
  isDelayed?: boolean;
  isElection?: boolean;
  isDeadlocked?: boolean;
}

/** A lock in the live store. */
export interface LiveLock {
  key: string;
  mode?: string;
  limit?: number;
  /** By fencing token. */
  holders: Map<number, Party>;
  /** The grants that keep clients out after a forced release or during the lock delay, by fencing token. */
  closed: Map<number, Party>;
  /** By ticket. */
  waiters: Map<number, Party>;
  /** The numbers of holders and waiters that the listing counted but did not name. */
  moreHolders: number;
  moreWaiters: number;
}

/** The keys that a freeze covers: one `key`, or all keys with a `prefix`, which may be empty. */
export interface Target {
  key?: string;
  prefix?: string;
}

/** A freeze in the live store. Times are on the browser's clock, in ms. */
export interface LiveFreeze extends Target {
  id: string;
  owner?: string;
  reason: string;
  since: number;
  /** Absent if the freeze lasts until it is removed. */
  until?: number;
}

/** A freeze in the history of a lock. Times are on the server's wall clock, in ms. */
export type FreezePeriod = Schemas['HistoryFreeze'] & { started: number; ended?: number };

/** A wait, a grant, or a wait and then a grant. Times are on the server's wall clock, in ms. */
export type Request = Partial<Schemas['HistoryRecord']> & {
  queued?: number;
  granted?: number;
  /** The end of the work. After a release with a delay, it is earlier than `ended`. */
  finished?: number;
  /** The time of the result: `finished`, or the failure of a stage, which the grant can outlast. */
  decided?: number;
  ended?: number;
};
