import { monotonic } from '../clock.js';
import { type EvermindError, errorOf, isNothingDone } from '../errors.js';
import { later } from '../timers.js';
import { Attempt } from './attempt.js';
import type { Call, Retry } from './call.js';
import type { Endpoints } from './endpoints.js';
import { type Reply, type Send, isQueued, isTemporary, unanswered, wasNeverSent } from './exchange.js';
import type { Operation } from './operations.js';
import { RetrySchedule } from './retry.js';
import type { Scope } from './scope.js';
import { type Part, hasLapsed, isDue, nextPart } from './window.js';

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
/** A connection that breaks after at least this many ms may have hit a proxy's idle timeout. */
const IDLE_CUT_MIN = 4_000;
/**
 * The time in ms without a response after which a request is also sent to another node (hedged).
 * Doubled for each further node.
 */
const HEDGE = 1_000;
/** Age in ms after which a node's failure is no longer reported, because it may have recovered. */
const SETBACK = 40_000;
/** The time in ms for which a replaced request of a wait stays open. */
const HANDOVER = 1_000;
/** The longest pause in ms of a waiting acquire in a hold-off, which an operator may end early. */
const HOLD_OFF_POLL = 5_000;

export const JSON_TYPE = { 'Content-Type': 'application/json' };

/** The settings that all calls of a client share. */
export interface Route {
  readonly endpoints: Endpoints;
  readonly headers: Record<string, string>;
  readonly send: Send;
  readonly onRetry: ((retry: Retry) => void) | undefined;
}

/** An attempt, with its endpoint and the part of the wait that it covers. */
interface Try {
  readonly attempt: Attempt;
  readonly endpoint: number;
  readonly part: Part | undefined;
  /** True if the request could not be part of a batch. */
  readonly alone: boolean | undefined;
}

/**
 * Sends the attempts of a call until one has a final response. See `Transport.call`. An acquire
 * that can wait has `claim`, which returns true if it has a wait slot. If it needs a slot and gets
 * none, its response is `queued`.
 */
