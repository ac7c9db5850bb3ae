import type { components } from './generated/schema.js';

type Schemas = components['schemas'];

/** Options of every call. After an abort the call rejects with the signal's reason. */
export interface CallOptions {
  readonly signal?: AbortSignal | null | undefined;
}

/** Also allows `undefined` for optional fields. */
type Loose<T> = { readonly [K in keyof T]: T[K] | (undefined extends T[K] ? undefined : never) };

/** One lock, or 2 to 64 different ones, of which the client gets all together or none. */
export type Locks =
  | { readonly key: string; readonly keys?: undefined }
  | { readonly keys: readonly string[]; readonly key?: undefined };

type Without<T, K extends string> = Loose<Omit<T, K | 'key' | 'keys'>>;

/** Missing fields have the server's defaults. */
export type AcquireOptions = Without<Schemas['AcquireRequest'], never> & CallOptions & Locks;

/** Options of {@link Evermind.lock} and {@link Evermind.withLock}. */
export type LockOptions = LockTerms & Locks;

/** See {@link LockOptions}. */
export interface LockTerms
  extends Without<Schemas['AcquireRequest'], 'softFail' | 'uuid' | 'session'>, CallOptions {
  /**
   * Identifies the holder. Two callers with the same uuid would be granted the same lock, so a unique suffix
   * is added (`<uuid>.<36 characters>`) unless `adopt` is set. The limit is 91 characters.
   */
  readonly uuid?: string | null | undefined;
  /**
   * Uses `uuid` unchanged. If it already holds the lock, for example from another process, that grant is
   * taken over. No other caller may use the uuid meanwhile; a second use in the same client is rejected.
   */
  readonly adopt?: boolean | undefined;
}

/** Of several locks that were acquired together, one key is enough. */
export type ExtendOptions = Without<Schemas['ExtendRequest'], never> & CallOptions & Locks;

/** Of several locks that were acquired together, one key is enough. */
export type ReleaseOptions = Without<Schemas['ReleaseRequest'], never> & CallOptions & Locks;

export interface GetLockOptions extends CallOptions {
  readonly key: string;
  /** Allow a stale read from the node's local state. */
  readonly stale?: boolean | undefined;
}

export interface ListLocksOptions extends CallOptions {
  /** Only locks whose keys start with this. */
  readonly prefix?: string | undefined;
  /** The `cursor` of the previous page. */
  readonly cursor?: string | null | undefined;
  /** Maximum number of locks: 1 to 1000. */
  readonly limit?: number | undefined;
  /** Allow a stale read from the node's local state. */
  readonly stale?: boolean | undefined;
}

export interface OptimizeOptions extends CallOptions {
  /** Only locks whose keys start with this. */
  readonly prefix?: string | undefined;
}

/** How locks were used in the last 15 to 30 minutes, and what to change: see docs/optimization.md. */
export type LockStatistics = Schemas['LockStatistics'];

/** What waiting has cost at one node, and the retry settings that wait as long for fewer attempts. */
export type RetryCosts = Schemas['RetryCosts'];

/** A lease, as reported in a response. */
export interface Reliance {
  /**
   * The time in ms for which the lock is certainly held: until the moment before the request was sent +
   * `waited` + `expiresIn`, less 1%, by the monotonic or the wall clock, whichever reaches it first. Negative
   * after that. Reads the clocks on each call, and is not part of the JSON. If only the wall clock has passed
   * the deadline, the lock may still be held: `withLock` and `lock` then ask the cluster.
   */
  readonly remaining: () => number;
}

/** A granted lock. */
export type AcquireResponse = Schemas['AcquireResponse'] & Reliance & { readonly acquired: true };
/** An extended lease. */
export type ExtendResponse = Schemas['ExtendResponse'] & Reliance & { readonly extended: true };
/** A released lock, or an ended wait. */
export type ReleaseResponse = Schemas['ReleaseResponse'] & { readonly released: true };

/** An error of the API: the fields of RFC 9457 and those of the operation. */
export type Problem = Schemas['Problem'];
/** A failed acquire with `softFail`. */
export type AcquireFailure = Problem & { readonly acquired: false | null };
/** A failed extend with `softFail`. */
export type ExtendFailure = Problem & { readonly extended: false | null };
/** A failed release with `softFail`. */
export type ReleaseFailure = Problem & { readonly released: false | null };

/** A change of a lock. */
export type LockEvent = Schemas['LockEvent'];

/** Which locks to watch. */
export interface WatchOptions extends CallOptions {
  /** Only this lock. */
  readonly key?: string | undefined;
  /** Only locks whose keys start with this. */
  readonly prefix?: string | undefined;
  /** Only these. Default: all but `extended` and `session_ended`. */
  readonly types?: readonly LockEvent['type'][] | undefined;
}

/** Options of {@link Evermind.elect}. */
export interface ElectOptions extends CallOptions {
  /** What observers see of this candidate, for example its address: 1 to 128 bytes. */
  readonly value?: string | undefined;
  /** The time in ms after which another candidate takes over from a leader that has failed. Default: 10,000. */
  readonly lease?: number | undefined;
}

/** The leader of an election. */
export interface Leader {
  /** Higher than that of every earlier leader. */
  readonly fencingToken: number;
  /** The `value` of the candidate. */
  readonly value: string | undefined;
  readonly metadata: LockEvent['metadata'];
}

/** A held lock, as visible to every client of the identity. */
export type LockView = Schemas['LockView'];
/** A page of an identity's locks. `cursor` requests the next page, and is null on the last one. */
export type LocksPage = Schemas['LocksPage'];
/** The cluster, as known to one node. */
export type ClusterStatus = Schemas['ClusterStatus'];
/** An open session. */
export type SessionResponse = Schemas['SessionResponse'];
/** Options of {@link Evermind.session}. `ttl`: how long it lasts without a sign of life, in ms. Default: 15,000. */
export interface SessionOptions
  extends Omit<Loose<Schemas['SessionRequest']>, 'softFail' | 'ttl'>, CallOptions {
  readonly ttl?: number | undefined;
}
/** A new API key. */
export type ApiKeyResponse = Schemas['ApiKeyResponse'];
