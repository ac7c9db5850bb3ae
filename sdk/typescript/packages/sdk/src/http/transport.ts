import { monotonic } from '../clock.js';
import { Endpoints } from './endpoints.js';
import { type EvermindError, errorOf, isNothingDone } from '../errors.js';
import {
  type Fetch,
  type FetchInit,
  type Outcome,
  type Reply,
  exchange,
  unanswered,
  wasNeverSent,
} from './exchange.js';
import { Nearest } from './nearest.js';
import { type Counter, Operation } from './operations.js';
import { RetrySchedule } from './retry.js';
import { waitSlots } from './slots.js';
import { follow, later, pause, throwIfAborted } from '../timers.js';

/** The response timeout in ms, excluding any wait: the server's 10 s, plus 2 s for the network. */
const GRACE = 12_000;
/** The maximum duration of one request in ms, because proxies and `fetch` close idle requests. */
const SLICE = 25_000;
/**
 * The time in ms after which a waiting acquire sends its next request while the previous request is
 * still open. Both share one queue position, which therefore survives the failure of a node.
 */
const OVERLAP_AFTER = 12_000;
const OVERLAP_AFTER_ALONE = 24_000;
/** The minimum interval in ms between the overlapping requests of a waiting acquire. */
const OVERLAP_AFTER_MIN = 1_000;
/**
 * The time in ms without a response after which a request is also sent to another node (hedged).
 * Doubled for each further node.
 */
const HEDGE = 1_000;
/** Age in ms after which a node's failure is no longer reported, because it may have recovered. */
const SETBACK = 40_000;
/** The extra time in ms that a `fetch` gets to settle after it has been aborted. */
const HANG = 1_000;

/** A long wait is renewed this many ms before it would time out on the server. */
const RENEW_BEFORE = 40_000;
/** The longest retry delay that the server allows, in ms. Fewer retries use less licence quota. */
const RETRY_DELAY_MAX = 60_000;

/** The minimum interval in ms between two switches from a busy node to the next endpoint. */
const MOVE_EVERY = 60_000;

/** An API request with its timeouts and retry options. */
export interface Call {
  readonly method: 'GET' | 'POST' | 'DELETE';
  /** The URL path. Retries of `/lock/*` and `/v1/sessions` are deduplicated by sequence number. */
  readonly path: string;
  readonly body?: object;
  /** The maximum wait for the lock, in ms. */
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
  /** True to never repeat a request that may have taken effect. */
  readonly once?: boolean;
  readonly signal?: AbortSignal | null | undefined;
  /** Called with the error of a failed attempt while the call continues. */
  readonly onTrouble?: (error: EvermindError) => void;
}

/** A request in progress. */
interface Try {
  readonly endpoint: number;
  /** Send time on the monotonic clock, in ms. */
  readonly sent: number;
  readonly outcome: Promise<Outcome>;
  readonly stop: () => void;
}

/** The outcome of the request that finished first among overlapping requests of one call. */
interface First {
  readonly outcome: Outcome;
  readonly by: Try;
}

/** Sends calls to the nodes of one cluster until one of them answers. */
export class Transport {
  readonly #endpoints: Endpoints;
  readonly #headers: Record<string, string>;
  readonly #fetch: Fetch | undefined;
  readonly #nearest: Nearest | undefined;
  readonly #counters = new Set<Counter>();
  #moved = -Infinity;