export async function failover(
  route: Route,
  call: Call,
  operation: Operation | undefined,
  scope: Scope,
  claim?: () => boolean,
): Promise<Reply> {
  const { endpoints } = route;
  const { window = 0, grace = GRACE, hedge = HEDGE } = call;
  let { windowMax } = call;
  const limit = Math.min(window + grace, SLICE);
  const { method, path, once, onLate } = call;
  const type = call.body && JSON_TYPE;
  let body = call.body && !windowMax ? JSON.stringify(call.body) : null;

  const start = monotonic();
  const retries = new RetrySchedule(start, window);
  const several = endpoints.count > 1;
  // Each request of a watcher counts against the server's limit on watchers.
  const overlaps = !once && !(method === 'GET' && window > 0);
  // One endpoint can stand for several nodes: another connection may reach another one.
  const hedged = overlaps && (several || call.hedge !== undefined);
  let overlapAfter = several ? OVERLAP_AFTER : OVERLAP_AFTER_ALONE;
  let endpoint = endpoints.current;
  let older: Try | undefined;
  // The number of attempts with this operation number, and whether any may have taken effect.
  let tries = 0;
  let uncertain = false;
  // True if an earlier attempt may have reached the cluster. After a restore, the first ones do not.
  let reached = false;
  // True if the call may have taken effect under a client id whose record has expired.
  let forgotten = false;
  // The last failure of each node, because the final error may not be the root cause.
  let setbacks: Map<string, { code: string; at: number }> | undefined;
  // A 410 from a node that no longer has the requested events.
  let gone: Reply | undefined;
  let part: Part | undefined;
  let { alone } = call;
  // After a single request, which may be waiting, all requests of the call are single requests.
  const claimSlot = () => (alone = claim?.() ?? true);
  for (let hedges = 0; ;) {
    if (windowMax && (!part || isDue(part))) {
      part = nextPart(start + window, windowMax);
      body = JSON.stringify({ ...call.body, retryJitter: undefined, ...part.retries });
      operation?.renew();
    }
    scope.throwIfAborted();
    tries += 1;
    const base = endpoints.url(endpoint);
    // Several spreads in one object would take 8 % of the CPU time of a batched call.
    const headers = Object.assign(operation?.headers() ?? {}, route.headers, type);
    const attempt = new Attempt(
      route.send,
      { base, path, method, headers, body, once, alone, claimSlot, onLate },
      scope,
    );
    const newer: Try = { attempt, endpoint, part, alone };
    let patience = overlaps && window + grace > SLICE ? overlapAfter : Infinity;
    if (hedged && (hedges === 0 || monotonic() - start >= window)) {
      patience = Math.min(patience, hedge * 2 ** hedges);
    }
    // Most attempts are answered before their patience ends, and so need only one timer.
    if (patience >= limit) attempt.expireAfter(limit);
    await scope.until(patience < limit ? patience : Infinity, () => firstOf(newer, older) !== undefined);
    attempt.expireAfter(limit);
    scope.throwIfAborted();
    const first = firstOf(newer, older);
    // The wait goes on with its next part, which is due.
    if (first && isLapse(first)) continue;
    const outcome = first?.attempt.outcome;
    const { reply, error, broken = false } = outcome ?? {};
    if (first && reply && isQueued(reply)) {
      if (first.alone || !claimSlot()) return reply;
      // The node keeps the queue position until the acquire is repeated there as a single request.
      endpoint = first.endpoint;
      older = first === newer ? undefined : newer;
      retries.waited();
      continue;
    }
    // This request had no effect, but an earlier attempt may have.
    const stale = error?.code === 'operation_stale';
    const expired = stale || error?.code === 'client_expired';
    if (outcome && reply && !expired && !isTemporary(outcome)) {
      // Return a proxy's response too, but make the next call try another endpoint.
      if (reply.foreign) endpoints.leave(first.endpoint);
      else {
        endpoints.stay(first.endpoint);
        // Other refusals happen before the cluster records the client.
        if ([undefined, 404, 409, 423].includes(error?.status)) {
          operation?.answered();
          // The uuid no longer holds the lock, so the earlier attempt released it.
          if (forgotten && path === '/lock/release')
            return { ...reply, body: { released: true, message: null }, softened: true };
        }
      }
      return reply;
    }
    if (error?.status === 410) gone = reply;
    // A pending request may be at a node that still has the events.
    if (gone && outcome && !older && tries >= endpoints.count) return gone;
    const now = monotonic();
    if (error) call.onTrouble?.(error);
    endpoint = endpoints.after(newer.endpoint);
    if (!outcome && now - start < window + grace) {
      // The request is waiting for the lock, or its node hangs. Send an overlapping request.
      if (now - start < window) retries.waited();
      else {
        retries.overdue(start + window);
        const overdue = unanswered();
        call.onTrouble?.(overdue);
        report(route, call, base, overdue, 0);
      }
      hedges += 1;
      uncertain = true;
      // Abort the older request after a delay, so that the next request is queued first.
      const oldest = older?.attempt;
      if (oldest) later(HANDOVER, oldest.stop.bind(oldest));
      older = newer;
      // The unanswered request may be a stalled batch.
      alone = true;
      continue;
    }
    endpoints.leave(newer.endpoint);
    const cut = reply?.foreign === true;
    // A proxy that closes waiting requests will do so again, so overlap the next request earlier.
    const isIdleCut = broken && now - attempt.sent.monotonic >= IDLE_CUT_MIN;
    if ((cut || isIdleCut) && now - start < window)
      overlapAfter = Math.max(
        OVERLAP_AFTER_MIN,
        Math.min(overlapAfter, (now - attempt.sent.monotonic) * 0.8),
      );
    const limited = error?.status === 429;
    // True if the request had no effect. A proxy's 503 does not prove that.
    const undone = expired || limited || isNothingDone(error) || wasNeverSent(error);
    uncertain ||= stale || !undone;
    // Time in the hold-off after a restore counts as waiting, not as failing.
    let poll: number | undefined;
    if (error?.code === 'restoring' && now - start < window) {
      poll = Math.min(Math.max(error.retryAfter ?? 0, 1_000), HOLD_OFF_POLL, start + window - now);
      retries.waited();
      // The next request waits only for the time that is left.
      windowMax ??= window;
      part = undefined;
    }
    // Honour Retry-After only if it applies to every node: a 429 is about the client, and a
    // restored cluster refuses everywhere. Other errors are about one node.
    const least = limited || error?.code === 'restoring' ? (error.retryAfter ?? 0) : 0;
    const wait =
      once && !undone
        ? undefined
        : retries.failed(attempt.sent.monotonic, now, cut || broken, poll ?? least, Math.random());
    if (expired) {
      operation?.restart();
      // An extension must not be applied twice. A uuid acquires and releases a lock only once.
      if (wait === undefined || (path === '/lock/extend' && (uncertain || reached))) {
        throw errorOf('the outcome of an earlier attempt is unknown', {
          code: 'outcome_unknown',
          cause: error,
        });
      }
      forgotten ||= uncertain;
      older = undefined;
      tries = 0;
      reached = false;
    } else reached ||= error?.status !== 421 && !wasNeverSent(error);
    const failure = error ?? unanswered();
    (setbacks ??= new Map()).delete(base);
    if (wait !== undefined) {
      setbacks.set(base, { code: failure.code, at: now });
      report(route, call, base, failure, wait);
      await scope.until(wait);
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

/**
 * Returns the request that decides the next step among two overlapping requests of a call, if any.
 * A failure of the older request is ignored.
 */
function firstOf(newer: Try, older: Try | undefined): Try | undefined {
  if (newer.attempt.outcome) return newer;
  const outcome = older?.attempt.outcome;
  if (!older || !outcome?.reply || isTemporary(outcome) || isLapse(older)) return undefined;
  // A renewal may have finished the older request's operation.
  return outcome.error?.code === 'operation_stale' ? undefined : older;
}

/** Returns true if a refusal only ends one part of a longer wait. */
function isLapse({ attempt, part }: Try): boolean {
  return attempt.outcome?.error?.code === 'lock_held' && hasLapsed(part);
}

function report(route: Route, call: Call, endpoint: string, error: EvermindError, delay: number): void {
  route.onRetry?.({ error, endpoint, path: call.path.replace(/\?.*/, ''), delay });
}
