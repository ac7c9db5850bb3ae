import { type Moment, deadline, left, moment, monotonic } from '../clock.js';

/** A long wait is renewed this many ms before it would time out on the server. */
const RENEW_BEFORE = 40_000;
/** The longest retry delay that the server allows, in ms. Fewer retries use less licence quota. */
const RETRY_DELAY_MAX = 60_000;

/** The part of a wait that one operation covers. */
export interface Part {
  /** The fields of the acquire that make it wait for this part. */
  readonly retries: { readonly retryAttempts: number; readonly retryDelay: number };
  /** The earliest time at which the server can end this part. Undefined for the last part. */
  readonly end: Moment | undefined;
}

/** Returns the next part, of at most `max` ms, of a wait that ends at `until` (monotonic, in ms). */
export function nextPart(until: number, max: number): Part {
  const rest = Math.max(0, until - monotonic());
  const span = Math.min(rest, max);
  const retryAttempts = Math.ceil(span / RETRY_DELAY_MAX);
  return {
    retries: { retryAttempts, retryDelay: Math.ceil(span / retryAttempts) || 0 },
    end: rest > span ? deadline(moment(), 0, span) : undefined,
  };
}

/** Returns true if it is time to send the next part. */
export function isDue({ end }: Part): boolean {
  return end !== undefined && left(end) <= RENEW_BEFORE;
}

/** Returns true if a part timed out before its renewal, because the process was paused or slept. */
export function hasLapsed(part: Part | undefined): boolean {
  return part?.end !== undefined && left(part.end) <= 0;
}
