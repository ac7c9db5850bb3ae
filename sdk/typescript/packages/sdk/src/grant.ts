import { invalid } from './checked.js';
import type { ClockWatch } from './client/clock-watch.js';
import { warn } from './client/environment.js';
import type { TelemetryEvent, Trouble } from './client/options.js';
import type { ReleaseOutcome, Releases } from './client/releases.js';
import { DEFAULT_RENEWED_LEASE_MS } from './client/renewer.js';
import type { Stage } from './client/stage.js';
import { LEASE_MAX, LONG_LEASE_MAX, monotonic } from './clock.js';
import type { AcquireResponse, JobOutcome, ReleaseTerms, Reliance } from './contract.js';
import { type EvermindError, LockLostError, LockNotFoundError, NotOwnerError, isRefusal } from './errors.js';
import type { RenewalSpec } from './http/renewal.js';
import { type Reply, notUnderstood } from './http/sender.js';
import type { Transport } from './http/transport.js';
import { SUCCESS, cleanMessage, failureOf } from './outcome.js';
import { onAbort } from './timers.js';

/** A lease below this many ms was probably meant as seconds. */
const LEASE_SHORT = 1_000;

/** A held lock, as passed to the routine of {@link Evermind.withLock}. */
export interface HeldLock extends Reliance {
  /** The lock's key, without the client's prefix: a pool's member, or the first of several keys in byte order. */
  readonly key: string;
  /** The keys of all locks in this grant, without the client's prefix. */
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
  readonly signal?: AbortSignal | null | undefined;
  readonly minHold?: number | undefined;
  /** The lease in ms, or Infinity for a lock without expiry or of a session. */
  readonly lease: number;
  /** The usual lease in ms, if the first lease is longer because it covers `minHold`. */
  readonly trustedMax?: number | undefined;
  readonly stage?: Stage | undefined;
  /** True if the end of the stage replaces the release. */
  readonly keep?: boolean | undefined;
}

/** The part of the client that its grants use. */
export interface GrantOwner {
  readonly prefix: string;
  readonly asyncRelease: boolean;
  readonly transport: Transport;
  readonly releases: Releases;
  readonly clockWatch: ClockWatch;
  readonly onEvent: ((event: TelemetryEvent) => void) | undefined;
  /** The locks that may be in use. */
  readonly holdings: ReadonlyMap<Grant, unknown>;
  forget(lock: Grant): void;
  report(trouble: Trouble): void;
}

/** A held lock that the client keeps alive, by its lease or by a session. */
export abstract class Grant implements HeldLock {
  readonly key: string;
  readonly keys: readonly string[];
  readonly uuid: string;
  readonly fencingToken: number;
  readonly fenceFrom: number;
  abstract readonly remaining: () => number;
  /** @internal True if the end of a routine will release the lock. */
  isScoped = false;
  /** @internal The client's count of restores when the cluster last confirmed the lock. */
  protected restores: number;
  /** The monotonic time in ms until which the lock stays closed after its release. */
  readonly #closedUntil: number;
  readonly #owner: GrantOwner;
  readonly #terms: Terms;
  readonly #session: AbortSignal | undefined;
  readonly #routine = new AbortController();
  readonly #unfollow: (() => void) | null | undefined;
  #lost: LockLostError | undefined;
  #released: Promise<boolean> | undefined;

