/** Time after which a call without success fails, in ms. */
export const TROUBLE_MAX = 30_000;
/** The initial and the maximum backoff limit in ms. The limit doubles after each failure. */
const BACKOFF_FIRST = 50;
const BACKOFF_MAX = 2_000;
/** An acquire disconnected after this many ms was probably queued, so it has not failed. */
const WAITING_MIN = 1_000;

/** Decides whether and when a call is tried again. All times are ms of the monotonic clock. */
export class RetrySchedule {
  /** The time at which the call stops waiting for its lock, in ms of the monotonic clock. */
  readonly #waitsUntil: number;
  #troubleSince: number | undefined;
  #failures = 0;

  /** Creates the schedule of a call that starts at `start` and may wait for `window` ms. */
  constructor(start: number, window: number) {
    this.#waitsUntil = start + window;
  }

  /** Resets the backoff, because the call was waiting in the lock's queue rather than failing. */
  waited(): void {
    this.#troubleSince = undefined;
    this.#failures = 0;
  }

  /** Records that the response has been overdue since `since`. */
  overdue(since: number): void {
    this.#troubleSince ??= since;
  }

  /**
   * Records that the attempt sent at `sent` failed at `now`. Returns the delay before the next
   * attempt in ms, or `undefined` to give up. `broken`: the connection broke or was refused, also
   * by a proxy. `least`: the delay that the server requested. `random`: uniform over [0, 1).
   */
  failed(sent: number, now: number, broken: boolean, least: number, random: number): number | undefined {
    const waited = broken && now - sent >= WAITING_MIN && now <= this.#waitsUntil;
    if (waited) this.waited();
    this.#troubleSince ??= waited ? now : sent;
    const ceiling = Math.min(BACKOFF_FIRST * 2 ** this.#failures, BACKOFF_MAX);
    this.#failures += 1;
    // Full jitter: uniform from 0 to the ceiling.
    const pause = least + random * ceiling;
    return now + pause < this.#troubleSince + TROUBLE_MAX ? pause : undefined;
  }
}
