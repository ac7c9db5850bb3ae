// Replaces `src/http/native.ts` in the build for Node, where `fetch` takes five times the CPU time.
import http from 'node:http';
import https from 'node:https';
import { urlToHttpOptions } from 'node:url';

import type { Send, Sender } from '../src/http/exchange.js';

/** The largest response body in bytes. A larger body is discarded. */
const RESPONSE_MAX = 8 * 1024 * 1024;
/**
 * Idle time in ms after which a connection is closed. Shorter than the idle timeouts of nodes and
 * proxies (5 s or more), so that a request is rarely sent on a connection that they are closing.
 */
const IDLE_MAX = 4_000;

/** The connection pools of all clients. Idle connections do not keep the process alive. */
const POOL = { keepAlive: true, timeout: IDLE_MAX };
const PLAIN = { client: http, agent: new http.Agent(POOL) };
const SECURE = { client: https, agent: new https.Agent(POOL) };

/** Bound early, so that the fake timers of an application's tests do not hold requests back. */
const defer = setImmediate;

function parse(base: string) {
  const url = new URL(base);
  const { hostname, port } = urlToHttpOptions(url);
  const prefix = base.slice(url.origin.length);
  return { ...(url.protocol === 'https:' ? SECURE : PLAIN), hostname, port, prefix };
}

/** Returns the origin to which a response redirects, if it does. */
function redirectOf({ statusCode = 0, headers: { location } }: http.IncomingMessage, base: string) {
  const redirects = statusCode >= 300 && statusCode < 400 && location && URL.canParse(location, base);
  return redirects ? new URL(location, base).origin : undefined;
}

/**
 * Creates a sender that uses `node:http` and `node:https`. It follows no redirect, and repeats no
 * request: after a reset on a reused connection, the request may have taken effect.
 */
export function native(): Sender {
  const targets = new Map<string, ReturnType<typeof parse>>();
  const send: Send = ({ base, path, method, headers, body, once }, done) => {
    let target = targets.get(base);
    if (!target) targets.set(base, (target = parse(base)));
    const { client, agent, hostname, port, prefix } = target;
    const request = client.request({
      hostname,
      port,
      method,
      path: prefix + path,
      headers,
      // A request that cannot be repeated gets a new connection, which cannot be stale.
      agent: once ? false : agent,
    });
    // Some firewalls refuse requests without it.
    request.setHeader('User-Agent', 'evermind-sdk');
    // Node omits the length for DELETE.
    if (body !== null) request.setHeader('Content-Length', Buffer.byteLength(body));
    const fail = (cause: unknown) => {
      done(undefined, cause);
    };
    request.on('error', fail);
    request.on('response', (response) => {
      const status = response.statusCode ?? 0;
      const chunks: Buffer[] = [];
      let size = 0;
      const finish = () => {
        done({
          status,
          text: size > RESPONSE_MAX ? '' : Buffer.concat(chunks).toString(),
          header: (name) => response.headers[name]?.toString(),
          redirect: status < 300 ? undefined : redirectOf(response, base),
        });
      };
      response.on('error', fail);
      response.on('end', finish);
      response.on('data', (chunk: Buffer) => {
        size += chunk.length;
        chunks.push(chunk);
        if (size <= RESPONSE_MAX) return;
        finish();
        request.destroy();
      });
    });
    request.end(body ?? undefined);
    return () => {
      request.destroy();
    };
  };
  return { send, defer };
}