  /** @internal */
  constructor(owner: GrantOwner, reply: Reply, terms: Terms, session?: AbortSignal) {
    const { config, fencingToken, fenceFrom } = reply.body as AcquireResponse;
    this.key = config.key;
    this.keys = config.keys ?? [this.key];
    this.uuid = config.uuid;
    this.fencingToken = fencingToken;
    this.fenceFrom = fenceFrom ?? (config.limit ? 0 : fencingToken);
    this.#closedUntil = terms.minHold ? reply.received.monotonic + terms.minHold : -Infinity;
    this.restores = owner.transport.restores;
    this.#owner = owner;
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

  /** Implements {@link Lock.release}. */
  release(terms?: ReleaseTerms): Promise<boolean> {
    if (this.#terms.keep && terms?.after) {
      return Promise.reject(invalid('keep sends no release; hint: pass after to evermind.release'));
    }
    return (this.#released ??= this.#release(false, terms ?? {}));
  }

  /** @internal Releases the lock at the end of its scope, for which the leader's acceptance is enough. */
  dispose(outcome: JobOutcome = {}): Promise<boolean> {
    // A late repetition could end the next grant of the caller's own uuid.
    return (this.#released ??= this.#release(this.#owner.asyncRelease && this.#terms.ours, outcome));
  }

  /** @internal Stops keeping the lock alive, without a release. */
  abandon(): void {
    this.#released ??= Promise.resolve(false);
    this.#finish();
    this.#owner.forget(this);
  }

  /**
   * Reports the lock as lost, and stops keeping it alive unless `staysRenewed`. Only the first cause
   * counts.
   *
   * @internal
   */
  lose(
    cause: unknown,
    why = cause instanceof Error ? cause.message : 'it was not renewed before its deadline',
    staysRenewed = false,
  ): LockLostError {
    if (!staysRenewed) this.#finish();
    if (!this.#lost) {
      const { key } = this;
      why = this.#owner.transport.blameRestore(cause, this.restores) ?? why;
      let message = `the lock ${JSON.stringify(key)} was lost: ${why}`;
      const { lease } = this.#terms;
      if (lease < LEASE_SHORT) {
        message += `; hint: its lease is only ${lease} ms, and the default is ${DEFAULT_RENEWED_LEASE_MS} ms`;
      }
      this.#lost = new LockLostError(message, { code: 'lock_lost', cause, key });
      // The lock of a closing client is still held, and its holder is still to release it.
      if (!this.#owner.transport.isClosing) this.#owner.forget(this);
      this.#routine.abort(this.#lost);
      // A session reports its own end.
      if (!this.#session?.aborted) this.#owner.report({ type: 'lost', error: this.#lost, key });
    }
    return this.#lost;
  }

  /** @internal Renews once, as an ordinary call. Throws unless it succeeds by the monotonic time `limit`. */
  async confirm(limit: number): Promise<void> {
    const { transport } = this.#owner;
    const { lease, signal } = this.#terms;
    const timeout = Math.min(transport.timeout, limit - monotonic());
    const { error } = await transport.call({ ...this.request(lease), isIdempotent: true, timeout, signal });
    if (error) throw isOver(error) ? this.lose(error) : error;
  }

  /** @internal Returns the request that renews the lock to `lease` ms, or its session. */
  abstract request(lease: number): RenewalSpec;

  /** @internal Starts watching the lock, and returns by the monotonic time `limit`. Throws if it is already lost. */
  abstract begin(limit: number): Promise<void> | undefined;

  /** @internal Signals the loss if the grant has ended. */
  abstract check(): void;

  /** @internal Stops all timers and requests. */
  protected abstract stop(): void;

  /** @internal Returns the latest monotonic time in ms at which the lock expires without a release. */
  protected abstract expiresBy(): number;

  /** @internal Returns the time in ms until the deadline, even if the holder has been signalled. */
  protected timeLeft(): number {
    return this.remaining();
  }

  /** @internal Returns true once the lock is lost, or its release has begun. */
  hasEnded(): boolean {
    return (this.#lost ?? this.#released) !== undefined;
  }

  async #release(isAsync: boolean, terms: ReleaseTerms): Promise<boolean> {
    // After a pause of the process this may run before the timer.
    this.check();
    const doubted = this.remaining() <= 0;
    const isHeld = this.#owner.holdings.has(this);
    this.#finish();
    this.#owner.forget(this);
    // The caller may have reacquired the lock under its own uuid. Do not release that grant.
    if (this.#lost && !isHeld && (!this.#terms.ours || this.#session?.aborted)) throw this.#lost;
    if (this.#lost && terms === SUCCESS) terms = failureOf(this.#lost);
    const job = { outcome: terms.outcome, outcomeMessage: cleanMessage(terms) };
    if (this.#terms.keep && this.#terms.stage) return this.#keep(this.#terms.stage, job);
    const delay = terms.after ?? this.#closedUntil - monotonic();
    const after = delay > 0 ? Math.min(Math.ceil(delay), LONG_LEASE_MAX) : undefined;
    const outcome = await this.#sendRelease(isAsync && !doubted && !after, after, job);
    // `softened` means that an earlier attempt probably released the lock. It does not prove that
    // the lock was held until then.
    const error = outcome.softened && !doubted ? undefined : outcome.error;
    // A confirmed release shows that the lock was held until then.
    if (error && (doubted || isOver(error))) this.lose(error);
    if (this.#lost) throw this.#lost;
    if (after && error && isRefusal(error)) throw error;
    if (error) this.#warn(error);
    return error === undefined;
  }

  async #keep(stage: Stage, job: JobOutcome): Promise<boolean> {
    const { lease } = this.#terms;
    const name = JSON.stringify(this.key);
    const atLeast = stage.keepLease || (lease === Infinity ? LEASE_MAX : lease);
    const outcome = await stage.end(atLeast, job, stage.repeatUntil(this.timeLeft()));
    const { expiresIn } = (outcome.body ?? {}) as { expiresIn?: unknown };
    const error = outcome.error ?? (typeof expiresIn === 'number' ? undefined : notUnderstood());
    if (isOver(error)) this.lose(error);
    if (this.#lost) throw this.#lost;
    if (error) {
      // The routine may have an error of its own, which hides this error.
      warn(`the last renewal of the lock ${name} is not confirmed: ${error.message}`);
      throw error;
    }
    if (expiresIn === 0) {
      warn(`the lock ${name} is not kept, because another process has released it`);
    }
    return true;
  }

  #warn(error: EvermindError): void {
    const outcome = isOver(error) || isRefusal(error) ? 'was refused' : 'is not confirmed';
    warn(`the release of the lock ${JSON.stringify(this.key)} ${outcome}: ${error.message}`);
  }

  #sendRelease(isAsync: boolean, after: number | undefined, job: JobOutcome): Promise<ReleaseOutcome> {
    const { key, uuid } = this;
    const { prefix, releases, onEvent } = this.#owner;
    const keys = this.keys.map((each) => prefix + each);
    // The caller's own uuid may hold a later grant by now.
    const fencingToken = this.#terms.ours ? undefined : this.fencingToken;
    const { stage } = this.#terms;
    return releases.send({
      path: '/lock/release',
      body: { key: prefix + key, uuid, fencingToken, after, ...job, stage: stage?.name },
      onDropStage: stage?.fallback(),
      // A release that ends the minimum hold time early is needed until the first lease ends.
      until: Math.max(this.expiresBy(), after ? 0 : this.#closedUntil),
      session: this.#session,
      isForeground: !this.#terms.ours,
      waitUntil: stage?.repeatUntil(this.timeLeft()),
      async: isAsync ? { keys, onFailure: this.#warn.bind(this) } : undefined,
      onEnd: (error) => {
        // The caller may have returned, or may have an error of its own.
        if (after && error && isRefusal(error)) this.#warn(error);
        onEvent?.({ type: 'release', key, error });
      },
    });
  }

  #finish(): void {
    this.stop();
    this.#unfollow?.();
  }
}

/** Returns true if the cluster reports that the grant has ended. */
export function isOver(error: unknown): boolean {
  return NotOwnerError.is(error) || LockNotFoundError.is(error) || LockLostError.is(error);
}
