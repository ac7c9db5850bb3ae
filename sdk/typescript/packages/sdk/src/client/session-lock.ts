import { type Moment, deadline, left } from '../clock.js';
import type { AcquireResponse, Reliance } from '../contract.js';
import type { EvermindError } from '../errors.js';
import { Grant, type Terms, releaseQuietly } from '../grant.js';
import type { Reply } from '../http/exchange.js';
import { TICK } from '../lock.js';
import { later } from '../timers.js';
import { abandon, isUnsure } from './acquire.js';
import type { Core } from './core.js';

/** The state of a grant in a session. */
export interface SessionGrant extends Reliance {
  /** The session's signal. */
  readonly session: AbortSignal;
  /** The session's held locks, which it checks when it ends or learns of a forced release. */
  readonly locks: Set<{ check(): void }>;
  /** The deadline that `maxHold` sets, if any. */
  readonly end: Moment | undefined;
  /** Returns the reason why the grant has or may have ended, or undefined while it lasts. */
  readonly ended: () => unknown;
}

/**
 * Returns the earliest moment at which `maxHold` can end the grant in `reply`, or undefined without
 * `maxHold`. `notBefore` is a moment that is known to precede the grant.
 */
export function maxHoldEnd({ sent, body }: Reply, notBefore: Moment | undefined): Moment | undefined {
  const { config, waited, expiresIn } = body as AcquireResponse;
  if (config.maxHold === undefined) return undefined;
  if (waited > 0) return deadline(sent, waited, config.maxHold);
  // An earlier request may have got the grant. `expiresIn` never reaches beyond `maxHold`.
  const confirmed = deadline(sent, 0, expiresIn);
  const counted = notBefore && deadline(notBefore, 0, config.maxHold);
  return counted && counted.monotonic > confirmed.monotonic ? counted : confirmed;
}

/**
 * A lock that lasts until it is released or its session ends. Created by {@link Session.lock}.
 *
 * Its `signal` is aborted with a {@link LockLostError} when the session ends, when `maxHold` is
 * reached, or when a keep-alive reports a forced release, up to a third of the session's `ttl` after
 * that release. Aborting the caller's own signal also aborts it, but does not release the lock.
 */
export class SessionLock extends Grant {
  readonly #core: Core;
  readonly #ours: boolean;
  readonly #grant: SessionGrant;
  #stopTicking: (() => void) | undefined;

  /** @internal */
  constructor(core: Core, reply: Reply, terms: Terms, grant: SessionGrant) {
    super(reply, terms, grant.session);
    this.#core = core;
    this.#ours = terms.ours;
    this.#grant = grant;
    grant.locks.add(this);
  }

  /** Returns the time in ms for which the lock is guaranteed to be held; 0 once it is lost or released. */
  readonly remaining = (): number => (this.hasEnded() ? 0 : this.#grant.remaining());

  /** @internal */
  begin(): undefined {
    this.check();
    if (this.remaining() <= 0) throw this.lose(undefined);
  }

  /**
   * Signals the loss if the grant has ended. Repeats itself until `maxHold` is reached.
   *
   * @internal
   */
  check(): void {
    const { end, ended } = this.#grant;
    const cause = ended();
    this.#stopTicking?.();
    if (cause) this.lose(cause);
    else if (end) {
      this.#stopTicking = later(Math.min(left(end), TICK), () => {
        this.check();
      });
    }
  }

  /** @internal */
  protected stop(): void {
    this.#stopTicking?.();
    this.#grant.locks.delete(this);
  }

  /** @internal */
  protected async sendRelease(doubted: boolean, after?: number): Promise<EvermindError | undefined> {
    const { key, uuid } = this;
    const error = await releaseQuietly(this.#core.transport, key, uuid, doubted, after);
    if (this.#ours && isUnsure(error)) void abandon(this.#core, key, uuid, this.#grant.session, after);
    return error;
  }
}
