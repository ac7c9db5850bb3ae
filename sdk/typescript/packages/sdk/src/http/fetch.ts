import type { Fetch, HttpResponse, Send, Sender } from './exchange.js';

/** Disables the `fetch` cache, unless the runtime rejects that option (workerd before 2024-11). */
function noStore(): { cache?: 'no-store' } {
  return typeof Request === 'function' && 'cache' in Request.prototype ? { cache: 'no-store' } : {};
}

/** Sends requests with `fetch`, or else with the global `fetch`. */
export function overFetch(fetch: Fetch | undefined): Sender {
  const send: Send = ({ base, path, method, headers, body }, done) => {
    const stop = new AbortController();
    const exchange = async (): Promise<HttpResponse> => {
      // Looked up for each request, because tests and frameworks replace it.
      const call = fetch ?? (globalThis as unknown as { fetch: Fetch }).fetch;
      const response = await call(base + path, { method, headers, body, ...noStore(), signal: stop.signal });
      return {
        status: response.status,
        text: await response.text(),
        header: (name) => response.headers.get(name),
        redirect: response.redirected ? new URL(response.url).origin : undefined,
      };
    };
    exchange().then(done, (cause: unknown) => {
      done(undefined, cause);
    });
    return () => {
      stop.abort();
    };
  };
  // A microtask, because in edge runtimes a request belongs to the event that has sent it.
  return { send, defer: (task) => Promise.resolve().then(task) };
}
