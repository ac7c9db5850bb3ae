import type { EvermindError } from '../errors.js';
import type { Affinity } from './operations.js';

/** An API request with its timeouts and retry options. */
export interface Call {
  readonly method: 'GET' | 'POST' | 'DELETE';
  /** The URL path. Retries of `/lock/*` and `/v1/sessions` are deduplicated by sequence number. */
  readonly path: string;
  readonly body?: object;
  /** The maximum wait for the lock or for an event, in ms. */
  readonly window?: number;
  /**
   * The longest wait in ms that the server allows. If set, the transport adds the retry fields for
   * `window` to the body, and renews a longer wait.
   */
  readonly windowMax?: number | undefined;
  /** The response timeout in ms, in addition to the wait for the lock. Default: 12,000. */
  readonly grace?: number;
  /** The time without a response after which the next node gets the same request, in ms. */
  readonly hedge?: number;
  /**
   * The time in ms after which the whole call fails with `unreachable`. Default: no limit. Only calls
   * with a timeout, which release locks and close sessions, run while the client is closing.
   */
  readonly timeout?: number;
  /** True to never repeat a request that may have taken effect. */
  readonly once?: boolean;
  /** True to never send the call in a batch, so that cancelling it closes its connection. */
  readonly alone?: boolean | undefined;
  /** Shared with an earlier call, which this call then settles if it was given up. */
  readonly affinity?: Affinity | undefined;
  readonly signal?: AbortSignal | null | undefined;
  /** Called if an attempt succeeds in its batch after it was given up. */
  readonly onLate?: () => void;
  /** Called with the error of a failed attempt while the call continues. */
  readonly onTrouble?: (error: EvermindError) => void;
}

/** A failed or overdue attempt that is about to be repeated. */
export interface Retry {
  readonly error: EvermindError;
  /** The endpoint of the failed attempt. */
  readonly endpoint: string;
  /** The request's URL path, without the query. */
  readonly path: string;
  /** The delay before the next attempt, in ms. */
  readonly delay: number;
}
