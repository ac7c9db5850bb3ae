/** Time after which a call without success fails, in ms. */
export const TROUBLE_MAX = 30_000;
/** Upper bounds of the pause between two tries, in ms: the first one, doubled each time, and the last one. */
const BACKOFF_FIRST = 50;
const BACKOFF_MAX = 2_000;
/** A connection that lasted this long, in ms, before it broke was waiting in the queue, not failing. */
const WAITING_MIN = 1_000;

/** Decides whether and when a call is tried again. All times are ms of the monotonic clock. */
export class RetrySchedule {
  /** Until then a connection may have been waiting for the lock when it broke. */
  readonly #waitsUntil: number;
  #troubleSince: number | undefined;
  #failures = 0;

  /** A call that starts at `start` and may wait for `window`. */
  constructor(start: number, window: number) {
    this.#waitsUntil = start + window;
  }

  /** The call was waiting as expected: earlier failures no longer count. */
  waited(): void {
    this.#troubleSince = undefined;
    this.#failures = 0;
  }

  /** The response is overdue since `since`. */
  overdue(since: number): void {
    this.#troubleSince ??= since;
  }

  /**
   * The try sent at `sent` failed at `now`. Returns the pause before the next one in ms, or `undefined` to
   * give up. `broken`: the connection broke or was refused, also by a proxy. `least`: the pause that the
   * server asked for. `random`: uniform over [0, 1).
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
