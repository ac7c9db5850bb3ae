/// <reference lib="esnext.disposable" preserve="true" />
import { type Moment, deadline, left } from '../clock.js';
import type { AcquireResponse, ReleaseTerms, Reliance } from '../contract.js';
import { LockLostError } from '../errors.js';
import type { Reply } from '../http/exchange.js';
import { type HeldLock, TICK, type Terms, isOver, releaseQuietly } from '../lock.js';
import { follow, later } from '../timers.js';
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

/** A lock that lasts until it is released or its session ends. Created by {@link Session.lock}. */
// eslint-disable-next-line @typescript-eslint/no-unsafe-declaration-merging -- the rest is below the class
export class SessionLock implements HeldLock {
  readonly key: string;
  readonly keys: readonly string[];
  readonly uuid: string;
  readonly fencingToken: number;
  readonly fenceFrom: number;
  readonly #core: Core;
  readonly #terms: Terms;
  readonly #grant: SessionGrant;
  readonly #routine = new AbortController();
  readonly #unfollow: () => void;
  #lost: LockLostError | undefined;
  #released: Promise<boolean> | undefined;
  #stopTicking: (() => void) | undefined;

  /** @internal */
  constructor(core: Core, reply: Reply, terms: Terms, grant: SessionGrant) {
    const { config, fencingToken, fenceFrom } = reply.body as AcquireResponse;
    this.key = config.key;
    this.keys = config.keys ?? [this.key];
    this.uuid = config.uuid;
    this.fencingToken = fencingToken;
    this.fenceFrom = fenceFrom ?? (config.limit ? 0 : fencingToken);
    this.#core = core;
    this.#terms = terms;
    this.#grant = grant;
    this.#unfollow = follow(this.#routine, terms.signal);
    grant.locks.add(this);
  }

  /**
   * Aborted with a {@link LockLostError} when the session ends, when `maxHold` is reached, or when a
   * keep-alive reports a forced release, up to a third of the session's `ttl` after that release.
   * Aborting the caller's own signal also aborts this signal, but does not release the lock.
   */
  get signal(): AbortSignal {
    return this.#routine.signal;
  }

  /** Returns the time in ms for which the lock is guaranteed to be held; 0 once it is lost or released. */
  readonly remaining = (): number => (this.#lost || this.#released ? 0 : this.#grant.remaining());

  /**
   * Releases the lock. A second call has no effect. Resolves to true if a node confirmed the release
   * within 2 s. Otherwise the client repeats the release for as long as the session lasts, unless
   * the lock was adopted.
   *
   * @throws {@link LockLostError} if the lock was already lost.
   */
  release(options?: ReleaseTerms): Promise<boolean> {
    return (this.#released ??= this.#release(options?.after));
  }

  /** @internal */
  begin(): void {
    this.check();
    if (this.#lost ?? this.remaining() <= 0) throw this.lose(undefined);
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
  lose(cause: unknown): LockLostError {
    if (!this.#lost) {
      const why = cause instanceof Error ? cause.message : 'its session was not kept alive in time';
      const message = `the lock ${JSON.stringify(this.key)} was lost: ${why}`;
      this.#lost = new LockLostError(message, { code: 'lock_lost', cause, key: this.key });
      this.#finish();
      this.#routine.abort(this.#lost);
      // A session reports its own end.
      if (!this.#grant.session.aborted) this.#terms.onLost?.(this.#lost, this);
    }
    return this.#lost;
  }

  async #release(after: number | undefined): Promise<boolean> {
    const { key, uuid } = this;
    const { session } = this.#grant;
    const { ours } = this.#terms;
    this.check();
    const doubted = this.remaining() <= 0;
    this.#finish();
    // The caller may have reacquired the lock under its own uuid. Do not release that grant.
    if (this.#lost && (session.aborted || !ours)) throw this.#lost;
    const error = await releaseQuietly(this.#core.transport, key, uuid, doubted, after);
    if (ours && isUnsure(error)) void abandon(this.#core, key, uuid, session, after);
    // A confirmed release shows that the lock was held until then.
    if (isOver(error) || (doubted && error)) this.lose(error);
    if (this.#lost) throw this.#lost;
    return error === undefined;
  }

  #finish(): void {
    this.#stopTicking?.();
    this.#unfollow();
    this.#grant.locks.delete(this);
    this.#terms.over(this);
  }
}

// eslint-disable-next-line @typescript-eslint/no-unsafe-declaration-merging -- defined right below
export interface SessionLock extends AsyncDisposable {
  /** Releases the lock at the end of `await using`. Missing if the runtime does not support it. */
  [Symbol.asyncDispose]: () => Promise<void>;
}

// Without the symbol, a method in the class would have the name "undefined".
if ((Symbol as { asyncDispose?: symbol }).asyncDispose) {
  Object.defineProperty(SessionLock.prototype, Symbol.asyncDispose, {
    async value(this: SessionLock) {
      await this.release();
    },
  });
}
