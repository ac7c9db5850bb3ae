import { sendable } from './checked.js';
import { Core } from './client/core.js';
import { warn } from './client/environment.js';
import { type GrantFactory, type Routine, hold, routineOf, take, withLock } from './client/hold.js';
import type { EvermindOptions } from './client/options.js';
import { DEFAULT_RENEWED_LEASE_MS } from './client/renewer.js';
import { Requests } from './client/requests.js';
import type {
  CallOptions,
  ElectOptions,
  Keys,
  Leader,
  LockEvent,
  LockOptions,
  LockTerms,
  Pool,
  SessionOptions,
  WatchOptions,
} from './contract.js';
import { disposeWith } from './disposable.js';
import { LockNotAcquiredError } from './errors.js';
import { leaders, watch } from './events.js';
import { Lock } from './handle.js';
import { hasNumbers, notUnderstood } from './http/sender.js';
import { LeasedGrant } from './lock.js';
import { Session } from './session.js';

/** Keeps a lock alive by extending its lease. */
const LEASE: GrantFactory = { create: (core, reply, terms) => new LeasedGrant(core, reply, terms) };

/**
 * A client of one Evermind cluster.
 *
 * After network errors, 429, 503 and 504, a call is retried until its time limit: its wait plus the
 * option `timeout`. A retried call takes effect at most once. At the limit, or after any other error,
 * the call rejects with an {@link EvermindError}. Elections and watchers have no such limit.
 */
export class Evermind extends Requests {
  /** Calls {@link Evermind.close} at the end of `await using`. Missing if the runtime does not support it. */
  declare [Symbol.asyncDispose]: () => Promise<void>;
  readonly #core: Core;
  #closed: Promise<void> | undefined;
  /** The id of the last freeze that {@link Evermind.tryLock} has warned about. */
  #lastFreeze: string | undefined;

  /**
   * Creates a client, without connecting. The API key and the endpoints default to the variables
   * `EVERMIND_API_KEY` and `EVERMIND_BASE_URL`, which `evermind dev` prints.
   *
   * @throws TypeError for invalid options, or without an API key.
   */
  constructor(options?: EvermindOptions) {
    const core = new Core(options ?? {});
    super(core);
    this.#core = core;
  }

