import type { Core } from './client/core.js';
import { type Keeper, type Routine, take, withLock } from './client/hold.js';
import { type SessionGrant, SessionLock, maxHoldEnd } from './client/session-lock.js';
import { type Moment, deadline, left, moment, monotonic } from './clock.js';
import type {
  AcquireResponse,
  ForceReleasedLock,
  Keys,
  Reliance,
  SessionLockTerms,
  SessionResponse,
} from './contract.js';
import { EvermindError, LockLostError } from './errors.js';
import { type Reply, hasNumbers, notUnderstood } from './http/exchange.js';
import { DOUBT_MAX, TICK } from './lock.js';
import { later } from './timers.js';

/** Delay after a failed keep-alive, in ms. */
const AGAIN = 500;
/** The timeout of a close, and its hedge delay, which is short enough to reach three nodes. In ms. */
const CLOSE_MAX = 2_000;
const CLOSE_HEDGE = 400;

/**
 * A session, which keeps many locks alive together: `await session.lock('key')`. The client sends
 * keep-alives until the session is closed. Created by {@link Evermind.session}.
 */
export class Session implements Reliance {
  /** The session id. Keep it secret: it authorizes use of the session. */
  readonly id: string;
  /** The public name, such as `ses_7`, under which `evermind session list` shows the session. */
  readonly name: string | undefined;
  /**
   * The session's locks that were force-released, as of the last keep-alive: the newest 64, each for
   * at least 10 minutes. A forced release aborts the signal of the lock, not of the session.
   */
  forceReleased: readonly ForceReleasedLock[] = [];
  readonly #core: Core;
  readonly #locks = new Set<SessionLock>();
  /** All reported forced releases, by fencing token. */
  readonly #forced = new Map<number, ForceReleasedLock>();
  /** The number of forced releases that keep-alives have counted, but not listed. */
  #unlisted = 0;
  #closed: Promise<boolean> | undefined;
  readonly #end = new AbortController();
  readonly #ttl: number;
  #deadline!: Moment;
  /** The monotonic time at which the wall clock was first seen to be past the deadline. */
  #doubted: number | undefined;
  #keeping = false;
  #stopTicking: (() => void) | undefined;

  /** @internal */
  constructor(core: Core, reply: Reply) {
    const { id, name, expiresIn } = reply.body as SessionResponse;
    this.id = id;
    this.name = name;
    this.#ttl = expiresIn;
    this.#core = core;
    core.sessions.set(id, this);
    this.#renew(reply);
    this.#tick();
  }

  /** Aborted with a {@link LockLostError} when the session is closed or may have expired. */
  get signal(): AbortSignal {
    return this.#end.signal;
  }

