import { type Moment, deadline, left, monotonic } from './clock.js';
import type { AcquireResponse, ExtendResponse } from './contract.js';
import type { EvermindError } from './errors.js';
import { Grant, type Terms, isOver, releaseQuietly } from './grant.js';
import { type Reply, hasNumbers, notUnderstood } from './http/exchange.js';
import type { Transport } from './http/transport.js';
import { later } from './timers.js';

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

/** A lock whose lease is extended until it is released. Created by {@link Evermind.lock}. */
export class Lock extends Grant {
  readonly #transport: Transport;
  /** The lease in ms. */
  readonly #lease: number;
  /** Cancels the extensions in progress. Created by the first, because an abort is expensive. */
  #over: AbortController | undefined;
  #deadline!: Moment;
  /** The remaining lease in the newest response, in ms, and the arrival of that response (monotonic). */
  #left!: number;
  #received!: number;
  #extending: Promise<void> | undefined;
  #extendAgainAt = -Infinity;
  #trouble: unknown;
  /** The monotonic time at which the wall clock was first seen to be past the deadline. */
  #doubted: number | undefined;
  #stopTicking: (() => void) | undefined;

  /** @internal */
  constructor(transport: Transport, reply: Reply, terms: Terms) {
    super(reply, terms);
    const { config, waited, expiresIn } = reply.body as AcquireResponse;
    this.#transport = transport;
    this.#lease = config.lease ?? expiresIn;
    this.#renew(reply, waited, expiresIn);
  }

  /**
   * Returns the time in ms for which the lock is guaranteed to be held; 0 or less once it is lost or
   * released. Safe to destructure.
   */
  readonly remaining = (): number => {
    const ms = left(this.#deadline);
    // If the grant has ended, the deadline does not matter.
    return this.hasEnded() ? Math.min(0, ms) : ms;
  };

  /**
   * Starts extending the lease. If a third has already passed, waits for the first extension.
   *
   * @internal
   */
  async begin(): Promise<void> {
    this.#tick();
    if (this.#extending) await this.#extending;
    if (this.remaining() <= 0) throw this.lose(this.#trouble);
  }

  /** @internal */
  check(): void {
    if (this.#isPast()) this.lose(this.#trouble);
  }

  /** @internal */
  protected stop(): void {
    this.#stopTicking?.();
    this.#over?.abort();
  }

  /** @internal */
  protected sendRelease(doubted: boolean, after?: number): Promise<EvermindError | undefined> {
    return releaseQuietly(this.#transport, this.key, this.uuid, doubted, after);
  }

  #renew({ sent, received }: Reply, waited: number, expiresIn: number): void {
    this.#deadline = deadline(sent, waited, expiresIn);
    this.#left = expiresIn;
    this.#received = received.monotonic;
  }

  readonly #tick = (): void => {
    this.check();
    if (this.hasEnded()) return;
    const remaining = this.remaining();
    if (remaining > 0) this.#doubted = undefined;
    else if (this.#doubted === undefined) {
      this.#doubted = monotonic();
      // An extension by 1 ms confirms that the lock is held.
      void this.#sendExtend(1, DOUBT_HEDGE);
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
      if (this.hasEnded()) return;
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
}
