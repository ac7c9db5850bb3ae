import { type Moment, moment } from '../clock.js';
import type { Problem } from '../contract.js';
import { type EvermindError, errorOf } from '../errors.js';
import { follow } from '../timers.js';

/** The subset of `fetch` that the client uses. */
export type Fetch = (url: string, init: FetchInit) => Promise<Response>;

/** The request options that the client passes to {@link Fetch}. */
export interface FetchInit {
  readonly method: string;
  readonly headers: Record<string, string>;
  readonly body: string | null;
  readonly signal: AbortSignal;
  /** Disables the `fetch` cache, which Next.js would use. Missing if the runtime lacks support. */
  readonly cache?: 'no-store';
}

/** A parsed HTTP response from a node or a proxy, with its send and receive times. */
export interface Reply {
  /** The parsed body, for errors too. */
  readonly body: unknown;
  /** The error in the response, even if `softFail` sent it with HTTP 200. */
  readonly error: EvermindError | undefined;
  /** True if the response is not from Evermind but from another server, such as a proxy. */
  readonly foreign: boolean;
  /** True if `error` is not thrown: with `softFail`, or if an earlier attempt released the lock. */
  readonly softened: boolean;
  /** The moment before the request was sent. */
  readonly sent: Moment;
  /** The moment after the response arrived. */
  readonly received: Moment;
}

/** Disables the `fetch` cache, unless the runtime rejects that option (workerd before 2024-11). */
const NO_STORE =
  typeof Request === 'function' && 'cache' in Request.prototype ? ({ cache: 'no-store' } as const) : {};

/** The outcome of one attempt. */
export interface Outcome {
  /** The response, if there was one. */
  readonly reply?: Reply;
  /** The error in the response, or the reason why there is none. */
  readonly error: EvermindError | undefined;
  /** The connection broke or was refused. */
  readonly broken: boolean;
}

/**
 * Sends a request once and reads the response. Gives up after `limit` ms, or when `end` or `stop`
 * is aborted. Never rejects.
 */
export async function exchange(
  fetch: Fetch | undefined,
  url: string,
  init: Omit<FetchInit, 'signal'>,
  limit: number,
  stop: AbortController,
  end: AbortSignal,
): Promise<Outcome> {
  const unfollow = follow(stop, end);
  const timer = setTimeout(() => {
    stop.abort();
  }, limit);
  const sent = moment();
  try {
    // Looked up for each request, because tests and frameworks replace it.
    const send = fetch ?? (globalThis as unknown as { fetch: Fetch }).fetch;
    const response = await send(url, { ...init, ...NO_STORE, signal: stop.signal });
    const reply = read(url, response, await response.text(), sent);
    return { reply, error: reply.error, broken: false };
  } catch (cause) {
    const late = stop.signal.aborted && !end.aborted;
    return { error: late ? unanswered() : unreachable(url, cause), broken: !late };
  } finally {
    clearTimeout(timer);
    unfollow();
  }
}

/** The error of a call that timed out. */
export function unanswered(): EvermindError {
  return errorOf('no node answered in time', { code: 'unreachable' });
}

function unreachable(url: string, cause: unknown): EvermindError {
  // Node's message is only "fetch failed". The reason is in its cause.
  const { message, cause: inner } = (cause ?? {}) as {
    message?: string;
    cause?: { message?: string; code?: string };
  };
  // If several addresses failed, there is a code but no message.
  const why = [inner?.message, inner?.code, message].find(Boolean) ?? String(cause);
  return errorOf(`no node answered: ${new URL(url).origin}: ${why}`, { code: 'unreachable', cause });
}

/** Returns true if all the named fields of the response are finite numbers. */
export function hasNumbers({ body }: Reply, ...names: string[]): boolean {
  const numbers = (body ?? {}) as Record<string, unknown>;
  return names.every((name) => Number.isFinite(numbers[name]));
}

/** Creates the error for a successful response that lacks the expected fields. */
export function notUnderstood(): EvermindError {
  return errorOf('the response is not from an Evermind node', { code: 'not_understood' });
}

/** Returns true if the connection was refused. Only some runtimes report this. */
export function wasNeverSent(error: EvermindError | undefined): boolean {
  const cause = error?.cause as { cause?: { code?: unknown } } | undefined;
  return cause?.cause?.code === 'ECONNREFUSED';
}

function read(url: string, response: Response, text: string, sent: Moment): Reply {
  const received = moment();
  const body = parse(text);
  const problem = typeof body?.['code'] === 'string' ? (body as Problem) : undefined;
  const ok = response.ok && !problem;
  const understood = body !== undefined || response.status === 204;
  const answer = { body, softened: response.ok && problem !== undefined, sent, received };
  if (ok && understood) return { ...answer, foreign: false, error: undefined };
  const status = problem?.status ?? response.status;
  const seconds = Number(response.headers.get('Retry-After') ?? NaN);
  let message = problem?.message ?? `HTTP ${status} without an Evermind error`;
  // Without a code the response is from another server, for example a proxy.
  let code = problem?.code ?? (ok ? 'not_understood' : `http_${status}`);
  if (response.redirected) {
    // The redirect turned a POST into a GET, and another origin does not receive the API key.
    const [from, to] = [new URL(url).origin, new URL(response.url).origin];
    message = `${from} redirects to ${to}: use the redirect's target as the endpoint (${message})`;
    code = 'redirected';
  }
  const error = errorOf(message, {
    code,
    status,
    requestId: problem?.requestId,
    retryAfter: seconds >= 0 ? seconds * 1000 : undefined,
    body: problem ?? text,
  });
  return { ...answer, foreign: !problem, error };
}

function parse(text: string): Record<string, unknown> | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : undefined;
  } catch {
    return undefined;
  }
}
