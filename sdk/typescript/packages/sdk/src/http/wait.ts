import { type Moment, deadline, left, moment, monotonic } from '../clock.js';
import type { Call } from './call.js';
import type { Outcome } from './exchange.js';
import type { Flight } from './flight.js';

/** A long wait is renewed this many ms before it would time out on the server. */
const RENEW_BEFORE = 40_000;
/** The longest retry delay that the server allows, in ms. Fewer retries use less licence quota. */
const RETRY_DELAY_MAX = 60_000;
/**
 * The time in ms after which a waiting request gets a successor, while it is still open. Both share
 * one queue position, which therefore survives the failure of a node.
 */
const SUCCESSOR_AFTER = 12_000;
const SUCCESSOR_AFTER_SOLE = 24_000;
/** A request that was open for this many ms was probably queued. No successor is sent sooner. */
const QUEUED_AFTER = 1_000;
/** A connection that breaks after at least this many ms may have hit a proxy's idle timeout. */
const IDLE_CUT_MIN = 4_000;
/** The time in ms for which the cluster keeps the position of a wait without a request. */
const POSITION_KEPT = 3_000;

/** The part of a wait that one operation covers. */
export interface Part {
  /** In ms of the monotonic clock. */
  readonly start: number;
  /** The earliest time at which the server can end this part. Undefined for the last part. */
  readonly end: Moment | undefined;
}

/**
 * The schedule of an acquire that may wait for its lock. The server limits the window of one
 * operation, so a longer wait has several *parts*, each with its own body and operation number.
 */
export class Wait {
  /** The monotonic time in ms at which the wait runs out. */
  readonly end: number;
  part: Part;
  /** True once a waiting request has got a hedge, which keeps the position if its node freezes. */
  wasHedged = false;
  readonly #call: Call;
  #needsPart: boolean;
  #wasCut = false;
  #successorAfter: number;
  /** The last monotonic time at which the acquire was probably in the lock's queue. */
  #queuedAt = -Infinity;

  constructor(call: Call, start: number) {
    this.end = start + (call.window ?? 0);
    this.#call = call;
    this.part = { start, end: undefined };
    this.#needsPart = call.windowMax !== undefined;
    this.#successorAfter = call.successorAfter ?? Infinity;
  }

  /** True if the next request may continue a queued acquire. */
  get hasPosition(): boolean {
    return monotonic() - this.#queuedAt < POSITION_KEPT;
  }

  recordQueued(): void {
    this.#queuedAt = monotonic();
  }

  /** Records a failed request. Returns true if it had probably been waiting. */
  recordFailure({ sent, ended, lane }: Flight, { reply, broken }: Outcome, isSoleEndpoint: boolean): boolean {
    const duration = ended.monotonic - sent.monotonic;
    if (lane !== 'waits' || duration < QUEUED_AFTER || ended.monotonic > this.end) return false;
    // A proxy that closes waiting requests will do so again, so the successor must come earlier.
    if (reply?.foreign ?? (broken && duration >= IDLE_CUT_MIN)) {
      // Among several endpoints, the first cut is more probably the crash of a node.
      if (isSoleEndpoint || this.#wasCut) {
        this.#successorAfter = Math.max(QUEUED_AFTER, Math.min(this.#successorAfter, duration * 0.8));
      }
      this.#wasCut = true;
    }
    this.recordQueued();
    return true;
  }

  /** Returns the time in ms until the next request. At the end of the wait, the node gets `hedge` ms. */
  nextRequestAfter(isSoleEndpoint: boolean, hedge: number): number {
    const rest = Math.max(0, Math.ceil(this.end - monotonic()));
    // Without a response, a held lock looks like a node that hangs. One hedge covers both.
    if (!isSoleEndpoint && !this.wasHedged && rest > hedge) return hedge;
    const regular = isSoleEndpoint ? SUCCESSOR_AFTER_SOLE : SUCCESSOR_AFTER;
    return Math.min(regular, this.#successorAfter, rest + hedge);
  }

  /** Makes the next request wait only for the time that is left, if the part is `age` ms old. */
  shortenAfter(age: number): void {
    this.#needsPart ||= this.part.start < this.end && monotonic() - this.part.start >= age;
  }

  /** Returns the body of the next part, if one is due. */
  nextPart(): object | undefined {
    if (!this.#needsPart && !(this.part.end && left(this.part.end) <= RENEW_BEFORE)) return undefined;
    const now = moment();
    const rest = Math.max(0, this.end - now.monotonic);
    const span = Math.min(rest, this.#call.windowMax ?? Infinity);
    this.#needsPart = false;
    this.part = { start: now.monotonic, end: rest > span ? deadline(now, 0, span) : undefined };
    const retryAttempts = Math.ceil(span / RETRY_DELAY_MAX);
    const retryDelay = Math.ceil(span / retryAttempts) || 0;
    return { ...this.#call.body, retryAttempts, retryDelay, retryJitter: undefined };
  }
}
