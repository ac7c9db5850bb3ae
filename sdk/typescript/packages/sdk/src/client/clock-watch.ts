import { monotonic } from '../clock.js';
import { later } from '../timers.js';

/** The interval between two comparisons of the clocks, and the smallest jump that counts, in ms. */
const INTERVAL = 150;
export const JUMP_MIN = 50;

/**
 * Notifies locks and sessions when the wall clock jumps against the monotonic clock. Their timers
 * pause during system suspend, but leases keep running. One timer serves all listeners.
 */
export class ClockWatch {
  readonly #listeners = new Set<() => void>();
  #offset = Date.now() - monotonic();
  #startedAt = -Infinity;
  #stopTimer: (() => void) | undefined;

  add(listener: () => void): void {
    this.#listeners.add(listener);
    // Also replaces a timer that was dropped, as at the end of a request in an edge runtime.
    if (Math.abs(monotonic() - this.#startedAt) > 2 * INTERVAL) this.#start();
  }

  delete(listener: () => void): void {
    this.#listeners.delete(listener);
  }

  #start(): void {
    this.#stopTimer?.();
    this.#startedAt = monotonic();
    this.#stopTimer = later(INTERVAL, this.#compare);
  }

  readonly #compare = (): void => {
    this.#startedAt = -Infinity;
    if (this.#listeners.size > 0) this.#start();
    const offset = Date.now() - monotonic();
    if (Math.abs(offset - this.#offset) < JUMP_MIN) return;
    this.#offset = offset;
    for (const listener of this.#listeners) listener();
  };
}
