import {
  LEASE_MAX,
  LONG_LEASE_MAX,
  type Moment,
  after,
  deadline,
  earlier,
  left,
  moment,
  monotonic,
} from './clock.js';
import type { AcquireResponse, ExtendResponse } from './contract.js';
import { Grant, type GrantOwner, type Terms, isOver } from './grant.js';
import { type Reply, hasNumbers, notUnderstood } from './http/sender.js';
import { later } from './timers.js';

/** An extension stays this many ms below the server's limit on the remaining lease. */
const FILL_MARGIN = 60_000;
/** The interval in ms between two confirmations of a lease above 24 h. */
const CONFIRM_INTERVAL = 60_000;
/** Delay after an extension that failed for a reason other than the network, in ms. */
const EXTEND_AGAIN = 500;
/** The minimum interval between two extensions, in ms. */
const EXTEND_INTERVAL_MIN = 200;
/** Renewals are due at multiples of this many ms, or of 1 % of the lease, so that they share batches. */
const GRID_MAX = 50;
/**
 * Time in ms for the cluster to confirm that a lock is held, if its deadline has passed on the wall
 * clock but not on the monotonic clock (after a clock change or a system suspend).
 */
export const DOUBT_MAX = 1_000;

/** A lock whose lease is extended until it is released. */
export class LeasedGrant extends Grant {
  readonly #owner: GrantOwner;
  /** Cancels the extensions in progress. Created by the first, because an abort is expensive. */
  #over: AbortController | undefined;
  #deadline!: Moment;
  /** The earliest end of the lease. Unlike the deadline, it may be more than 24 h away. */
  #end!: Moment;
  /** The shortest lease in ms that a plain extend may set at any time. */
  #shortened = Infinity;
  /** The estimated end of the lease (monotonic). It determines the next extension, never the deadline. */
  #expiry = Infinity;
  #extending: Promise<void> | undefined;
  #extendAgainAt = -Infinity;
  #trouble: unknown;
  /** The monotonic time at which the wall clock was first seen to be past the deadline. */
  #doubted: number | undefined;
  #stopTicking: (() => void) | undefined;

