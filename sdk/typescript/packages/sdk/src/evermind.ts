import { deadline, left } from './clock.js';
import type {
  AcquireFailure,
  AcquireOptions,
  AcquireResponse,
  CallOptions,
  ClusterStatus,
  ElectOptions,
  ExtendFailure,
  ExtendOptions,
  ExtendResponse,
  GetLockOptions,
  Leader,
  ListLocksOptions,
  LockEvent,
  LockOptions,
  LockStatistics,
  Locks,
  LocksPage,
  LockView,
  OptimizeOptions,
  RetryCosts,
  Reliance,
  ReleaseFailure,
  ReleaseOptions,
  ReleaseResponse,
  SessionOptions,
  WatchOptions,
} from './contract.js';
import { invalid, sendable, text } from './checked.js';
import { EvermindError, InvalidRequestError, LockNotFoundError } from './errors.js';
import { type ReadEvents, leaders, watch } from './events.js';
import { type Fetch, type Reply, hasNumbers, notUnderstood } from './http/exchange.js';
import { type HeldLock, Lock, releaseQuietly } from './lock.js';
import { around, under } from './nested.js';
import { Session } from './session.js';
import { pause, throwIfAborted } from './timers.js';
import { Transport } from './http/transport.js';
import { uuid } from './uuid.js';

/** Options of the {@link Evermind} constructor. */
export interface EvermindOptions {
  /** An API key, as `evermind keys create` prints it. */
  readonly apiKey: string;
  /**
   * One or several nodes of the cluster, as `http://host:port`. The client starts with a random one, and uses
   * the next one when it does not respond. Default: the cluster of `evermind dev` on this machine.
   */
  readonly endpoint?: string | readonly string[] | undefined;
  /**
   * The preferred region (the nodes' `--region`). The client prefers its nodes, and among them the
   * fastest. It probes every endpoint in the background on its first call, and then at most once a
   * minute while in use.
   */
  readonly region?: string | undefined;
  /** A prefix that is prepended to every lock key, for example `billing:`. */
  readonly prefix?: string | undefined;
  /** Replaces the global `fetch`. */
  readonly fetch?: Fetch | undefined;
}

/** Selects the overloads without `softFail`, in which every failure rejects the call. */
interface Hard {
  readonly softFail?: false | null | undefined;
}

/** The longest time in ms that the server lets an acquire wait for a lock. */
const WINDOW_MAX = 600_000;
const MULTI_KEY_WINDOW_MAX = 60_000;
/** The longest uuid that the server allows, in characters. */
const UUID_MAX = 128;
/** The server's default retry count and delay (ms), used to compute an acquire's maximum wait. */
const RETRY_ATTEMPTS = 10;
const RETRY_DELAY = 500;

/**
 * A client of one Evermind cluster.
 *
 * After network errors, 429, 503 and 504, every call is retried for at most 30 s, with exponential
 * backoff and full jitter. A retried call takes effect at most once. After 30 s, or after any other
 * error, the call rejects with an {@link EvermindError}.
 */
export class Evermind {
  readonly #transport: Transport;
  readonly #prefix: string;
  /** The keys and uuids of the locks that this client holds or is acquiring with `adopt`. */
  readonly #adopted = new Set<string>();

  /** @throws TypeError for invalid options. */
  constructor(options: EvermindOptions) {
    // Plain JavaScript can omit the options.
    const { apiKey, endpoint, region, prefix, fetch } = (options as EvermindOptions | undefined) ?? {
      apiKey: '',
    };
    if (typeof apiKey !== 'string' || !/^[!-~]+$/.test(apiKey)) {
      throw new TypeError('apiKey is missing, or has characters that are not allowed in an HTTP header');
    }
    this.#transport = new Transport(endpoint, { Authorization: `Bearer ${apiKey}` }, fetch, region);
    this.#prefix = prefix ?? '';
  }

