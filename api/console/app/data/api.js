// Requests to the cluster. The browser adds the session cookie.

/** @import { Params } from './types.js' */

export const SESSION = '/console/session';
const READ_TIMEOUT_MS = 5000;
const WRITE_TIMEOUT_MS = 20_000;
/** A read that takes longer is sent a second time, in case its node hangs. */
const HEDGE_MS = 1500;
/** The pauses between the attempts of a read. A load balancer sends each to another node. */
const RETRY_PAUSES_MS = [50, 150, 400, 1000];

/** A request that failed. `status` is 0 if there was no response. */
export class Failure extends Error {
  /** @param {number} status @param {string} message @param {string} [code] */
  constructor(status, message, code) {
    super(message);
    this.status = status;
    this.code = code;
  }

  /** True if another node, or a later attempt, may succeed. */
  get isTransient() {
    return this.status === 0 || this.status === 429 || this.status >= 500;
  }
}

/**
 * Dispatches `refused` when the server does not accept the log-in for a request.
 * Every request names `tenant`, because another tab can replace the cookie with another tenant's.
 */
export const logIn = Object.assign(new EventTarget(), { tenant: '' });

/** @param {number} ms */
export const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Returns a query string without the empty values. @param {Params} params */
export function query(params) {
  const pairs = Object.entries(params).filter(([, value]) => value != null && value !== '');
  const text = pairs.map(([name, value]) => `${name}=${encodeURIComponent(`${value}`)}`).join('&');
  return text && `?${text}`;
}

/**
 * Sends a request once, and returns the body of the response. Rejects with a `Failure`.
 * @param {string} method @param {string} path @param {unknown} [body]
 * @param {Record<string, string>} [headers] @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
export async function call(method, path, body, headers, signal) {
  const isRead = method === 'GET';
  const timeout = AbortSignal.timeout(isRead ? READ_TIMEOUT_MS : WRITE_TIMEOUT_MS);
  const advice = isRead ? '' : ' The outcome is unknown: check it before you try again.';
  let response, text;
  try {
    // Relative, so that the console also works behind a proxy that puts it under another path.
    response = await fetch(`..${path}`, {
      method,
      // Without this, the browser makes equal requests wait for each other.
      cache: 'no-store',
      signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
      headers: {
        'X-Evermind-Console': '1',
        ...(logIn.tenant && { 'Evermind-Tenant': encodeURIComponent(logIn.tenant) }),
        ...(body ? { 'Content-Type': 'application/json' } : {}),
        ...headers,
      },
      body: body ? JSON.stringify(body) : undefined,
    });
    text = await response.text();
  } catch {
    throw new Failure(0, `The server did not respond.${advice}`);
  }
  const { ok, status } = response;
  let result;
  try {
    result = text ? JSON.parse(text) : undefined;
  } catch {
    throw new Failure(ok ? 502 : status, `A proxy responded with status ${status}.${advice}`);
  }
  if (ok) return result;
  // A wrong licence key is 401 too, with another code.
  if (['unauthorized', 'wrong_tenant'].includes(result?.code) && path !== SESSION) logIn.dispatchEvent(new CustomEvent('refused'));
  throw new Failure(status, result?.detail ?? `The server responded with status ${status}.${advice}`, result?.code);
}

/**
 * Repeats a request that is safe to repeat, up to 4 times, while its failure is transient.
 * @template T @param {() => Promise<T>} request @param {AbortSignal} [signal]
 */
export async function retry(request, signal) {
  for (const ms of RETRY_PAUSES_MS) {
    try {
      return await request();
    } catch (error) {
      if (signal?.aborted || !(error instanceof Failure && error.isTransient)) throw error;
    }
    await pause(ms);
  }
  return request();
}

/** Sends a read, and a second copy if the first is slow. @param {string} path @param {AbortSignal} [signal] @param {Record<string, string>} [headers] */
export function hedge(path, signal, headers) {
  const end = new AbortController();
  const send = () => call('GET', path, undefined, headers, AbortSignal.any([end.signal, signal ?? end.signal]));
  const first = send();
  // After `end`, the browser does not send the second copy.
  const second = pause(HEDGE_MS).then(send).catch(() => first);
  return Promise.race([first, second]).finally(() => end.abort());
}

/** @param {string} path @param {AbortSignal} [signal] @param {Record<string, string>} [headers] */
export const get = (path, signal, headers) => retry(() => hedge(path, signal, headers), signal);
