import { monotonic } from '../clock.js';
import { type EvermindError, errorOf } from '../errors.js';
import { onAbort, reasonOf } from '../timers.js';
import { Batcher } from './batch.js';
import type { Call, Retry } from './call.js';
import { inOneCluster } from './cluster.js';
import { Endpoints } from './endpoints.js';
import { type Fetch, type Reply } from './exchange.js';
import { JSON_TYPE, type Route, failover } from './failover.js';
import { overFetch } from './fetch.js';
import { native } from './native.js';
import { Nearest } from './nearest.js';
import { type Counter, Operation } from './operations.js';
import { Scope } from './scope.js';
import { runWaiting } from './waiting.js';

export type { Call, Retry };

/** The minimum interval in ms between two switches from a busy node to the next endpoint. */
const MOVE_EVERY = 60_000;

/** Options of the {@link Transport} constructor. */
export interface TransportOptions {
  readonly endpoint?: string | readonly string[] | undefined;
  /** The headers of every request. */
  readonly headers?: Record<string, string>;
  readonly fetch?: Fetch | undefined;
  readonly region?: string | undefined;
  /** Called before a failed or overdue attempt is repeated. Must not throw. */
  readonly onRetry?: ((retry: Retry) => void) | undefined;
}

/** Sends calls to the nodes of one cluster until one of them answers. */
export class Transport {
  /** True once {@link close} has been called. */
  isClosing = false;
  readonly #route: Route;
  /** Equal for clients whose keys name the same locks. */
  readonly #tenant: string;
  readonly #needsGlobalFetch: boolean;
  readonly #nearest: Nearest | undefined;
  readonly #counters = new Set<Counter>();
  /** The calls in progress. */
  readonly #scopes = new Set<Scope>();
  #moved = -Infinity;
  #closed = false;

  /** @throws TypeError for an endpoint or a `fetch` that cannot be used. */
  constructor({ endpoint, headers = {}, fetch, region, onRetry }: TransportOptions) {
    const endpoints = new Endpoints(endpoint);
    if (fetch != null && typeof fetch !== 'function') throw new TypeError('fetch is not a function');
    const sender = !fetch && native ? native() : overFetch(fetch);
    const { send } = new Batcher(inOneCluster(sender), { ...headers, ...JSON_TYPE });
    this.#route = { endpoints, headers, send, onRetry };
    this.#tenant = JSON.stringify([endpoint, headers]);
    this.#needsGlobalFetch = !fetch && !native;
    this.#nearest = region ? new Nearest(region) : undefined;
  }

  /**
   * Sends a call to each endpoint in turn until a node responds. Retries for at most 30 s after
   * network errors, 429, 503, 504 and proxy errors. After 1 s without a response, the request is
   * also sent to the next node (hedged), and the first response wins.
   *
   * A long wait for a lock is split into several requests with the same operation number. The
   * server treats them as one wait, with an unchanged timeout, cost and queue position. A wait
   * beyond `windowMax` is renewed with new operation numbers, and also keeps its position.
   *
   * @throws the signal's reason after an abort; {@link UnavailableError} if no node responds.
   */
  call(call: Call): Promise<Reply> {
    return this.#scoped(call, (scope) => {
      if (this.#needsGlobalFetch && typeof globalThis.fetch !== 'function') {
        throw new TypeError('this runtime has no global fetch: set the option `fetch`');
      }
      this.#nearest?.measure(this.#route.endpoints, this.#route.send);
      const waitsForLock = call.window && call.method === 'POST';
      return waitsForLock ? runWaiting(call, scope, this.#tenant, this.#run) : this.#run(call, scope);
    });
  }

  /** Resolves after `ms`, or as soon as `signal` is aborted or the client is closing. */
  pause(ms: number, signal: Call['signal']): Promise<void> {
    return this.#scoped({ signal }, (scope) => scope.until(ms));
  }

  /** Throws if `signal` is aborted or the client is closing. */
  throwIfEnded(signal: Call['signal']): void {
    if (signal?.aborted) throw reasonOf(signal);
    if (this.isClosing) throw closed();
  }

  /**
   * Moves later calls to the next endpoint, because the current node is busy. Switches at most once
   * a minute, as the other nodes may be unreachable. Does nothing if a region is set.
   */
  moveOn(): void {
    if (this.#nearest || monotonic() - this.#moved < MOVE_EVERY) return;
    this.#moved = monotonic();
    this.#route.endpoints.leave(this.#route.endpoints.current);
  }

  /**
   * Rejects all calls in progress and all later calls with the code `client_closed`. Calls with a
   * timeout still run until `drain` has finished, which gets the error of the rejected calls.
   */
  async close(drain: (reason: EvermindError) => Promise<unknown>): Promise<void> {
    const reason = closed();
    this.isClosing = true;
    this.#nearest?.stop();
    for (const scope of this.#scopes) if (scope.expires === Infinity) scope.abort(reason);
    await drain(reason);
    this.#closed = true;
    for (const scope of this.#scopes) scope.abort(reason);
  }

  /** Runs `task` in a scope that is aborted by the signal, by the timeout, and by closing. */
  async #scoped<T>({ signal, timeout }: Partial<Call>, task: (scope: Scope) => Promise<T>): Promise<T> {
    if (!timeout || this.#closed) this.throwIfEnded(signal);
    const scope = new Scope(timeout);
    this.#scopes.add(scope);
    const unlisten =
      signal &&
      onAbort(signal, () => {
        scope.abort(reasonOf(signal));
      });
    try {
      return await task(scope);
    } finally {
      unlisten?.();
      this.#scopes.delete(scope);
    }
  }

  readonly #run = async (call: Call, scope: Scope, claim?: () => boolean): Promise<Reply> => {
    const operation = /^\/(lock\/|v1\/sessions$)/.test(call.path)
      ? new Operation(this.#counters, call.windowMax ? 2 : 1, call.affinity)
      : undefined;
    try {
      return await failover(this.#route, call, operation, scope, claim);
    } finally {
      operation?.end();
      scope.end();
    }
  };
}

function closed(): EvermindError {
  return errorOf('the client was closed', { code: 'client_closed' });
}
