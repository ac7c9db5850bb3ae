import type { EvermindError, LockLostError } from '../errors.js';
import type { Fetch } from '../http/exchange.js';

/** Options of the {@link Evermind} constructor. */
export interface EvermindOptions {
  /** An API key, as `evermind keys create` prints it. Default: the variable `EVERMIND_API_KEY`. */
  readonly apiKey?: string | undefined;
  /**
   * One or several nodes of the cluster, as `http://host:port`. The client starts with a random
   * node, and uses the next when it does not respond. Default: the comma-separated URLs in the
   * variable `EVERMIND_BASE_URL`, or else the cluster of `evermind dev` on this machine.
   */
  readonly endpoint?: string | readonly string[] | undefined;
  /**
   * The preferred region (the nodes' `--region`). The client prefers its nodes, and among them the
   * fastest. It probes every endpoint in the background on its first call, and then at most once a
   * minute while in use.
   */
  readonly region?: string | undefined;
  /** A prefix that is prepended to every lock key, for example `billing:`. */
  readonly prefix?: string | undefined;
  /**
   * The label that other clients see on locks and sessions without their own `owner`: 1 to 128
   * bytes, or null for none. Default: `user@host:pid` in Node and Bun, none in other runtimes.
   */
  readonly owner?: string | null | undefined;
  /** Called for each retry and each lost lock or session, for logs and metrics. Its errors are ignored. */
  readonly onTrouble?: ((trouble: Trouble) => unknown) | undefined;
  /** A `fetch` function that sends all requests. */
  readonly fetch?: Fetch | undefined;
}

/** A retry or a loss, as reported to {@link EvermindOptions.onTrouble}. */
export type Trouble =
  | {
      /** An attempt has failed or is overdue, and will be repeated. */
      readonly type: 'retry';
      readonly error: EvermindError;
      /** The delay before the next attempt, in ms. */
      readonly delay: number;
      /** The endpoint of the attempt. Missing if a candidate or watcher repeats a whole call. */
      readonly endpoint?: string;
      /** The URL path of the attempt, without the query. Missing if `endpoint` is. */
      readonly path?: string;
    }
  | {
      /** A lock or a session is lost. Closing a session or the client is not reported. */
      readonly type: 'lost';
      readonly error: LockLostError;
      /** The key of the lost lock, with the client's prefix. Missing for a session. */
      readonly key?: string;
    };