  /** @internal */
  constructor(owner: GrantOwner, reply: Reply, terms: Terms) {
    super(owner, reply, terms);
    const { waited, expiresIn } = reply.body as AcquireResponse;
    this.#owner = owner;
    if (expiresIn > LEASE_MAX) this.#extendAgainAt = reply.received.monotonic + CONFIRM_INTERVAL;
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
   * Starts extending the lease. If a third has already passed, waits for the first extension, but
   * not beyond the monotonic time `limit`.
   *
   * @internal
   */
  async begin(limit: number): Promise<void> {
    this.#owner.clockWatch.add(this.#tick);
    this.#tick();
    if (this.#extending) {
      await new Promise<void>((resolve) => {
        const stopTimer = later(limit - monotonic(), resolve);
        void this.#extending?.then(stopTimer).then(resolve);
      });
    }
    if (this.remaining() <= 0) throw this.lose(this.#trouble);
  }

  /** @internal */
  check(): void {
    if (this.#isPast()) this.lose(this.#trouble);
  }

  /** @internal Relies on at most `lease` ms from now on, because a plain extend is about to set that. */
  shorten(lease: number): void {
    this.#shortened = Math.min(this.#shortened, lease);
    this.lease = Math.min(this.lease, lease);
    this.#end = earlier(this.#end, after(moment(), lease));
    this.#deadline = earlier(this.#deadline, this.#end);
    this.#expiry = Math.min(this.#expiry, monotonic() + lease);
    this.#extendAgainAt = -Infinity;
    this.#tick();
  }

  /** @internal */
  protected stop(): void {
    this.#stopTicking?.();
    this.#owner.clockWatch.delete(this.#tick);
    this.#over?.abort();
  }

  /** @internal */
  protected expiresBy(): number {
    // An extension without a response may have filled the lease.
    return Math.max(this.#expiry, monotonic() + this.lease);
  }

  #renew({ sent, received }: Reply, waited: number, expiresIn: number): void {
    this.#deadline = deadline(sent, waited, expiresIn);
    // A response only bounds the end. Counting from its arrival would shorten the next lease by its delay.
    const expected = Math.max(this.#expiry, sent.monotonic + expiresIn);
    this.#expiry = Math.min(expected, received.monotonic + expiresIn);
    this.#end = after(sent, waited + Math.min(expiresIn, this.#shortened));
    this.#deadline = earlier(this.#deadline, this.#end);
  }

  /** Acts on the current time, and sets the timer for the next renewal or the deadline. */
  readonly #tick = (): void => {
    this.#stopTicking?.();
    this.check();
    if (this.hasEnded()) return;
    const remaining = this.remaining();
    if (remaining > 0) this.#doubted = undefined;
    else if (this.#doubted === undefined) {
      this.#doubted = monotonic();
      // An extension by 1 ms confirms that the lock is held.
      void this.#sendExtend(1).then(this.#tick);
    } else if (monotonic() - this.#doubted >= DOUBT_MAX) {
      this.lose(this.#trouble);
      return;
    }
    // Extend when two thirds of the lease remain, which leaves time for two more attempts.
    const now = monotonic();
    const reserve = this.#isLong() ? Infinity : (this.lease * 2) / 3;
    const dueAt = Math.max(now + remaining - reserve, this.#extendAgainAt);
    if (dueAt <= now) this.#extending ??= this.#extend();
    const grid = Math.min(GRID_MAX, this.lease / 100);
    const renewAt = this.#extending ? Infinity : Math.ceil(dueAt / grid) * grid;
    const lostAt = this.#doubted === undefined ? now + remaining : this.#doubted + DOUBT_MAX;
    this.#stopTicking = later(
      Math.max(1, Math.min(renewAt, lostAt, this.#deadline.monotonic) - now),
      this.#tick,
    );
  };

  /** Returns true if the monotonic clock, which cannot be set, has passed the deadline. */
  #isPast(): boolean {
    return this.#deadline.monotonic <= monotonic();
  }

  /** Returns true for a lease that is confirmed at fixed intervals, whatever its remaining time is. */
  #isLong(): boolean {
    return this.lease > LEASE_MAX;
  }

  async #extend(): Promise<void> {
    // Extend by the time used since the last extension, so that at most one lease remains.
    const unused = Math.max(0, this.#expiry - monotonic());
    const fillMax = (this.#isLong() ? LONG_LEASE_MAX : LEASE_MAX) - FILL_MARGIN;
    const extendBy = Math.max(1, Math.floor(Math.min(this.lease, fillMax) - unused));
    // A lease that the cluster does not fill is due again at once.
    const interval = this.#isLong() ? CONFIRM_INTERVAL : Math.min(EXTEND_INTERVAL_MIN, this.lease / 3);
    this.#extendAgainAt = monotonic() + interval;
    await this.#sendExtend(extendBy);
    this.#extending = undefined;
    this.#tick();
  }

  /** Extends the lease. Never rejects. */
  async #sendExtend(extendBy: number): Promise<void> {
    const { prefix, transport } = this.#owner;
    const { signal } = (this.#over ??= new AbortController());
    const start = moment();
    try {
      const reply = await transport.call({
        method: 'POST',
        path: '/lock/extend',
        body: { key: prefix + this.key, uuid: this.uuid, extendBy },
        timeout: Infinity,
        deadline: monotonic() + this.remaining(),
        signal,
        onTrouble: (error) => {
          this.#trouble = error;
        },
      });
      const left = (reply.body as { maxHoldLeft?: number } | undefined)?.maxHoldLeft;
      if (left && left < extendBy) {
        await this.#sendExtend(left);
        return;
      }
      if (left === 0 && this.#isLong()) {
        // Only a holder gets this refusal, so it confirms a lock that has reached its `maxHold`.
        this.#deadline = earlier(this.#end, after(start, LEASE_MAX));
        this.#trouble = reply.error;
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
      this.#expiry += extendBy;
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
