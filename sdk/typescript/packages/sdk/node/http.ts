import http from 'node:http';
import https from 'node:https';
import { scheduler } from 'node:timers/promises';

import { variable } from '../src/client/environment.js';
import type { Endpoint } from '../src/http/endpoint.js';
import type { Endpoints } from '../src/http/endpoints.js';
import { type Done, type HttpRequest, type Send, type Sender, COMMON_HEADERS } from '../src/http/sender.js';
import type { ConnectionOptions } from '../src/http/options.js';
import { authoritiesOf } from './authorities.js';
import { Dialer } from './dialer.js';
import { Pool, type PoolOptions } from './pool.js';
import { addressOf } from './proxy.js';
import { DnsResolver } from './resolver.js';

/** The largest response body, in bytes. */
const BODY_MAX = 8 * 1024 * 1024;

/** The default agents, by protocol. Clients share them, as a program may create one for each job. */
const pools: Record<string, Pool> = {};

/**
 * Creates a sender on `node:http` and `node:https`, with the application's `agent` or else our own. It
 * follows no redirect, and repeats no request: after a reset, the request may have taken effect.
 */
export function overHttp({ agent, ca, caFile }: ConnectionOptions): Sender {
  if (agent != null && typeof agent !== 'object') throw new TypeError('agent is not an http.Agent');
  const pem = ArrayBuffer.isView(ca) ? new TextDecoder().decode(ca) : ca;
  const trust = { ca: pem, caFile: caFile ?? variable('EVERMIND_CA_FILE') };
  const authorities = authoritiesOf(trust);
  const dialers = new WeakMap<Endpoint, Dialer>();

  function viaPool({ endpoint, once = false, isProbe = false }: HttpRequest, url: URL): PoolOptions {
    const pool = (pools[url.protocol] ??= new Pool(url.protocol));
    const dialer = dialers.get(endpoint) ?? new Dialer(endpoint, trust, authorities);
    dialers.set(endpoint, dialer);
    pool.closeSuspects(dialer, endpoint.lateSince);
    return { agent: pool, dialer, isExclusive: once, isProbe, dialing: {} };
  }

  const send: Send = (request, done) => {
    const { endpoint, method, body } = request;
    const url = new URL(endpoint.url);
    const pooled = agent ? undefined : viaPool(request, url);
    const forwarder = url.protocol === 'http:' ? pooled?.dialer.proxy : undefined;
    const headers: http.OutgoingHttpHeaders = {
      ...COMMON_HEADERS,
      ...request.headers,
      ...forwarder?.headers,
    };
    // Node adds no length to the body of a DELETE.
    if (body !== null) headers['Content-Length'] = Buffer.byteLength(body);
    if (request.once) headers['Connection'] = 'close';
    // Looked up for each request, because mocks and tracers replace the function.
    const outgoing = (url.protocol === 'https:' ? https : http).request({
      ...addressOf(url),
      ...(pooled ?? { agent: agent as http.Agent, ca: authorities.get()?.ca }),
      method,
      path: endpoint.url.slice(forwarder ? 0 : url.origin.length) + request.path,
      headers,
    });
    outgoing.on('response', (response) => {
      receive(request, response, done);
    });
    outgoing.on('error', (error: NodeJS.ErrnoException & { rawPacket?: unknown }) => {
      // A malformed response may repeat a secret of the request.
      delete error.rawPacket;
      if (/CERT|UNABLE_TO/.test(error.code ?? '')) authorities.reload();
      done(undefined, error);
    });
    if (request.isProbe) outgoing.on('socket', (socket) => socket.unref());
    outgoing.end(body ?? undefined);
    return () => {
      pooled?.dialing.abandon?.();
      outgoing.destroy();
    };
  };
  // An agent chooses the address itself.
  const resolverFor = agent ? undefined : (endpoints: Endpoints) => new DnsResolver(endpoints);
  // Unlike `setImmediate`, `scheduler.yield` is not replaced by fake timers.
  return { send, resolverFor, defer: (task) => scheduler.yield().then(task) };
}

function receive({ onHeard }: HttpRequest, response: http.IncomingMessage, done: Done): void {
  const head = {
    status: response.statusCode ?? 0,
    header: (name: string) => response.headers[name]?.toString(),
  };
  const chunks: Buffer[] = [];
  let bytes = 0;
  response.on('data', (chunk: Buffer) => {
    bytes += chunk.length;
    if (bytes > BODY_MAX) {
      done({ ...head, text: '' });
      response.destroy();
    } else if (onHeard && chunks.length === 0 && chunk.toString().trim() === '') onHeard(head);
    else chunks.push(chunk);
  });
  response.on('end', () => {
    done({ ...head, text: Buffer.concat(chunks).toString() });
  });
  response.on('error', (error) => {
    done(undefined, error);
  });
  onHeard?.(head);
}
