/// <reference lib="esnext.disposable" preserve="true" />
import { type Moment, deadline, left, monotonic } from './clock.js';
import type { AcquireResponse, ExtendResponse, ReleaseTerms, Reliance } from './contract.js';
import { EvermindError, LockLostError, LockNotFoundError, NotOwnerError } from './errors.js';
import { type Reply, hasNumbers, notUnderstood, unanswered } from './http/exchange.js';
import type { Affinity } from './http/operations.js';
import { follow, later } from './timers.js';
import type { Transport } from './http/transport.js';

/**
 * Bounds of the hedge delay of an extension, in ms. After 10% of the lease without a response, the
 * request is also sent to another node.
 */
const EXTEND_HEDGE_MIN = 250;
const EXTEND_HEDGE_MAX = 1_000;
/** The maximum remaining lease to extend to, in ms: 1 min below the server's limit of 24 h. */
const FILL_MAX = 86_340_000;
/** Delay after an extension that failed for a reason other than the network, in ms. */
const EXTEND_AGAIN = 500;
/** The maximum timer delay in ms. Timers pause during system suspend, but leases keep running. */
export const TICK = 200;
/**
 * Time in ms for the cluster to confirm that a lock is held, if its deadline has passed on the wall
 * clock but not on the monotonic clock (after a clock change or a system suspend).
 */
export const DOUBT_MAX = 1_000;
/** Hedge delay of the request that confirms a lock, in ms: short enough to try three nodes. */
const DOUBT_HEDGE = 250;
/** The longest `after` of a release that the server allows, in ms. */
const AFTER_MAX = 86_400_000;
/** Timeout of a release, in ms. */
const RELEASE_MAX = 2_000;
/** Hedge delay of a release, in ms: short enough to reach three nodes. */
const RELEASE_HEDGE = 400;

/** A held lock, as passed to the routine of {@link Evermind.withLock}. */
export interface HeldLock extends Reliance {
  /** The lock's key, with the client's prefix. With several keys, the first in byte order. */
  readonly key: string;
  /** The keys of all locks in this grant, including the client's prefix. */
  readonly keys: readonly string[];
  /** Identifies the holder. Keep it secret: it authorizes extending and releasing the lock. */
  readonly uuid: string;
  /**
   * The fencing token, higher than the token of every earlier grant in the cluster. Send it to the
   * protected resource, which should reject tokens below the highest `fenceFrom` it has seen. This
   * stops a paused process whose lease has expired.
   */
  readonly fencingToken: number;
  /**
   * The lowest fencing token that the protected resource should still accept. For an exclusive lock
   * it equals `fencingToken`; for a shared lock it is the token of the first shared holder. It is 0
   * for a semaphore, whose tokens do not order its holders.
   */
  readonly fenceFrom: number;
  /**
   * Aborted with a {@link LockLostError} when the lock may be lost, in any of these cases:
   *
   * - The monotonic clock has passed the deadline. This check needs no network.
   * - The wall clock has passed the deadline, and the cluster does not confirm the lock within 1 s.
   * - The cluster reports that the grant has ended.
   *
   * Aborting the caller's own signal also aborts this signal, but does not release the lock. The
   * abort can be up to 200 ms late, or later if the process is paused. {@link Reliance.remaining}
   * reads the clocks directly.
   */
  readonly signal: AbortSignal;
}

/** The settings that a {@link Lock} gets from the client that acquired it. */
export interface Terms {
  /** True if the uuid was generated for this lock, so that no other grant has it. */
  readonly ours: boolean;
  readonly signal: AbortSignal | null | undefined;
  /** Called when the lock was released or lost. */
  readonly over: (lock: HeldLock) => void;
  /** Called once if the lock is lost. Must not throw. */
  readonly onLost?: ((error: LockLostError, lock: HeldLock) => void) | undefined;
}

/** A lock whose lease is extended until it is released. Created by {@link Evermind.lock}. */
// eslint-disable-next-line @typescript-eslint/no-unsafe-declaration-merging -- the rest is below the class
export class Lock implements HeldLock {
  readonly key: string;
  readonly keys: readonly string[];
  readonly uuid: string;
  readonly fencingToken: number;
  readonly fenceFrom: number;
  readonly #transport: Transport;
  readonly #terms: Terms;
  /** The lease in ms. */
  readonly #lease: number;
  readonly #routine = new AbortController();
  /** Cancels the extensions in progress. Created by the first, because an abort is expensive. */
  #over: AbortController | undefined;
  readonly #unfollow: () => void;
  #deadline!: Moment;
  /** The remaining lease in the newest response, in ms, and the arrival of that response (monotonic). */
  #left!: number;
  #received!: number;
  #extending: Promise<void> | undefined;
  #extendAgainAt = -Infinity;
  #trouble: unknown;
  /** The monotonic time at which the wall clock was first seen to be past the deadline. */
  #doubted: number | undefined;
  #lost: LockLostError | undefined;
  #released: Promise<boolean> | undefined;
  #stopTicking: () => void = () => undefined;