  /**
   * Runs `routine` while holding the lock, and resolves to its result. The lease is extended for as long as
   * it runs, and the lock is always released at the end.
   *
   * The routine must stop when its `signal` is aborted: the lock is lost or about to expire, or the caller's
   * own signal was aborted. This client cannot stop the routine, and waits for it to return. Pass the
   * `fencingToken` on to the resource that the lock protects.
   *
   * Locks are not re-entrant. If the routine acquires its own lock again, that call rejects with
   * the code `reentrant` in Node, Deno and Bun. In other runtimes the call waits until it times
   * out.
   *
   * @throws the routine's own error; {@link LockLostError} if the lock was lost, even if `routine` returned;
   * the errors of {@link Evermind.acquire}, in which case `routine` did not run.
   */
  async withLock<T>(options: LockOptions, routine: (lock: HeldLock) => Promise<T> | T): Promise<T> {
    return hold(await this.lock(options), routine);
  }

  /**
   * Waits without a time limit until this candidate is the leader, then runs `routine` like {@link
   * Evermind.withLock}. All candidates use the same `name`, and one of them leads at a time.
   *
   * @throws the routine's own error; {@link LockLostError} if leadership was lost; permanent errors
   * of {@link Evermind.acquire}. Temporary errors during the wait are retried.
   */
  async elect<T>(
    name: string,
    { value, ...options }: ElectOptions,
    routine: (lock: HeldLock) => Promise<T> | T,
  ): Promise<T> {
    const asked = { ...options, key: name, owner: value, wait: Infinity };
    for (;;) {
      let lock: Lock;
      try {
        lock = await this.lock(asked);
      } catch (error) {
        if (!mayPass(error)) throw error;
        await pause(1_000, new AbortController().signal);
        continue;
      }
      return hold(lock, routine);
    }
  }

