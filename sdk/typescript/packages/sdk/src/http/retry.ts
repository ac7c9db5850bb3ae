/** Time after which a call without success fails, in ms. */
export const TROUBLE_MAX = 30_000;
/** Backoff ceiling in ms: its initial value, which doubles after each failure, and its maximum. */
const BACKOFF_FIRST = 50;
const BACKOFF_MAX = 2_000;
/** A connection that breaks after this many ms counts as having waited in the queue, not as a failure. */
const WAITING_MIN = 1_000;

/** Decides whether and when a call is tried again. All times are ms of the monotonic clock. */
export class RetrySchedule {
  /**
   * End of the waiting window. A connection that breaks earlier may have been waiting for the lock.
   */
  readonly #waitsUntil: number;
  #troubleSince: number | undefined;
  #failures = 0;

  /** Creates the schedule of a call that starts at `start` and may wait for `window` ms. */
  constructor(start: number, window: number) {
    this.#waitsUntil = start + window;
  }

  /** Records that the call was waiting as expected, so that earlier failures no longer count. */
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