  /** @internal */
  constructor(transport: Transport, reply: Reply, terms: Terms) {
    const grant = reply.body as AcquireResponse;
    this.key = grant.config.key;
    this.keys = grant.config.keys ?? [this.key];
    this.uuid = grant.config.uuid;
    this.fencingToken = grant.fencingToken;
    this.fenceFrom = grant.fenceFrom ?? (grant.config.limit ? 0 : grant.fencingToken);
    this.#transport = transport;
    this.#terms = terms;
    this.#lease = grant.config.lease ?? grant.expiresIn;
    this.#unfollow = follow(this.#routine, terms.signal);
    this.#renew(reply, grant.waited, grant.expiresIn);
  }

  get signal(): AbortSignal {
    return this.#routine.signal;
  }

  /**
   * Returns the time in ms for which the lock is guaranteed to be held; 0 or less once it is lost or
   * released. Safe to destructure.
   */
  readonly remaining = (): number => {
    const ms = left(this.#deadline);
    // If the grant has ended, the deadline does not matter.
    return this.#lost || this.#released ? Math.min(0, ms) : ms;
  };

  /**
   * Starts extending the lease. If a third has already passed, waits for the first extension.
   *
   * @internal
   */
  async begin(): Promise<void> {
    this.#tick();
    await this.#extending;
    if (this.#lost ?? this.remaining() <= 0) throw this.lose(this.#trouble);
  }

  /**
   * Releases the lock. A second call has no effect. Resolves to true if a node confirmed the
   * release within 2 s; otherwise the lock expires with its lease. With `after`, the lock stays
   * closed to all clients for that many ms, but not beyond its lease.
   *
   * @throws {@link LockLostError} if the lock was already lost.
   */
  release(terms?: ReleaseTerms): Promise<boolean> {
    return (this.#released ??= this.#release(terms?.after));
  }

  async #release(after: number | undefined): Promise<boolean> {
    // After a pause of the process this may run before the timer.
    if (this.#isPast()) this.lose(this.#trouble);
    const doubted = this.remaining() <= 0;
    this.#stopTicking();
    this.#over?.abort();
    this.#unfollow();
    this.#terms.over(this);
    // The caller may have reacquired the lock under its own uuid. Do not release that grant.
    if (this.#lost && !this.#terms.ours) throw this.#lost;
    const error = await releaseQuietly(this.#transport, this.key, this.uuid, doubted, after);
    // A confirmed release shows that the lock was held until then.
    if (isOver(error) || (doubted && error)) this.lose(error);
    if (this.#lost) throw this.#lost;
    return error === undefined;
  }

  #renew({ sent, received }: Reply, waited: number, expiresIn: number): void {
    this.#deadline = deadline(sent, waited, expiresIn);
    this.#left = expiresIn;
    this.#received = received.monotonic;
  }

  readonly #tick = (): void => {
    if (this.#lost) return;
    if (this.#isPast()) {
      this.lose(this.#trouble);
      return;
    }
    const remaining = this.remaining();
    if (remaining > 0) this.#doubted = undefined;
    else if (this.#doubted === undefined) {
      this.#doubted = monotonic();
      void this.#confirm();
    } else if (monotonic() - this.#doubted >= DOUBT_MAX) {
      this.lose(this.#trouble);
      return;
    }
    // Extend when two thirds of the lease remain, which leaves time for two more attempts.
    const until = Math.max(remaining - (this.#lease * 2) / 3, this.#extendAgainAt - monotonic());
    if (until <= 0) this.#extending ??= this.#extend();
    const pause = Math.min(TICK, remaining > 0 ? remaining : TICK, until > 0 ? until : TICK);
    this.#stopTicking = later(Math.max(1, pause), this.#tick);
  };

  /** Returns true if the monotonic clock, which cannot be set, has passed the deadline. */
  #isPast(): boolean {
    return this.#deadline.monotonic <= monotonic();
  }

  /** Checks with the cluster that the lock is held, by extending it by 1 ms. */
  async #confirm(): Promise<void> {
    await this.#sendExtend(1, DOUBT_HEDGE);
  }

  async #extend(): Promise<void> {
    // Extend by the time used since the last extension, so that at most one lease remains. Counting
    // from the arrival of the response underestimates that time, which is safe.
    const unused = Math.max(0, this.#left - (monotonic() - this.#received));
    const extendBy = Math.max(1, Math.floor(Math.min(this.#lease, FILL_MAX) - unused));
    // A node that hangs must leave time for the other two.
    await this.#sendExtend(
      extendBy,
      Math.max(EXTEND_HEDGE_MIN, Math.min(this.#lease / 10, EXTEND_HEDGE_MAX)),
    );
    this.#extending = undefined;
  }

  /** Extends the lease. Never rejects. */
  async #sendExtend(extendBy: number, hedge: number): Promise<void> {
    const { key, uuid } = this;
    const { signal } = (this.#over ??= new AbortController());
    try {
      const reply = await this.#transport.call({
        method: 'POST',
        path: '/lock/extend',
        body: { key, uuid, extendBy },
        hedge,
        signal,
        onTrouble: (error) => {
          this.#trouble = error;
        },
      });
      const left = (reply.body as { maxHoldLeft?: number } | undefined)?.maxHoldLeft;
      if (left && left < extendBy) {
        await this.#sendExtend(left, hedge);
        return;
      }
      if (reply.error) throw reply.error;
      if (!hasNumbers(reply, 'expiresIn', 'fencingToken')) throw notUnderstood();
      const { expiresIn, fencingToken } = reply.body as ExtendResponse;
      if (this.#lost) return;
      // Another grant under the same uuid.
      if (fencingToken !== this.fencingToken) {
        this.lose(undefined);
        return;
      }
      this.#renew(reply, 0, expiresIn);
      this.#trouble = undefined;
    } catch (error) {
      if (signal.aborted) return;
      this.#trouble = error;
      this.#extendAgainAt = monotonic() + EXTEND_AGAIN;
      if (isOver(error)) this.lose(error);
    }
  }

  /**
   * Reports the lock as lost, and stops extending it. Only the first cause counts.
   *
   * @internal
   */
  lose(cause: unknown): LockLostError {
    if (!this.#lost) {
      const why = cause instanceof Error ? cause.message : 'it was not extended in time';
      const message = `the lock ${JSON.stringify(this.key)} was lost: ${why}`;
      this.#lost = new LockLostError(message, { code: 'lock_lost', cause, key: this.key });
      this.#stopTicking();
      this.#over?.abort();
      this.#terms.over(this);
      this.#routine.abort(this.#lost);
      this.#terms.onLost?.(this.#lost, this);
    }
    return this.#lost;
  }
}

// eslint-disable-next-line @typescript-eslint/no-unsafe-declaration-merging -- defined right below
export interface Lock extends AsyncDisposable {
  /** Calls {@link Lock.release} at the end of `await using`. Missing if the runtime does not support it. */
  [Symbol.asyncDispose]: () => Promise<void>;
}

// Without the symbol, a method in the class would have the name "undefined".
if ((Symbol as { asyncDispose?: symbol }).asyncDispose) {
  Object.defineProperty(Lock.prototype, Symbol.asyncDispose, {
    async value(this: Lock) {
      await this.release();
    },
  });
}

/**
 * Releases a lock or cancels a wait, within 2 s. Never rejects: resolves to the error, if any.
 * `doubted` is true if the lease may already have expired.
 */
export async function releaseQuietly(
  transport: Transport,
  key: string,
  uuid: string,
  doubted = false,
  after?: number,
  affinity?: Affinity,
): Promise<EvermindError | undefined> {
  try {
    const reply = await transport.call({
      method: 'POST',
      path: '/lock/release',
      // A value that the server rejects would leave the lock held.
      body: { key, uuid, after: after && after > 0 ? Math.min(Math.ceil(after), AFTER_MAX) : undefined },
      hedge: RELEASE_HEDGE,
      timeout: RELEASE_MAX,
      affinity,
    });
    // `softened` means that an earlier attempt probably released the lock. It does not prove that
    // the lock was held until then.
    return reply.softened && !doubted ? undefined : reply.error;
  } catch (error) {
    return EvermindError.is(error) ? error : unanswered();
  }
}

/** Returns true if the cluster reports that the grant has ended. */
export function isOver(error: unknown): boolean {
  return NotOwnerError.is(error) || LockNotFoundError.is(error) || LockLostError.is(error);
}
