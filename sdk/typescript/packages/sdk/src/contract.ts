import type { components } from './generated/schema.js';

type Schemas = components['schemas'];

/** Options that every call accepts. */
export interface CallOptions {
  /** Cancels the call, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | null | undefined;
}

/** Also allows `undefined` for optional fields. */
type Loose<T> = { readonly [K in keyof T]: T[K] | (undefined extends T[K] ? undefined : never) };

/**
 * The locks of a request: one `key`, or up to 64 `keys` that are granted all together or not at
 * all; duplicates are ignored. A key is 1 to 512 bytes of UTF-8 without control characters.
 */
export type Locks =
  | { readonly key: string; readonly keys?: undefined }
  | { readonly keys: readonly string[]; readonly key?: undefined };

/**
 * One key, or up to 64 keys that are granted all together or not at all; duplicates are ignored. A
 * key is 1 to 512 bytes of UTF-8 without control characters.
 */
export type Keys = string | readonly string[];

/** A pool, of which a call acquires any one free member. The lock's `key` is that member. */
export interface Pool {
  /**
   * The members: 1 to 64 keys with at most 4,096 bytes in all; duplicates are ignored. Cannot be combined
   * with `limit`, `permits` or shared mode.
   */
  readonly anyOf: readonly string[];
  readonly key?: undefined;
  readonly keys?: undefined;
}

type Target = (Locks & { readonly anyOf?: undefined }) | Pool;

type Without<T, K extends string> = Loose<Omit<T, K | 'key' | 'keys' | 'anyOf' | 'wait'>>;

/** The time to wait for a lock that is held. */
interface Waiting {
  /**
   * The maximum time to wait in ms, of any length: `Infinity` waits without a time limit, and 0 does
   * not wait. The wait keeps its queue position, and costs at most 11 attempts of licence quota per
   * key. Default: 5,000. Cannot be combined with `retryAttempts`, `retryDelay` and `retryJitter`.
   */
  readonly wait?: number | null | undefined;
}

/** Options of {@link Evermind.acquire}. Times are in ms. Omitted fields use server defaults. */
export type AcquireOptions = Without<Schemas['AcquireRequest'], never> & Waiting & CallOptions & Target;

/** Options of {@link Evermind.lock} and {@link Evermind.withLock}. */
export type LockOptions = LockTerms & Target;

/** Options of {@link Evermind.lock} and {@link Evermind.withLock}, except for the keys. */
export interface LockTerms
  extends
    Without<Schemas['AcquireRequest'], 'softFail' | 'uuid' | 'session' | 'adopt'>,
    Waiting,
    CallOptions {
  /**
   * Identifies the holder. Two callers with the same uuid would be granted the same lock, so a unique suffix
   * is added (`<uuid>.<36 characters>`) unless `adopt` is set. The limit is 91 characters.
   */
  readonly uuid?: string | null | undefined;
  /**
   * Sends `uuid` without a suffix, to take over a lock that this uuid already holds, for example in
   * another process. Pass the same `maxHold` and `lockDelay` as the holder did, or the call fails with
   * `uuid_in_use`. The call never makes a new grant: it fails with `grant_ended` if the grant has ended, or
   * does not have the optional `fencingToken`. A failed call does not release the lock.
   *
   * The work runs as a stage, which has the call's `lease` and `owner`. While it lives, other adopters wait,
   * and a release by another process is delayed until its end. By default the call waits for another stage
   * for `lease` plus `lockDelay` plus 5,000 ms, and does not wait for a freeze.
   */
  readonly adopt?: boolean | undefined;
  /**
   * True to leave an adopted lock held for at least `keepLease`, even if the routine throws. The end of the
   * stage replaces the release, and reports the outcome. The call rejects if the cluster does not confirm it.
   */
  readonly keep?: boolean | undefined;
  /**
   * The least time in ms for which `keep` or a crash leaves the lock held, as far as `maxHold` allows. It
   * must cover the wait for the next process: 1 ms to 366 days. Needs `keep`. Default: `lease`.
   */
  readonly keepLease?: number | undefined;
  /** True to start the stage of an adoption although the lock is frozen. */
  readonly ignoreFreezes?: boolean | undefined;
  /**
   * The time in ms after the grant for which no client can acquire the lock, even if it is released
   * earlier, so that a short cron job does not run twice. No call waits for it. At most 366 days.
   * It outlasts a crash, but not the lock's session. More than 24 h needs an exclusive lock and the
   * permission `long_lease`.
   */
  readonly minHold?: number | undefined;
}

/** Options of {@link Session.lock} and {@link Session.withLock}. The session replaces the lease. */
export type SessionLockTerms = Omit<LockTerms, 'lease' | 'noExpiry' | 'keep' | 'keepLease' | 'ignoreFreezes'>;

/** The result of the work under a lock, which a release records in the lock's history. */
export interface JobOutcome {
  readonly outcome?: 'success' | 'failure' | null | undefined;
  /**
   * A text for readers of the history, without secrets. Ignored without `outcome`. It is cut to 256
   * bytes, and control characters become spaces.
   */
  readonly outcomeMessage?: string | null | undefined;
}

/** Options of {@link Lock.release}. */
export interface ReleaseTerms extends JobOutcome {
  /**
   * The time in ms for which no client can acquire the lock after the release, for example so that a
   * short cron job does not run twice. It ends early with `maxHold` or the session, and is cut to 366 days.
   * More than 24 h needs an exclusive lock without a session, and the permission `long_lease`.
   * The call does not wait. 0 or less has no effect.
   * Default: the rest of the lock's `minHold`.
   */
  readonly after?: number | undefined;
}

/** Options of {@link Evermind.extend}. To extend a multi-key grant, any one key is enough. */
export type ExtendOptions = Without<Schemas['ExtendRequest'], never> & CallOptions & Locks;

/** Options of {@link Evermind.release}. To release a multi-key grant, any one key is enough. */
export type ReleaseOptions = Without<Schemas['ReleaseRequest'], keyof JobOutcome> &
  JobOutcome &
  CallOptions &
  Locks;

/** Options of {@link Evermind.getLock}. */
export interface GetLockOptions extends CallOptions {
  /** The key of the lock, without the client's prefix. */
  readonly key: string;
  /** True to read the node's local state, which may be stale. By default reads are linearizable. */
  readonly stale?: boolean | undefined;
}

/** Options of {@link Evermind.listLocks}. */
export interface ListLocksOptions extends PageOptions {
  /** Lists only locks whose keys start with this prefix. */
  readonly prefix?: string | undefined;
}

/** Options of a call that returns one page of a list. */
export interface PageOptions extends CallOptions {
  /** The `cursor` of the previous page. Omit it for the first page. */
  readonly cursor?: string | null | undefined;
  /** Maximum number of entries in the page: 1 to 1000. Default: 100. */
  readonly limit?: number | undefined;
  /** True to read the node's local state, which may be stale. By default reads are linearizable. */
  readonly stale?: boolean | undefined;
}

/** Options of {@link Evermind.optimize} and {@link Evermind.retryCosts}. */
export interface OptimizeOptions extends CallOptions {
  /** Includes only locks whose keys start with this prefix. */
  readonly prefix?: string | undefined;
}

/**
 * Usage statistics of the busiest locks over the last 15 to 30 minutes, with recommended settings.
 * See docs/operate/licences.md.
 */
export type LockStatistics = Schemas['LockStatistics'];

/** The licence quota used by waiting acquires on one node, with cheaper retry settings. */
export type RetryCosts = Schemas['RetryCosts'];

/** The local deadline of a lease or session. */
export interface Reliance {
  /**
   * Returns the time in ms for which the lock is guaranteed to be held; negative after the
   * deadline. The deadline is the time just before the request was sent + `waited` + `expiresIn`,
   * less 1% for clock drift, on the monotonic or the wall clock, whichever reaches it first. At most
   * 24 h of `expiresIn` count.
   *
   * Reads the clocks on each call, and is not part of the JSON. If only the wall clock has passed
   * the deadline, the lock may still be held: `withLock` and `lock` then check with the cluster.
   */
  readonly remaining: () => number;
}

/** The response to a successful acquire. */
export type AcquireResponse = Schemas['AcquireResponse'] & Reliance & { readonly acquired: true };
/** The response to a successful extend. */
export type ExtendResponse = Schemas['ExtendResponse'] & Reliance & { readonly extended: true };
/** The response to a successful release, which freed a lock or cancelled a wait. */
export type ReleaseResponse = Schemas['ReleaseResponse'] & { readonly released: true };

/** An error response of the API: the RFC 9457 fields plus the operation's own fields. */
export type Problem = Schemas['Problem'];
/** A failed acquire with `softFail`. */
export type AcquireFailure = Problem & { readonly acquired: false | null };
/** A failed extend with `softFail`. */
export type ExtendFailure = Problem & { readonly extended: false | null };
/** A failed release with `softFail`. */
export type ReleaseFailure = Problem & { readonly released: false | null };

/** A freeze, which stops new grants on a key or a prefix. */
export type Freeze = Schemas['Freeze'];

/** An event of a lock, such as a grant, a release or an expiry. */
export type LockEvent = Schemas['LockEvent'];

/** Options of {@link Evermind.events}. */
export interface WatchOptions extends CallOptions {
  /** Watches only the lock with this key. */
  readonly key?: string | undefined;
  /** Watches only locks whose keys start with this prefix. Ignored if `key` is set. */
  readonly prefix?: string | undefined;
  /** The event types to yield. Default: all except `extended` and `session_ended`. */
  readonly types?: readonly LockEvent['type'][] | undefined;
  /**
   * True to begin with a `held` event for each current holder (at most 100 per lock), and then one
   * `progress` event. No later change is missed. The same follows each `lagged`. Ignores `types`.
   */
  readonly snapshot?: boolean | undefined;
  /** Resumes after the `cursor` of an earlier event, without an initial snapshot. */
  readonly after?: string | undefined;
}

/** Options of {@link Evermind.elect}. */
export interface ElectOptions extends CallOptions {
  /**
   * The value published while this candidate leads, such as its address: 1 to 128 bytes. Default: the
   * client's `owner`.
   */
  readonly value?: string | undefined;
  /**
   * The leader's lease in ms: the longest time until another candidate takes over from a failed
   * leader. 1 to 86,400,000. Default: 30,000.
   */
  readonly lease?: number | undefined;
}

/** The leader of an election. */
export interface Leader {
  /** The leader's fencing token. It is higher than the token of every earlier leader. */
  readonly fencingToken: number;
  /** The `value` that the leader passed to {@link Evermind.elect}. */
  readonly value: string | undefined;
  /** The `metadata` of the leader's lock, if any. */
  readonly metadata: LockEvent['metadata'];
}

/** A held lock, as visible to every client in the same lock namespace (tenant). */
export type LockView = Schemas['LockView'];
/** A page of held locks. `cursor` requests the next page, and is null on the last page. */
export type LocksPage = Schemas['LocksPage'];
/** The cluster's members and leader, as reported by one node. */
export type ClusterStatus = Schemas['ClusterStatus'];
/** An open session. */
export type SessionResponse = Schemas['SessionResponse'];
/** An open session as other clients see it, without its secret id. */
export type SessionView = Schemas['SessionView'];
/** A page of open sessions. `cursor` requests the next page, and is null on the last page. */
export type SessionsPage = Schemas['SessionsPage'];
/** A lock of a session that was force-released. */
export type ForceReleasedLock = Schemas['ForceReleasedLock'];
/** Options of {@link Evermind.session}. */
export interface SessionOptions
  extends Omit<Loose<Schemas['SessionRequest']>, 'softFail' | 'ttl'>, CallOptions {
  /** Time in ms after which the session expires without a keep-alive: 1,000 to 86,400,000. Default: 30,000. */
  readonly ttl?: number | undefined;
}
/** The leases above 24 h that outlast a deleted API key. */
export type DeletedApiKey = Schemas['DeletedApiKey'];
/** A new API key. */
export type ApiKeyResponse = Schemas['ApiKeyResponse'];