  /** @throws TypeError for an endpoint or a `fetch` that cannot be used. */
  constructor(
    endpoint: string | readonly string[] | undefined,
    headers: Record<string, string>,
    fetch: Fetch | undefined,
    region?: string,
  ) {
    this.#endpoints = new Endpoints(endpoint ?? undefined);
    if (fetch != null && typeof fetch !== 'function') throw new TypeError('fetch is not a function');
    this.#headers = headers;
    this.#fetch = fetch ?? undefined;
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
  async call(call: Call): Promise<Reply> {
    throwIfAborted(call.signal);
    if (!this.#fetch && typeof globalThis.fetch !== 'function') {
      throw new TypeError('this runtime has no global fetch: set the option `fetch`');
    }
    this.#nearest?.measure(this.#endpoints, this.#fetch ?? (globalThis as unknown as { fetch: Fetch }).fetch);
    // Aborts all requests that are still in progress when the call returns.
    const end = new AbortController();
    const unfollow = follow(end, call.signal);
    // Only calls that can wait for a lock need a slot.
    const leave = call.window ? await waitSlots.take(end.signal) : undefined;
    const operation = /^\/(lock\/|v1\/sessions$)/.test(call.path)
      ? new Operation(this.#counters, call.windowMax ? 2 : 1)
      : undefined;
    try {
      throwIfAborted(end.signal);
      return await this.#call(call, operation, end.signal);
    } finally {
      operation?.end();
      leave?.();
      unfollow();
      end.abort();
    }
  }

  /**
   * Moves later calls to the next endpoint, because the current node is busy. Switches at most once
   * a minute, as the other nodes may be unreachable. Does nothing if a region is set.
   */
  moveOn(): void {
    if (this.#nearest || monotonic() - this.#moved < MOVE_EVERY) return;
    this.#moved = monotonic();
    this.#endpoints.leave(this.#endpoints.current);
  }

  async #call(call: Call, operation: Operation | undefined, end: AbortSignal): Promise<Reply> {
    const { window = 0, windowMax, grace = GRACE, hedge = HEDGE } = call;
    const limit = Math.min(window + grace, SLICE);
    const headers = { ...this.#headers };
    if (call.body) headers['Content-Type'] = 'application/json';
    let body = call.body ? JSON.stringify(call.body) : null;

    const start = monotonic();
    const retries = new RetrySchedule(start, window);
    const several = this.#endpoints.count > 1;
    // One endpoint can stand for several nodes: another connection may reach another one.
    const hedged = !call.once && (several || call.hedge !== undefined);
    let overlapAfter = several ? OVERLAP_AFTER : OVERLAP_AFTER_ALONE;
    let endpoint = this.#endpoints.current;
    let older: Try | undefined;
    // The number of attempts with this operation number, and whether any may have taken effect.
    let tries = 0;
    let uncertain = false;
    // True if the call may have taken effect under a client id whose record has expired.
    let forgotten = false;
    // The last failure of each node, because the final error may not be the root cause.
    const setbacks = new Map<string, { code: string; at: number }>();
    // A 410 from a node that no longer has the requested events.
    let gone: Reply | undefined;
    let renewAt = start;
    for (let hedges = 0; ;) {
      if (windowMax && monotonic() >= renewAt) {
        const rest = Math.max(0, start + window - monotonic());
        const part = Math.min(rest, windowMax);
        const retryAttempts = Math.ceil(part / RETRY_DELAY_MAX);
        body = JSON.stringify({
          ...call.body,
          retryAttempts,
          retryDelay: Math.ceil(part / retryAttempts) || 0,
        });
        renewAt = monotonic() + (rest > part ? part - RENEW_BEFORE : Infinity);
        operation?.renew();
      }
      throwIfAborted(end);
      tries += 1;
      const init = { method: call.method, headers: { ...headers, ...operation?.headers() }, body };
      const newer = this.#send(endpoint, call.path, init, limit, end);
      // The request has its own limit. This one is for a `fetch` that hangs.
      let patience = limit + HANG;
      if (!call.once && window + grace > SLICE) patience = overlapAfter;
      if (hedged && (hedges === 0 || monotonic() - start >= window)) {
        patience = Math.min(patience, hedge * 2 ** hedges);
      }
      const first = await firstOf(newer, older, patience, end);
      throwIfAborted(end);
      const outcome = first?.outcome;
      const { reply, error, broken = false } = outcome ?? {};
      // This request had no effect, but an earlier attempt may have.
      const stale = error?.code === 'operation_stale';
      const expired = stale || error?.code === 'client_expired';
      if (first && reply && !expired && !isTemporary(first.outcome)) {
        // Return a proxy's response too, but make the next call try another endpoint.
        if (reply.foreign) this.#endpoints.leave(first.by.endpoint);
        else {
          this.#endpoints.stay(first.by.endpoint);
          // Other refusals happen before the cluster records the client.
          if ([undefined, 404, 409, 423].includes(error?.status)) {
            operation?.answered();
            // The uuid no longer holds the lock, so the earlier attempt released it.
            if (forgotten && call.path === '/lock/release')
              return { ...reply, body: { released: true, message: null }, softened: true };
          }
        }
        return reply;
      }
      if (error?.status === 410) gone = reply;
      // A pending request may be at a node that still has the events.
      if (gone && outcome && !older && tries >= this.#endpoints.count) return gone;
      const now = monotonic();
      if (error) call.onTrouble?.(error);
      endpoint = this.#endpoints.after(newer.endpoint);
      if (!outcome && now - start < window + grace) {
        // The request is waiting for the lock, or its node hangs. Send an overlapping request.
        if (now - start < window) retries.waited();
        else {
          retries.overdue(start + window);
          call.onTrouble?.(unanswered());
        }
        hedges += 1;
        uncertain = true;
        // Abort the older request after a delay, so that the next request is queued first.
        if (older) later(HANG, older.stop);
        older = newer;
        continue;
      }
      this.#endpoints.leave(newer.endpoint);
      const cut = reply?.foreign === true;
      // A proxy that closes waiting requests will do so again, so overlap the next request earlier.
      if (cut && now - start < window)
        overlapAfter = Math.max(OVERLAP_AFTER_MIN, Math.min(overlapAfter, (now - newer.sent) * 0.8));
      const limited = error?.status === 429;
      // True if the request had no effect. A proxy's 503 does not prove that.
      const undone = expired || limited || isNothingDone(error) || wasNeverSent(error);
      uncertain ||= stale || !undone;
      // Honour Retry-After only if it applies to every node: a 429 is about the client, and a
      // restored cluster refuses everywhere. Other errors are about one node.
      const least = limited || error?.code === 'restoring' ? (error.retryAfter ?? 0) : 0;
      const wait =
        call.once && !undone
          ? undefined
          : retries.failed(newer.sent, now, cut || broken, least, Math.random());
      if (expired) {
        operation?.restart();
        // An extension must not be applied twice. A uuid acquires and releases a lock only once.
        if (wait === undefined || (call.path === '/lock/extend' && (uncertain || tries > 1))) {
          throw errorOf('the outcome of an earlier attempt is unknown', {
            code: 'outcome_unknown',
            cause: error,
          });
        }
        forgotten ||= uncertain;
        older = undefined;
        tries = 0;
      }
      const failure = error ?? unanswered();
      const at = this.#endpoints.url(newer.endpoint, '');
      setbacks.delete(at);
      if (wait !== undefined) {
        setbacks.set(at, { code: failure.code, at: now });
        await pause(wait, end);
        continue;
      }
      if (gone) return gone;
      const others = [...setbacks].filter(([, setback]) => now - setback.at < SETBACK);
      if (others.length > 0)
        failure.message += `; other nodes: ${others.map(([url, { code }]) => `${url} (${code})`).join(', ')}`;
      if (reply) return reply;
      throw failure;
    }
  }

  #send(
    endpoint: number,
    path: string,
    init: Omit<FetchInit, 'signal'>,
    limit: number,
    end: AbortSignal,
  ): Try {
    const url = this.#endpoints.url(endpoint, path);
    const stop = new AbortController();
    return {
      endpoint,
      sent: monotonic(),
      outcome: exchange(this.#fetch, url, init, limit, stop, end),
      stop: () => {
        stop.abort();
      },
    };
  }
}

/**
 * Races two overlapping requests of one call. Resolves when either gets a response, the newer
 * request fails, or `patience` ms have passed. A failure of the older request is ignored.
 */
async function firstOf(
  newer: Try,
  older: Try | undefined,
  patience: number,
  end: AbortSignal,
): Promise<First | undefined> {
  const done = new AbortController();
  const unfollow = follow(done, end);
  const late = newer.outcome.then((outcome) => ({ outcome, by: newer }));
  const ways: Promise<First | undefined>[] = [late, pause(patience, done.signal).then(() => undefined)];
  if (older) {
    const answer = older.outcome.then((outcome) =>
      // A renewal may have finished the older request's operation.
      outcome.reply && !isTemporary(outcome) && outcome.error?.code !== 'operation_stale'
        ? { outcome, by: older }
        : late,
    );
    ways.push(answer);
  }
  try {
    return await Promise.race(ways);
  } finally {
    unfollow();
    done.abort();
  }
}

/**
 * Returns true if a retry may succeed: after the API's 429, 503 and 504 (also with `softFail`), and
 * after any error from a proxy that cannot reach its node.
 */
function isTemporary({ reply, error }: Outcome): boolean {
  const status = error?.status ?? 0;
  if (reply?.foreign && error?.code !== 'redirected')
    return status >= 500 || status === 429 || status === 408;
  // 410: another node may still have the events.
  return [410, 429, 503, 504].includes(status);
}