  /**
   * Runs `routine` while holding the lock, and resolves to its result. The lease is extended for as long as
   * it runs, and the lock is always released at the end. If the lock is held, the call waits for 5 s,
   * or for the option `wait`. The lock's history records whether `routine` has thrown, and the error's name.
   *
   * Without the option `lease`, the lock has a lease of 30 s, or of `maxHold` if that is less.
   *
   * The routine must stop when its `signal` is aborted: the lock is or may be lost, or the caller's
   * own signal was aborted. This client cannot stop the routine, and waits for it to return. Pass the
   * `fencingToken` on to the resource that the lock protects.
   *
   * Locks are not re-entrant: a nested call for the same lock waits like any other, and fails at the
   * end of its wait. Pass the lock on instead.
   *
   * @throws the routine's own error; {@link LockLostError} if the lock was lost, even if `routine` returned;
   * the errors of {@link Evermind.acquire}, in which case `routine` did not run.
   */
  withLock<T>(key: Keys | LockOptions, routine: Routine<T>): Promise<T>;
  /**
   * Runs `routine` while holding the lock with these options, and resolves to its result. The
   * routine must stop when its `signal` is aborted. The lock is always released at the end.
   *
   * @throws the routine's own error; {@link LockLostError} if the lock was lost, even if `routine` returned;
   * the errors of {@link Evermind.acquire}, in which case `routine` did not run.
   */
  withLock<T>(key: Keys | Pool, options: LockTerms, routine: Routine<T>): Promise<T>;
  withLock<T>(key: Keys | LockOptions, second: LockTerms | Routine<T>, third?: Routine<T>): Promise<T> {
    return withLock(this.#core, LEASE, key, second, third);
  }

  /**
   * Acquires a lock, and extends its lease until it is released. Use `await using lock = await
   * evermind.lock('key')` if the runtime supports it, otherwise {@link Lock.release} in a `finally` block.
   *
   * @throws the errors of {@link Evermind.acquire}; the signal's reason after an abort.
   */
  lock(key: Keys | Pool, options?: LockTerms): Promise<Lock>;
  /** Acquires `key`, all of `keys` or one of `anyOf`, and extends the lease until the release. */
  lock(options: LockOptions): Promise<Lock>;
  async lock(key: Keys | LockOptions, options?: LockTerms): Promise<Lock> {
    return new Lock(await take(this.#core, LEASE, key, options));
  }

  /**
   * Acquires a lock like {@link Evermind.lock}, but resolves to null if it is held. It waits only if
   * the option `wait` is set. A frozen lock is null too, and logs a warning.
   *
   * @throws the other errors of {@link Evermind.acquire}. An outage is an error, never null.
   */
  async tryLock(key: Keys | Pool, options?: Omit<LockTerms, `retry${string}`>): Promise<Lock | null> {
    try {
      return await this.lock(key, { ...options, wait: options?.wait ?? 0 });
    } catch (error) {
      if (!LockNotAcquiredError.is(error) || error.code !== 'lock_held') throw error;
      // Under a freeze, no other process does the work that the caller now skips.
      if (error.freeze && error.freeze.id !== this.#lastFreeze) {
        this.#lastFreeze = error.freeze.id;
        warn(`tryLock returns null for a frozen lock: ${error.message}`);
      }
      return null;
    }
  }

  /**
   * Waits without a time limit until this candidate is the leader, then runs `routine` like {@link
   * Evermind.withLock}. All candidates use the same `name`, and one of them leads at a time.
   *
   * @throws the routine's own error; {@link LockLostError} if leadership was lost; the signal's reason
   * after an abort; permanent errors of {@link Evermind.acquire}. Temporary errors are retried.
   */
  elect<T>(name: string, options: ElectOptions, routine: Routine<T>): Promise<T>;
  /** Waits until this candidate leads, then runs `routine`. Observers see the client's `owner`. */
  elect<T>(name: string, routine: Routine<T>): Promise<T>;
  async elect<T>(name: string, second: ElectOptions | Routine<T>, third?: Routine<T>): Promise<T> {
    const core = this.#core;
    const routine = routineOf(second, third);
    const { value, ...options }: ElectOptions & LockTerms = typeof second === 'function' ? {} : second;
    // The metadata tells a standby from a stuck job.
    const metadata = { election: true, ...options.metadata };
    const terms: LockTerms = { ...options, metadata, owner: value, wait: Infinity };
    return hold(core, await core.persist(options.signal, () => take(core, LEASE, name, terms)), routine);
  }

  /**
   * Yields the leader of an election and then each change, or undefined while there is no leader.
   * Outlasts outages of any length, and leaves a node that does not respond within 5 s.
   *
   * @throws the signal's reason after an abort; an {@link EvermindError} that a retry cannot fix.
   */
  observeLeader(
    name: string,
    { signal }: CallOptions = {},
  ): AsyncGenerator<Leader | undefined, void, undefined> {
    return leaders(watch(this.#core, { key: name, snapshot: true, signal }));
  }

  /**
   * Yields lock events in order: `for await (const event of evermind.events({ prefix: 'jobs/' }))`.
   * Outlasts outages of any length, and leaves a node that does not respond within 5 s.
   *
   * Watching begins shortly after the first `next()`. Use `snapshot` to start from a known state. An
   * event of type `lagged` marks a gap: the client was too slow or disconnected for too long. No
   * change after that event is missed. After `finished` the lock is not free: its holder has only
   * reported the outcome.
   *
   * @throws the signal's reason after an abort; an {@link EvermindError} that a retry cannot fix.
   */
  events(options: WatchOptions = {}): AsyncGenerator<LockEvent, void, undefined> {
    return watch(this.#core, options);
  }

  /**
   * Opens a session, and sends keep-alives until it is closed. One keep-alive covers all locks of
   * {@link Session.lock} and {@link Session.withLock}.
   *
   * @throws an {@link EvermindError} if the session cannot be opened.
   */
  async session({ signal, ttl, owner, ...rest }: SessionOptions = {}): Promise<Session> {
    const core = this.#core;
    ttl ??= DEFAULT_RENEWED_LEASE_MS;
    const body = sendable({ ttl, owner: owner === undefined ? core.owner : owner, ...rest });
    const open = () => core.transport.call({ method: 'POST', path: '/v1/sessions', body, signal });
    let reply = await open();
    // A response was lost, and the session that it opened has expired since.
    if (reply.error?.status === 404) reply = await open();
    if (reply.error) throw reply.error;
    if (!hasNumbers(reply, 'expiresIn')) throw notUnderstood();
    core.transport.throwIfEnded(undefined);
    return new Session(core, reply, ttl);
  }

  /**
   * Closes the client, within its `timeout` even without a network. Never rejects. Pending and later
   * calls reject with the code `client_closed`, and the signals of all locks and sessions are aborted.
   *
   * It never frees a lock that may be in use. It waits until each routine has returned and each other
   * holder has released its lock, and closes each session that has no lock left. After `timeout`, the lock
   * or session of a routine stays renewed until the routine ends, and is then released. Any other lock that
   * is still held is left to expire, with its session, and a warning names it.
   */
  close(): Promise<void> {
    const { transport, drain } = this.#core;
    // The listener of a signal may call this during the first call, which has no promise yet.
    if (transport.isClosing) return this.#closed ?? Promise.resolve().then(() => this.#closed);
    return (this.#closed = transport.close(drain));
  }
}

disposeWith(Evermind, (evermind) => evermind.close());