  /** Returns the time in ms for which the session is guaranteed to last; 0 once it is lost or closed. */
  readonly remaining = (): number => (this.signal.aborted ? 0 : left(this.#deadline));

  /**
   * Acquires a lock that lasts until it is released or the session ends. It has its own `signal` and
   * `remaining()`, which also reflect `maxHold` and forced releases.
   *
   * @throws the errors of {@link Evermind.acquire}; {@link LockLostError} if the session has ended.
   */
  async lock(key: Keys, options?: SessionLockTerms): Promise<SessionLock> {
    return take(this.#core, this.#keeper(), key, options);
  }

  /**
   * Runs `routine` while holding a lock of this session, like {@link Evermind.withLock}.
   *
   * @throws the routine's own error; {@link LockLostError} if the lock or the session was lost; the
   * errors of {@link Evermind.acquire}, in which case `routine` did not run.
   */
  withLock<T>(key: Keys, routine: Routine<T>): Promise<T>;
  /** Runs `routine` while holding a lock of this session with these options. */
  withLock<T>(key: Keys, options: SessionLockTerms, routine: Routine<T>): Promise<T>;
  async withLock<T>(key: Keys, second: SessionLockTerms | Routine<T>, third?: Routine<T>): Promise<T> {
    return withLock(this.#core, this.#keeper(), key, second, third);
  }

  /**
   * Closes the session and releases all its locks, even if their routines still run. Never rejects,
   * and a second call has no effect. Resolves to true if a node confirmed the close within 2 s;
   * otherwise the locks expire after the `ttl`.
   */
  close(): Promise<boolean> {
    return (this.#closed ??= this.#close());
  }

  /** @internal */
  stop(): void {
    this.#finish('it was closed');
  }

  /** @internal */
  track(): (reply: Reply, ours: boolean) => SessionGrant {
    const start = moment();
    const unlisted = this.#unlisted;
    return (reply, ours) => {
      const { fencingToken } = reply.body as AcquireResponse;
      // A caller's uuid may have held the lock before this call.
      const end = maxHoldEnd(reply, ours ? start : undefined);
      const ended = (): unknown => {
        if (this.signal.aborted) return this.signal.reason;
        const release = this.#forced.get(fencingToken);
        if (release) return forced(`it was released by force: ${release.reason}`);
        if (this.#unlisted > unlisted) return forced('it may be among many that were released by force');
        return end && left(end) <= 0 ? new Error('its maxHold has passed') : undefined;
      };
      const remaining = () => (ended() ? 0 : Math.min(this.remaining(), end ? left(end) : Infinity));
      return { session: this.signal, locks: this.#locks, end, ended, remaining };
    };
  }

  #keeper(): Keeper<SessionLock> {
    this.#core.transport.throwIfEnded(this.signal);
    const granted = this.track();
    return {
      session: this.id,
      create: (core, reply, terms) => new SessionLock(core, reply, terms, granted(reply, terms.ours)),
    };
  }

  async #close(): Promise<boolean> {
    this.stop();
    try {
      const { error } = await this.#core.transport.call({
        method: 'POST',
        path: '/v1/sessions/close',
        body: { session: this.id },
        hedge: CLOSE_HEDGE,
        timeout: CLOSE_MAX,
      });
      return !error || error.code === 'session_not_found';
    } catch {
      return false;
    }
  }

  #renew({ sent, body }: Reply): void {
    const { expiresIn, forceReleased = [], forceReleaseCount = 0 } = body as SessionResponse;
    this.#deadline = deadline(sent, 0, expiresIn);
    this.forceReleased = forceReleased;
    this.#doubted = undefined;
    const known = this.#forced.size + this.#unlisted;
    for (const release of forceReleased) this.#forced.set(release.fencingToken, release);
    this.#unlisted = Math.max(this.#unlisted, forceReleaseCount - this.#forced.size);
    if (this.#forced.size + this.#unlisted > known) for (const lock of this.#locks) lock.check();
  }

  readonly #tick = (): void => {
    if (this.signal.aborted) return;
    const remaining = this.remaining();
    if (remaining <= 0) this.#doubted ??= monotonic();
    if (this.#deadline.monotonic <= monotonic() || monotonic() - (this.#doubted ?? Infinity) >= DOUBT_MAX) {
      this.#lose('it was not kept alive in time');
      return;
    }
    // Send a keep-alive when two thirds of the ttl remain, which leaves time for retries.
    if (remaining < (this.#ttl * 2) / 3 && !this.#keeping) void this.#keep();
    this.#stopTicking = later(remaining > 0 ? Math.min(remaining, TICK) : TICK, this.#tick);
  };

  /** Sends a keep-alive. Never rejects. */
  async #keep(): Promise<void> {
    this.#keeping = true;
    try {
      const reply = await this.#core.transport.call({
        method: 'POST',
        path: '/v1/sessions/keepalive',
        body: { session: this.id },
        // A node that hangs must leave time for the others.
        hedge: Math.min(this.#ttl / 10, 1_000),
        signal: this.signal,
      });
      if (reply.error) throw reply.error;
      if (!hasNumbers(reply, 'expiresIn')) throw notUnderstood();
      if ((reply.body as SessionResponse).preferOtherNode) this.#core.transport.moveOn();
      this.#renew(reply);
      this.#keeping = false;
    } catch (error) {
      if (EvermindError.is(error) && error.code === 'session_not_found') this.#lose(error.message);
      later(AGAIN, () => {
        this.#keeping = false;
      });
    }
  }

  #lose(why: string): void {
    if (!this.signal.aborted) this.#core.report({ type: 'lost', error: this.#finish(why) });
  }

  #finish(why: string): LockLostError {
    const error = new LockLostError(`the session has ended: ${why}`, { code: 'lock_lost' });
    this.#stopTicking?.();
    this.#core.sessions.delete(this.id);
    this.#end.abort(error);
    for (const lock of this.#locks) lock.check();
    return error;
  }
}

function forced(message: string): LockLostError {
  return new LockLostError(message, { code: 'force_released' });
}
