/**
 * A point in time on both the monotonic and the wall clock, in ms. Both are needed: the monotonic
 * clock stops during system suspend on Linux, and the wall clock can be set.
 */
export interface Moment {
  readonly monotonic: number;
  readonly wall: number;
}

/** Safety margin for different clock rates of two machines: 1% (docs/concepts/time.md). */
const DRIFT = 0.01;

/** Monotonic time in ms. */
export function monotonic(): number {
  return performance.now();
}

export function moment(): Moment {
  return { monotonic: monotonic(), wall: Date.now() };
}

/**
 * Returns the local deadline of a grant: the time just before its request was sent, plus the wait
 * (`waited`) and the remaining lease (`expiresIn`), both in ms. Subtracts 1% of their sum, because
 * the cluster's clock may run that much faster.
 */
export function deadline(sent: Moment, waited: number, expiresIn: number): Moment {
  const span = (waited + expiresIn) * (1 - DRIFT);
  return { monotonic: sent.monotonic + span, wall: sent.wall + span };
}

/**
 * Returns the ms until `end`, by whichever clock reaches it first; negative after `end`. If only
 * the wall clock has passed `end`, the clock was set or the machine slept, and only the cluster can
 * confirm that the lock is still held.
 */
export function left(end: Moment): number {
  return Math.min(end.monotonic - monotonic(), end.wall - Date.now());
}
