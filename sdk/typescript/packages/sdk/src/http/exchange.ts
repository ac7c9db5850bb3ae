import { type Moment, moment } from '../clock.js';
import type { Problem } from '../contract.js';
import { type EvermindError, errorOf } from '../errors.js';
import { redact } from './secrets.js';

/** The status of an acquire that has to wait, and must be repeated as a single request to do so. */
export const QUEUED = 202;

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

/** A request to one endpoint. */
export interface HttpRequest extends Pick<FetchInit, 'method' | 'headers' | 'body'> {
  /** The endpoint's URL, without a trailing slash. */
  readonly base: string;
  readonly path: string;
  /** True if the request will not be repeated after a failure. */
  readonly once?: boolean | undefined;
  /** True to avoid a batch. Only an acquire is then certain to be a single request. */
  readonly alone?: boolean | undefined;
  /** Called before a single request is sent. If it returns false, the response is {@link QUEUED}. */
  readonly claimSlot?: (() => boolean) | undefined;
  /** Called if the request succeeds in its batch after it was cancelled. */
  readonly onLate?: (() => void) | undefined;
}

/** A complete response, before its body is parsed. */
export interface HttpResponse {
  readonly status: number;
  readonly text: string;
  /** The parsed body of an operation in a batch, which replaces `text`. */
  readonly json?: Record<string, unknown> | undefined;
  /** Returns the value of a header, whose name is in lower case. */
  readonly header: (name: string) => string | null | undefined;
  /** The origin to which the request was redirected, if any. */
  readonly redirect?: string | undefined;
}

/** Takes the response to a request, or the cause of its failure. Only the first call counts. */
export type Done = (response: HttpResponse | undefined, cause?: unknown) => void;

/** Sends a request once, and later calls `done` with its outcome. Returns a function that cancels it. */
export type Send = (request: HttpRequest, done: Done) => () => void;

/** The way in which a runtime sends requests. */
export interface Sender {
  readonly send: Send;
  /** Runs `task` at the end of this turn of the event loop, without a timer. */
  readonly defer: (task: () => void) => unknown;
}

/** The outcome of one attempt. */
export interface Outcome {
  /** The response, if there was one. */
  readonly reply?: Reply;
  /** The error in the response, or the reason why there is none. */
  readonly error: EvermindError | undefined;
  /** The connection broke or was refused. */
  readonly broken: boolean;
}

/** The error of a call that timed out. */
export function unanswered(): EvermindError {
  return errorOf('no node answered in time', { code: 'unreachable' });
}

/** The error of a request whose connection broke or was refused. */
export function unreachable(url: string, cause: unknown): EvermindError {
  // The message of Node's `fetch` is only "fetch failed". The reason is in its cause.
  const {
    message,
    code,
    rawPacket,
    cause: inner,
  } = (cause ?? {}) as {
    message?: string;
    code?: string;
    rawPacket?: unknown;
    cause?: { message?: string; code?: string; data?: unknown };
  };
  // If several addresses failed, there is a code but no message.
  const why = [inner?.message, inner?.code, message, code].find(Boolean) ?? String(cause);
  // The errors of Node's HTTP parsers include the response, which may have a secret.
  if (rawPacket ?? inner?.data) cause = why;
  return errorOf(`no node answered: ${new URL(url).origin}: ${why}`, { code: 'unreachable', cause });
}

/** Returns true if all the named fields of the response are finite numbers. */
export function hasNumbers({ body }: Reply, ...names: string[]): boolean {
  const numbers = (body ?? {}) as Record<string, unknown>;
  return names.every((name) => Number.isFinite(numbers[name]));
}

/** Returns true if an acquire has to wait. See {@link QUEUED}. */
export function isQueued({ body }: Reply): boolean {
  return (body as { queued?: unknown } | undefined)?.queued === true;
}

/** Creates the error for a successful response that lacks the expected fields. */
export function notUnderstood(): EvermindError {
  return errorOf('the response is not from an Evermind node', { code: 'not_understood' });
}

/** Returns true if the connection was refused. Only some runtimes report this. */
export function wasNeverSent(error: EvermindError | undefined): boolean {
  const cause = error?.cause as { code?: unknown; cause?: { code?: unknown } } | undefined;
  return (cause?.cause ?? cause)?.code === 'ECONNREFUSED';
}

/**
 * Returns true if a retry may succeed: after the API's 429, 503 and 504 (also with `softFail`), and
 * after any error from a proxy that cannot reach its node.
 */
export function isTemporary({ reply, error }: Outcome): boolean {
  const status = error?.status ?? 0;
  if (reply?.foreign && error?.code !== 'redirected')
    return status >= 500 || status === 429 || status === 408;
  // 410: another node may still have the events. 421: it may belong to the client's cluster.
  return [410, 421, 429, 503, 504].includes(status);
}

/** Parses the response to a request that was sent at `sent`. */
export function read(request: HttpRequest, response: HttpResponse, sent: Moment): Reply {
  const { text, redirect } = response;
  const success = response.status >= 200 && response.status < 300;
  const received = moment();
  const body = response.json ?? parse(text);
  const problem = typeof body?.['code'] === 'string' ? (body as Problem) : undefined;
  const ok = success && !problem;
  const understood = body !== undefined || response.status === 204;
  if (ok && understood) return { body, error: undefined, foreign: false, softened: false, sent, received };
  const status = problem?.status ?? response.status;
  const seconds = Number(response.header('retry-after') ?? NaN);
  let message = problem?.message ?? `HTTP ${status} without an Evermind error`;
  // Without a code the response is from another server, for example a proxy.
  let code = problem?.code ?? (ok ? 'not_understood' : `http_${status}`);
  if (code === 'wrong_cluster')
    message += '; hint: check the endpoints, or restart the client if its cluster was replaced';
  if (redirect) {
    // A redirect turns a POST into a GET, and another origin must not receive the API key.
    message = `${new URL(request.base).origin} redirects to ${redirect}: use the redirect's target as the endpoint (${message})`;
    code = 'redirected';
  }
  const details = {
    code,
    status,
    requestId: problem?.requestId,
    retryAfter: seconds >= 0 ? seconds * 1000 : undefined,
    body: problem ?? text,
  };
  // A proxy or another server may repeat the request in its response.
  const key =
    request.headers['Authorization']?.slice('Bearer '.length) ??
    (parse(request.body ?? '')?.['apiKey'] as string | undefined) ??
    '';
  const error = errorOf(redact(message, key), redact(details, key));
  return { body, error, foreign: !problem, softened: success && problem !== undefined, sent, received };
}

/** Parses a JSON object or array, or returns undefined. */
export function parse(text: string): Record<string, unknown> | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : undefined;
  } catch {
    return undefined;
  }
}
