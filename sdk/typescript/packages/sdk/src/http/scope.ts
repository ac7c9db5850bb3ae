import { monotonic } from '../clock.js';
import { unanswered } from './exchange.js';

/** The longest delay that `setTimeout` supports, in ms. */
const TIMER_MAX = 2 ** 31 - 1;

/**
 * The cancellation state and the open requests of one call. It replaces `AbortController`, whose
 * events and exceptions take more CPU time than a request.
 */
export class Scope {
  /** The requests in progress, which end with the call. */
  readonly attempts = new Set<{ stop(): void }>();
  /** The monotonic time in ms at which the call times out, or Infinity. */
  readonly expires: number;
  #aborted: { readonly reason: unknown } | undefined;
  #poll: (() => void) | undefined;

  /** Creates the scope of a call that is aborted with `unreachable` after `timeout` ms. */
  constructor(timeout?: number) {
    this.expires = timeout ? monotonic() + timeout : Infinity;
  }

  /** Makes a pending {@link until} evaluate its condition again. */
  readonly wake = (): void => {
    this.#poll?.();
  };

  /** Cancels the call. Only the first reason counts. */
  abort(reason: unknown): void {
    this.#aborted ??= { reason };
    this.wake();
  }

  throwIfAborted(): void {
    if (this.#aborted) throw this.#aborted.reason;
  }

  /** Resolves when `ready` returns true, after `ms` (may be Infinity), or after an abort. */
  until(ms: number, ready?: () => boolean): Promise<void> {
    return new Promise((resolve) => {
      const finish = () => {
        clearTimeout(timer);
        this.#poll = undefined;
        resolve();
      };
      const expire = () => {
        this.abort(unanswered());
      };
      // One timer serves both limits.
      const rest = Math.max(0, this.expires - monotonic());
      const delay = Math.min(ms, rest);
      const timer =
        delay < Infinity ? setTimeout(ms < rest ? finish : expire, Math.min(delay, TIMER_MAX)) : undefined;
      this.#poll = () => {
        if (this.#aborted ?? ready?.()) finish();
      };
      this.#poll();
    });
  }

  /** Stops all requests in progress. */
  end(): void {
    for (const attempt of this.attempts) attempt.stop();
  }
}