  /**
   * Yields the leader of an election and then each change, or undefined while there is no leader.
   * Throws an {@link EvermindError} if a request fails.
   */
  observeLeader(
    name: string,
    { signal }: CallOptions = {},
  ): AsyncGenerator<Leader | undefined, void, undefined> {
    const current = async (): Promise<LockEvent> => {
      const lock = await this.getLock({ key: name, signal });
      return lock && lock.delay === undefined && !lock.released
        ? { type: 'held', ...lock }
        : { type: 'progress' };
    };
    return leaders(this.#watch({ key: name, signal }, current));
  }

  /**
   * Yields lock events in order, starting at the first `next()`, and resumes on another node after
   * a failure: `for await (const event of evermind.events({ prefix: 'jobs/' }))`. An event of type
   * `lagged` marks a gap: the client was too slow or disconnected for too long.
   *
   * @throws the signal's reason after an abort; an {@link EvermindError} if a request fails.
   */
  events(options: WatchOptions = {}): AsyncGenerator<LockEvent, void, undefined> {
    return this.#watch(options);
  }

  #watch(
    { key, prefix, types, signal }: WatchOptions,
    current?: () => Promise<LockEvent>,
  ): AsyncGenerator<LockEvent, never, undefined> {
    const which =
      key === undefined
        ? { prefix: this.#prefix + text('prefix', prefix ?? '') }
        : { key: this.#prefix + text('key', key) };
    const read: ReadEvents = (query, wait) =>
      this.#read('/v1/events', { ...query, wait: String(wait) }, signal, wait);
    return watch(read, types?.length ? { ...which, types: types.join() } : which, current);
  }

  /**
   * Acquires a lock, and extends its lease until it is released. Use `await using lock = await
   * evermind.lock(...)` if the runtime supports it, otherwise {@link Lock.release} in a `finally` block.
   *
   * @throws the errors of {@link Evermind.acquire}; the signal's reason after an abort.
   */
  async lock(options: LockOptions): Promise<Lock> {
    const { adopt, ...rest } = options;
    const adopted = adopt === true && options.uuid != null;
    const asked = this.#prefixed({ ...rest, uuid: adopted ? options.uuid : unique(options.uuid) });
    const outer = around(this, asked.keys ?? [asked.key]);
    if (outer) {
      throw new InvalidRequestError(
        `the calling routine already holds the lock ${JSON.stringify(outer.key)}: pass that lock on instead`,
        { code: 'reentrant' },
      );
    }
    const name = JSON.stringify([asked.keys ?? asked.key, asked.uuid]);
    if (this.#adopted.has(name)) {
      throw invalid(
        `this client already uses the uuid ${JSON.stringify(asked.uuid)} for this key: a uuid identifies one holder`,
      );
    }
    let own = adopted;
    if (own) this.#adopted.add(name);
    const over = () => {
      // Only once: later another lock may have the same name.
      if (own) this.#adopted.delete(name);
      own = false;
    };
    let lock: Lock;
    try {
      const reply = await this.#acquire(asked, !adopted);
      if (reply.error) throw reply.error;
      lock = new Lock(this.#transport, reply, { owner: this, ours: !adopted, signal: options.signal, over });
    } catch (error) {
      over();
      throw error;
    }
    try {
      throwIfAborted(options.signal);
      await lock.begin();
      throwIfAborted(options.signal);
    } catch (error) {
      await lock.release().catch(() => undefined);
      throw error;
    }
    return lock;
  }

  /**
   * Opens a session, and sends keep-alives until it is closed. One keep-alive covers all locks
   * acquired with `acquire({ key, session: session.id })`.
   *
   * @throws an {@link EvermindError} if the session cannot be opened.
   */
  async session({ signal, ttl = 15_000, ...rest }: SessionOptions = {}): Promise<Session> {
    const open = () => this.#operate('/v1/sessions', { ttl, ...rest }, signal);
    let reply = await open();
    // A response was lost, and the session that it opened has expired since.
    if (reply.error?.status === 404) reply = await open();
    if (reply.error) throw reply.error;
    if (!hasNumbers(reply, 'expiresIn')) throw notUnderstood();
    return new Session(this.#transport, reply);
  }

  /**
   * Acquires a lock for one lease, and waits if it is held. The lease is not extended
   * automatically; for that, use {@link Evermind.lock}.
   *
   * After an abort or a failure, the client cancels the wait or releases a late grant in the
   * background, for up to 2 s. It does not do this for a caller-supplied `uuid`, because that uuid
   * may have held the lock before.
   *
   * @throws {@link LockNotAcquiredError} if the lock is still held after the wait; another {@link
   * EvermindError} for other failures. With `softFail`, most failures are returned instead.
   */
  acquire(options: AcquireOptions & Hard): Promise<AcquireResponse>;
  acquire(options: AcquireOptions): Promise<AcquireResponse | AcquireFailure>;
  async acquire(options: AcquireOptions): Promise<AcquireResponse | AcquireFailure> {
    const reply = await this.#acquire(this.#prefixed(options), options.uuid == null);
    return withRemaining(bodyOf(reply) as AcquireResponse, reply);
  }

  /**
   * Adds `extendBy` ms to the remaining lease, which may not exceed 24 h.
   *
   * @throws {@link LockNotFoundError} if the lock is free; {@link NotOwnerError} if `uuid` does not
   * hold it. With `softFail`, these failures are returned instead.
   */
  extend(options: ExtendOptions & Hard): Promise<ExtendResponse>;
  extend(options: ExtendOptions): Promise<ExtendResponse | ExtendFailure>;
  async extend({ signal, ...body }: ExtendOptions): Promise<ExtendResponse | ExtendFailure> {
    const reply = await this.#operate('/lock/extend', this.#prefixed(body), signal);
    if (!reply.error && !hasNumbers(reply, 'expiresIn')) throw notUnderstood();
    return withRemaining(bodyOf(reply) as ExtendResponse, reply);
  }

  /**
   * Releases a lock, or cancels the wait of `uuid`. With `after`, the lock stays closed to all
   * clients for that many ms, but not beyond its lease; the call does not wait for that.
   *
   * @throws {@link LockNotFoundError} if the lock is free; {@link NotOwnerError} if another uuid
   * holds it. With `softFail`, these failures are returned instead.
   */
  release(options: ReleaseOptions & Hard): Promise<ReleaseResponse>;
  release(options: ReleaseOptions): Promise<ReleaseResponse | ReleaseFailure>;
  async release({ signal, ...body }: ReleaseOptions): Promise<ReleaseResponse | ReleaseFailure> {
    const reply = await this.#operate('/lock/release', this.#prefixed(body), signal);
    return bodyOf(reply) as ReleaseResponse;
  }

  /** Returns a lock's state, or null if it is free. Throws {@link EvermindError} on failure. */
  async getLock(options: GetLockOptions): Promise<LockView | null> {
    // Not in the path: URLs remove the keys "." and "..", and proxies decode paths.
    const query: Record<string, string> = { key: this.#prefix + text('key', options.key) };
    if (options.stale) query['consistency'] = 'stale';
    try {
      return await this.#read('/v1/locks', query, options.signal);
    } catch (error) {
      if (LockNotFoundError.is(error)) return null;
      throw error;
    }
  }

  /**
   * Returns a page of the held locks whose keys start with the client's prefix plus `prefix`.
   * Throws an {@link EvermindError} if the request fails.
   */
  async listLocks(options: ListLocksOptions = {}): Promise<LocksPage> {
    const query: Record<string, string> = {};
    const prefix = this.#prefix + text('prefix', options.prefix ?? '');
    if (prefix) query['prefix'] = prefix;
    if (options.cursor != null) query['cursor'] = text('cursor', options.cursor);
    if (options.limit !== undefined) query['limit'] = String(sendable({ limit: options.limit }).limit);
    if (options.stale) query['consistency'] = 'stale';
    return this.#read('/v1/locks', query, options.signal);
  }

  /**
   * Returns usage statistics and recommended settings for the busiest locks whose keys start with
   * the client's prefix plus `prefix`. Throws an {@link EvermindError} if the request fails.
   */
  optimize({ prefix, signal }: OptimizeOptions = {}): Promise<LockStatistics> {
    return this.#read('/v1/stats/keys', { prefix: this.#prefix + text('prefix', prefix ?? '') }, signal);
  }

  /**
   * Returns retry settings that use less licence quota for the same maximum wait, based on the
   * acquires that one node has served. Throws an {@link EvermindError} if the request fails.
   */
  retryCosts({ prefix, signal }: OptimizeOptions = {}): Promise<RetryCosts> {
    return this.#read(
      '/v1/optimize',
      { goal: 'cost', prefix: this.#prefix + text('prefix', prefix ?? '') },
      signal,
    );
  }

  /** Returns one node's view of the members and leader. Throws {@link EvermindError} on failure. */
  cluster({ signal }: CallOptions = {}): Promise<ClusterStatus> {
    return this.#read('/v1/cluster', {}, signal);
  }

  #prefixed<T extends Locks>(body: T): T {
    // The server rejects a key that is not a string.
    const prefixed = (key: unknown) => (typeof key === 'string' ? this.#prefix + key : key);
    const { key, keys } = body;
    return Array.isArray(keys) ? { ...body, keys: keys.map(prefixed) } : { ...body, key: prefixed(key) };
  }

  async #operate(
    path: string,
    body: object,
    signal: CallOptions['signal'],
    window = 0,
    windowMax?: number,
  ): Promise<Reply> {
    return this.#transport.call({ method: 'POST', path, body: sendable(body), window, windowMax, signal });
  }

  async #read<T>(
    path: string,
    query: Record<string, string>,
    signal: CallOptions['signal'],
    window = 0,
  ): Promise<T> {
    const search = new URLSearchParams(query).toString();
    const url = search ? `${path}?${search}` : path;
    return bodyOf(await this.#transport.call({ method: 'GET', path: url, window, signal })) as T;
  }

  /**
   * Sends an acquire. If the outcome is unknown and this client generated the uuid (`ours`),
   * releases the lock in the background.
   */
  async #acquire({ signal, wait, ...options }: AcquireOptions, ours: boolean): Promise<Reply> {
    throwIfAborted(signal);
    if (
      wait != null &&
      (typeof wait !== 'number' ||
        !(wait >= 0) ||
        (options.retryAttempts ?? options.retryDelay ?? options.retryJitter) != null)
    ) {
      throw invalid('wait must be a number of ms, without the retry options');
    }
    const asked = sendable({ ...options, uuid: options.uuid ?? uuid() });
    // The API treats null as missing. The server rejects numbers that are out of range.
    const attempts = options.retryAttempts ?? RETRY_ATTEMPTS;
    const step = (options.retryDelay ?? RETRY_DELAY) + (options.retryJitter ?? 0);
    const window = wait ?? (Math.min(attempts * step, WINDOW_MAX) || 0);
    const windowMax = wait == null ? undefined : options.keys ? MULTI_KEY_WINDOW_MAX : WINDOW_MAX;
    let unsure = true;
    try {
      const reply = await this.#operate('/lock/acquire', asked, signal, window, windowMax);
      if (!reply.error && !isGrant(reply)) throw notUnderstood();
      unsure = isUnsure(reply.error);
      return reply;
    } finally {
      // One key is enough to release a multi-key grant.
      if (ours && unsure) void releaseQuietly(this.#transport, asked.key ?? asked.keys[0] ?? '', asked.uuid);
    }
  }
}

/** Returns true if an election candidate should retry its acquire after this error. */
function mayPass(error: unknown): boolean {
  if (!EvermindError.is(error) || InvalidRequestError.is(error)) return false;
  const { code, status = 500 } = error as EvermindError;
  return status >= 429 || code === 'lock_held' || code === 'grant_ended';
}

/** Runs a routine while the lock is held, and releases it. */
async function hold<T>(lock: Lock, routine: (lock: HeldLock) => Promise<T> | T): Promise<T> {
  let result: T;
  try {
    result = await under(lock, () => routine(lock));
  } catch (error) {
    // The routine's own error matters more.
    await lock.release().catch(() => undefined);
    throw error;
  }
  await lock.release();
  return result;
}

/** Returns a unique uuid that starts with the caller's uuid. */
function unique(own: unknown): string {
  if (own == null) return uuid();
  if (typeof own !== 'string') throw invalid('uuid must be a string');
  const whole = `${own}.${uuid()}`;
  if (own === '' || whole.length > UUID_MAX) {
    throw invalid(
      `uuid must have 1 to ${UUID_MAX + own.length - whole.length} characters, because a unique suffix is added`,
    );
  }
  return whole;
}

/** Returns true if a response has all fields that are needed to use and release the lock. */
function isGrant(reply: Reply): boolean {
  const { acquired, config } = (reply.body ?? {}) as { acquired?: unknown; config?: unknown };
  return acquired === true && Boolean(config) && hasNumbers(reply, 'expiresIn', 'waited', 'fencingToken');
}

/**
 * Returns true if the lock may have been granted despite the error. A proxy may have replaced the
 * response, and 429 and 503 do not rule out that an earlier attempt succeeded.
 */
function isUnsure(error: EvermindError | undefined): boolean {
  const status = error?.status ?? 0;
  return error !== undefined && (status < 400 || status >= 500 || status === 429);
}

/** Returns the response body, or throws its error unless `softFail` applies. */
function bodyOf({ body, error, softened }: Reply): unknown {
  if (error && !softened) throw error;
  return body;
}

function withRemaining<T extends object>(body: T, { sent, error }: Reply): T & Reliance {
  if (!error) {
    const { waited = 0, expiresIn } = body as { waited?: number; expiresIn: number };
    const end = deadline(sent, waited, expiresIn);
    Object.defineProperty(body, 'remaining', { value: () => left(end) });
  }
  return body as T & Reliance;
}
