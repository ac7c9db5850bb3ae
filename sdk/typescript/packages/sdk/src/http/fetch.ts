import { type Fetch, type HttpResponse, type Send, type Sender, USER_AGENT } from './exchange.js';

/** Disables the `fetch` cache, unless the runtime rejects that option (workerd before 2024-11). */
function noStore(): { cache?: 'no-store' } {
  return typeof Request === 'function' && 'cache' in Request.prototype ? { cache: 'no-store' } : {};
}

/** Sends requests with `fetch`, or else with the global `fetch`. */
export function overFetch(fetch: Fetch | undefined): Sender {
  const send: Send = ({ endpoint, path, method, headers, body, onHead }, done) => {
    if ('isSecureContext' in globalThis) {
      // In a browser, these headers would fail the CORS check of an older node. Such a node never
      // reports that it leads.
      delete headers['traceparent'];
      if (!endpoint.isLeader) delete headers['Prefer'];
    } else headers['User-Agent'] = USER_AGENT;
    const stop = new AbortController();
    const exchange = async (): Promise<HttpResponse> => {
      // Looked up for each request, because tests and frameworks replace it.
      const call = fetch ?? (globalThis as unknown as { fetch: Fetch }).fetch;
      const response = await call(endpoint.url + path, {
        method,
        headers,
        body,
        ...noStore(),
        signal: stop.signal,
      });
      const head = { status: response.status, header: (name: string) => response.headers.get(name) };
      onHead?.(head);
      return {
        ...head,
        text: await response.text(),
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
  // No `defer`, because in edge runtimes a request belongs to the event that has sent it.
  return { send };
}
