// Replaces `src/http/native.ts` in the build for Node. It writes HTTP/1.1 to a socket, because
// `node:http` adds about 30 % to the latency of a call to a local cluster, and `fetch` much more.
import type { HttpResponse, Send, Sender } from '../src/http/exchange.js';
import { Connection } from './connection.js';
import type { Parser } from './parser.js';

/** Bound early, so that the fake timers of an application's tests do not hold requests back. */
const defer = setImmediate;

function responseOf({ status, text, headers }: Parser, base: string): HttpResponse {
  const location = status >= 300 && status < 400 && headers.get('location');
  return {
    status,
    text,
    header: (name) => headers.get(name),
    redirect: location && URL.canParse(location, base) ? new URL(location, base).origin : undefined,
  };
}

/**
 * Creates a sender that uses `node:net` and `node:tls`. It follows no redirect, and repeats no
 * request: after a reset on a reused connection, the request may have taken effect. Paths and
 * headers are not escaped, so their sources must allow only printable ASCII.
 */
export function native(): Sender {
  const urls = new Map<string, URL>();
  const send: Send = ({ base, path, method, headers, body, once }, done) => {
    let url = urls.get(base);
    if (!url) urls.set(base, (url = new URL(base)));
    let head = `${method} ${base.slice(url.origin.length)}${path} HTTP/1.1\r\nHost: ${url.host}\r\n`;
    // Some firewalls refuse requests without it.
    head += 'User-Agent: evermind-sdk\r\n';
    for (const [name, value] of Object.entries(headers)) head += `${name}: ${value}\r\n`;
    if (body !== null) head += `Content-Length: ${Buffer.byteLength(body)}\r\n`;
    try {
      // A request that cannot be repeated gets a new connection, which cannot be stale.
      const connection = once ? new Connection(url) : Connection.to(url);
      return connection.send(`${head}\r\n${body ?? ''}`, (response, cause) => {
        done(response && responseOf(response, base), cause);
      });
    } catch (cause) {
      const failure = defer(done, undefined, cause);
      return () => {
        clearImmediate(failure);
      };
    }
  };
  return { send, defer };
}
