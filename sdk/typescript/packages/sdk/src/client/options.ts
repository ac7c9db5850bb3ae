import type { EvermindError, LockLostError } from '../errors.js';
import { CONNECTION_OPTIONS, type ConnectionOptions } from '../http/options.js';

/**
 * Returns an API key, or a JWT that matches a trust rule. The client calls it before the first request,
 * after half of a JWT's lifetime, and after a 401, but at most once a second. A call is given up after
 * 30 s. If it fails, the previous token stays in use; without one, a request retries it until its time
 * limit, and then fails with an `AuthError`.
 */
export type TokenProvider = () => string | Promise<string>;

/** Options of the {@link Evermind} constructor. */
export interface EvermindOptions extends ConnectionOptions {
  /**
   * An API key, as `evermind keys create` prints it, a JWT that matches a trust rule, or a function that
   * returns either. Default: the variable `EVERMIND_API_KEY`.
   */
  readonly apiKey?: string | TokenProvider | undefined;
  /**
   * A file with the API key or JWT, which is read again when it changes. Ignored if `apiKey` is set.
   * Default: the variable `EVERMIND_API_KEY_FILE`, unless `EVERMIND_API_KEY` is set.
   */
  readonly apiKeyFile?: string | undefined;
  /**
   * The preferred region (the nodes' `--region`). The client prefers its nodes, and among them the
   * leader, or else the fastest. It measures every endpoint in the background on its first call, and
   * then at most once a minute while in use.
   */
  readonly region?: string | undefined;
  /** A prefix such as `billing:`, which is added to the keys of calls and removed from results. */
  readonly prefix?: string | undefined;
  /**
   * The label that other clients see on locks and sessions without their own `owner`: 1 to 128
   * bytes, or null for none. Default: `user@host:pid` in Node and Bun, none in other runtimes.
   * With a JWT or a function as `apiKey`, the default is the token's subject.
   */
  readonly owner?: string | null | undefined;
  /**
   * True to end `withLock`, `elect` and `await using` once the leader has checked and ordered the
   * release; false to wait for its commit too. `release()` always waits. Default: true, except in
   * Cloudflare Workers, where the confirmation would be dropped at the end of the event.
   */
  readonly asyncRelease?: boolean | undefined;
  /** Called for each retry and each lost lock or session, for logs and metrics. Its errors are ignored. */
  readonly onTrouble?: ((trouble: Trouble) => unknown) | undefined;
  /**
   * Called for each acquire, release, retry and loss, for metrics and traces. For an acquire it runs in
   * the caller's async context. Its errors are ignored. See also {@link openTelemetry}.
   */
  readonly onEvent?: ((event: TelemetryEvent) => unknown) | undefined;
  /** Returns the W3C `traceparent` for the requests of a call. Errors and invalid values are ignored. */
  readonly traceparent?: (() => string | undefined) | undefined;
}

/** The names of all {@link EvermindOptions}. */
export const CLIENT_OPTIONS: Record<keyof EvermindOptions, true> = {
  ...CONNECTION_OPTIONS,
  apiKey: true,
  apiKeyFile: true,
  region: true,
  prefix: true,
  owner: true,
  asyncRelease: true,
  onTrouble: true,
  onEvent: true,
  traceparent: true,
};

/** An event for {@link EvermindOptions.onEvent}. Of several keys, `key` is the first, or a pool's granted member. */
export type TelemetryEvent =
  | Trouble
  | {
      /** An acquire has ended, with or without a grant. */
      readonly type: 'acquire';
      readonly key: string;
      /** The duration of the call, in ms. */
      readonly waited: number;
      readonly outcome: 'granted' | 'held' | 'cancelled' | 'failed';
      /** The error of the call. Undefined after a grant. */
      readonly error: unknown;
    }
  | {
      /** A release was confirmed, refused or given up. */
      readonly type: 'release';
      readonly key: string;
      /** Undefined if the release was confirmed. */
      readonly error: unknown;
    };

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
      /** The key of the lost lock, without the client's prefix. Missing for a session. */
      readonly key?: string;
    };
