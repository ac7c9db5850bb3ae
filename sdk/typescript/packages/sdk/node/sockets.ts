import { X509Certificate } from 'node:crypto';
import dns from 'node:dns';
import fs from 'node:fs';
import net from 'node:net';
import { scheduler } from 'node:timers/promises';
import tls from 'node:tls';
import { promisify } from 'node:util';

import type { Endpoint } from '../src/http/endpoint.js';
import { type HttpRequest, type Send, type Sender, type Trust, USER_AGENT } from '../src/http/exchange.js';
import { type Setting, fixedSetting, fileSetting } from '../src/setting.js';
import { Connection } from './connection.js';

/** The parts of an endpoint's URL, and the name of each lane's connection pool. */
interface Target {
  readonly url: URL;
  readonly host: string;
  readonly pathPrefix: string;
  readonly pools: Record<string, string>;
}

/**
 * Creates a sender that speaks HTTP/1.1 on `node:net` and `node:tls`, because the HTTP libraries take
 * more CPU time than the rest of the client (docs/internals/lab/2026-12-29-typescript-client.md).
 * It follows no redirect, and repeats no request: after a reset, the request may have taken effect.
 */
export function overSockets(trust: Trust): Sender {
  const context = secureContext(trust);
  const targets = new WeakMap<Endpoint, Target>();
  const send: Send = (request, done) => {
    const { endpoint, lane, once } = request;
    let target = targets.get(endpoint);
    if (!target) targets.set(endpoint, (target = targetOf(endpoint)));
    const { url, pools } = target;
    const pool = (pools[lane] ??= JSON.stringify([lane, url.origin, endpoint.address, trust]));
    // A request that cannot be repeated gets a new connection, which cannot be stale.
    const connection =
      (once ? undefined : Connection.reuse(pool, endpoint.lateSince[lane])) ??
      new Connection(pool, (onread) => connect(url, endpoint.address, context, onread));
    return connection.send(serialize(request, target), request, done);
  };
  // Unlike `setImmediate`, `scheduler.yield` is not replaced by fake timers.
  return { send, resolve, defer: (task) => scheduler.yield().then(task) };
}

async function resolve(name: string): Promise<string[]> {
  const results = await promisify(dns.lookup)(name, { all: true, hints: dns.ADDRCONFIG });
  return results.map(({ address }) => address);
}

function targetOf(endpoint: Endpoint): Target {
  const url = new URL(endpoint.url);
  return { url, host: url.host, pathPrefix: endpoint.url.slice(url.origin.length), pools: {} };
}

function connect(
  url: URL,
  address: string | undefined,
  context: Setting<tls.SecureContext | undefined>,
  onread: net.OnReadOpts,
): net.Socket {
  const name = url.hostname.replace(/^\[|\]$/g, '');
  const isSecure = url.protocol === 'https:';
  const options = { host: address ?? name, port: Number(url.port || (isSecure ? 443 : 80)), onread };
  if (!isSecure) return net.connect(options);
  const servername = net.isIP(name) ? undefined : name;
  const socket = tls.connect({ ...options, servername, secureContext: context.get() });
  return socket.on('error', () => {
    if (socket.authorizationError as unknown) context.reload();
  });
}

/** Returns the request as HTTP/1.1. Its path is URL-encoded, and its headers have been validated. */
function serialize({ method, path, headers, body }: HttpRequest, { host, pathPrefix }: Target): string {
  let head = `${method} ${pathPrefix}${path} HTTP/1.1\r\nHost: ${host}\r\nUser-Agent: ${USER_AGENT}\r\n`;
  for (const name in headers) head += `${name}: ${headers[name]}\r\n`;
  return body === null ? `${head}\r\n` : `${head}Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`;
}

function secureContext({ ca, caFile }: Trust): Setting<tls.SecureContext | undefined> {
  if (ca !== undefined) return fixedSetting(parseCertificates(ca));
  return caFile ? fileSetting(caFile, fs, parseCertificates) : fixedSetting(undefined);
}

function parseCertificates(pem: string): tls.SecureContext {
  try {
    // `createSecureContext` would ignore a truncated certificate.
    const blocks = pem.slice(pem.indexOf('-----BEGIN CERTIFICATE')).split(/(?=-----BEGIN CERTIFICATE)/);
    return tls.createSecureContext({ ca: blocks.map((block) => new X509Certificate(block).toString()) });
  } catch (cause) {
    throw new TypeError('the CA certificates are invalid: expected text in PEM format', { cause });
  }
}
