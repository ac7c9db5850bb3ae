/// <reference lib="esnext.disposable" preserve="true" />
import type { AcquireResponse, ReleaseTerms, Reliance } from './contract.js';
import { EvermindError, LockLostError, LockNotFoundError, NotOwnerError } from './errors.js';
import { type Reply, unanswered } from './http/exchange.js';
import type { Affinity } from './http/operations.js';
import type { Transport } from './http/transport.js';
import { onAbort } from './timers.js';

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

/** The settings that a {@link Grant} gets from the client that acquired it. */
export interface Terms {
  /** True if the uuid was generated for this lock, so that no other grant has it. */
  readonly ours: boolean;
  readonly signal: AbortSignal | null | undefined;
  /** Called when the lock was released or lost. */
  readonly over: (lock: HeldLock) => void;
  /** Called once if the lock is lost. Must not throw. */
  readonly onLost?: ((error: LockLostError, lock: HeldLock) => void) | undefined;
}

/** A held lock that the client keeps alive, by its lease or by a session. */
// eslint-disable-next-line @typescript-eslint/no-unsafe-declaration-merging -- the rest is below the class
export abstract class Grant implements HeldLock {
  readonly key: string;
  readonly keys: readonly string[];
  readonly uuid: string;
  readonly fencingToken: number;
  readonly fenceFrom: number;
  abstract readonly remaining: () => number;
  readonly #terms: Terms;
  readonly #session: AbortSignal | undefined;
  readonly #routine = new AbortController();
  readonly #unfollow: (() => void) | null | undefined;
  #lost: LockLostError | undefined;
  #released: Promise<boolean> | undefined;

  /** @internal */
  constructor(reply: Reply, terms: Terms, session?: AbortSignal) {
    const { config, fencingToken, fenceFrom } = reply.body as AcquireResponse;
    this.key = config.key;
    this.keys = config.keys ?? [this.key];
    this.uuid = config.uuid;
    this.fencingToken = fencingToken;
    this.fenceFrom = fenceFrom ?? (config.limit ? 0 : fencingToken);
    this.#terms = terms;
    this.#session = session;
    const { signal } = terms;
    this.#unfollow =
      signal &&
      onAbort(signal, () => {
        this.#routine.abort(signal.reason);
      });
  }

  get signal(): AbortSignal {
    return this.#routine.signal;
  }

  /**
   * Releases the lock. A second call has no effect. Resolves to true if a node confirmed the release
   * within 2 s. Otherwise a lock with a lease expires, and the release of a session's lock is
   * repeated while the session lasts, unless the lock was adopted. With `after`, the lock stays
   * closed to all clients for that many ms, but not beyond its lease or session.
   *
   * @throws {@link LockLostError} if the lock was already lost.
   */
  release(terms?: ReleaseTerms): Promise<boolean> {
    return (this.#released ??= this.#release(terms?.after));
  }

  /**
   * Reports the lock as lost, and stops keeping it alive. Only the first cause counts.
   *
   * @internal
   */
  lose(cause: unknown): LockLostError {
    if (!this.#lost) {
      const { key } = this;
      const late = this.#session ? 'its session was not kept alive in time' : 'it was not extended in time';
      const message = `the lock ${JSON.stringify(key)} was lost: ${cause instanceof Error ? cause.message : late}`;
      this.#lost = new LockLostError(message, { code: 'lock_lost', cause, key });
      this.#finish();
      this.#routine.abort(this.#lost);
      // A session reports its own end.
      if (!this.#session?.aborted) this.#terms.onLost?.(this.#lost, this);
    }
    return this.#lost;
  }

  /** @internal Starts watching the lock. Throws if it is already lost. */
  abstract begin(): Promise<void> | undefined;

  /** @internal Signals the loss if the grant has ended. */
  abstract check(): void;

  /** @internal Stops all timers and requests. */
  protected abstract stop(): void;

  /** @internal Sends the release, like {@link releaseQuietly}. */
  protected abstract sendRelease(doubted: boolean, after?: number): Promise<EvermindError | undefined>;

  /** @internal Returns true once the lock is lost, or its release has begun. */
  protected hasEnded(): boolean {
    return (this.#lost ?? this.#released) !== undefined;
  }

  async #release(after: number | undefined): Promise<boolean> {
    // After a pause of the process this may run before the timer.
    this.check();
    const doubted = this.remaining() <= 0;
    this.#finish();
    // The caller may have reacquired the lock under its own uuid. Do not release that grant.
    if (this.#lost && (!this.#terms.ours || this.#session?.aborted)) throw this.#lost;
    const error = await this.sendRelease(doubted, after);
    // A confirmed release shows that the lock was held until then.
    if (error && (doubted || isOver(error))) this.lose(error);
    if (this.#lost) throw this.#lost;
    return error === undefined;
  }

  #finish(): void {
    this.stop();
    this.#unfollow?.();
    this.#terms.over(this);
  }
}

// eslint-disable-next-line @typescript-eslint/no-unsafe-declaration-merging -- defined right below
export interface Grant extends AsyncDisposable {
  /** Calls {@link Grant.release} at the end of `await using`. Missing if the runtime does not support it. */
  [Symbol.asyncDispose]: () => Promise<void>;
}

// Without the symbol, a method in the class would have the name "undefined".
if ((Symbol as { asyncDispose?: symbol }).asyncDispose) {
  Object.defineProperty(Grant.prototype, Symbol.asyncDispose, {
    async value(this: Grant) {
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
