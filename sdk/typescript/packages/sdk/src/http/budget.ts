import { monotonic } from '../clock.js';

const TOKENS_MAX = 100;
const TOKENS_PER_SUCCESS = 0.1;
/** The time in ms in which the bucket gains one token, so that it recovers without traffic. */
export const TOKEN_INTERVAL = 100;

/** A token bucket for hedges and retries, as in gRPC's retry throttling (gRFC A6). */
export class RetryBudget {
  /** May exceed the maximum until the next {@link take}. */
  #tokens = TOKENS_MAX;
  #updatedAt = monotonic();

  /** Takes a token, or returns false if there is none. */
  take(): boolean {
    const now = monotonic();
    this.#tokens = Math.min(TOKENS_MAX, this.#tokens + Math.max(0, now - this.#updatedAt) / TOKEN_INTERVAL);
    this.#updatedAt = now;
    if (this.#tokens < 1) return false;
    this.#tokens -= 1;
    return true;
  }

  recordSuccess(): void {
    this.#tokens += TOKENS_PER_SUCCESS;
  }
}
