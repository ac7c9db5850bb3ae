import { readFile } from 'node:fs/promises';
import http, { createServer } from 'node:http';
import https from 'node:https';
import { connect } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { inspect } from 'node:util';

import { afterEach, expect, test, vi } from 'vitest';

import { Evermind } from '@evermind-sh/sdk';

import { apiKey, empty, listen, listenWithTls } from '../harness/servers.ts';

const BASIC = `Basic ${btoa('me:s@cret')}`;

afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

/** Starts a proxy, and names it in the environment. It answers plain requests itself. */
async function useProxy(password = 's%40cret') {
  const targets: unknown[] = [];
  const server = createServer(({ url, headers }, response) => {
    targets.push(url);
    response.writeHead(headers['proxy-authorization'] === BASIC ? 200 : 407).end('{}');
  }).on('connect', ({ url = '', headers }, socket) => {
    targets.push(url);
    socket.on('error', () => undefined);
    if (headers['proxy-authorization'] !== BASIC) socket.end('HTTP/1.1 407 No\r\n\r\n');
    else {
      socket.write('HTTP/1.1 200 OK\r\n\r\n');
      const upstream = connect(Number(url.split(':')[1]), '127.0.0.1').on('error', () => undefined);
      socket.pipe(upstream).pipe(socket);
    }
  });
  const url = (await listen(server)).endpoint.replace('//', `//me:${password}@`);
  const variables = { NODE_USE_ENV_PROXY: '1', https_proxy: url, http_proxy: url, no_proxy: 'other.test' };
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
  return targets;
}

test('TLS goes through one tunnel, and verifies the name of the endpoint', async () => {
  const { endpoint, cert: caFile } = await listenWithTls('DNS:locks.test');
  const targets = await useProxy();
  const clientOf = (name: string) =>
    new Evermind({ apiKey, caFile, endpoint: endpoint.replace('127.0.0.1', name) });
  await clientOf('locks.test').cluster();
  await clientOf('locks.test').cluster();
  expect(targets).toEqual([`locks.test:${new URL(endpoint).port}`]);
  await expect(clientOf('wrong.test').cluster()).rejects.toThrow(/altnames/);
});

test('a plain request is forwarded with its whole URL', async () => {
  const targets = await useProxy();
  await new Evermind({ apiKey, endpoint: 'http://locks.test/a' }).cluster();
  expect(targets).toEqual(['http://locks.test/a/v1/cluster']);
});

test("a proxy's refusal fails the call at once, and no error has the password", async () => {
  const targets = await useProxy('hunter2');
  const options = { apiKey, endpoint: 'https://locks.test', timeout: 60_000 };
  const text = inspect(await new Evermind(options).cluster().catch((error: unknown) => error), { depth: 9 });
  expect(text).toContain('refused the tunnel: HTTP 407');
  expect(text).not.toContain('hunter2');
  expect(targets).toHaveLength(1);
  for (const url of ['socks5://me:hunter2@proxy', 'http://me:1234/x@proxy', 'me:1234#x@proxy']) {
    vi.stubEnv('https_proxy', url);
    expect(() => new Evermind(options)).toThrow(/^invalid HTTPS_PROXY: expected http:\/\/host:port$/);
  }
});

test.for([
  ['NODE_USE_ENV_PROXY', '', 'locks.test', false],
  ['no_proxy', 'a', '127.0.0.1', false],
  ['no_proxy', 'a', 'localhost', false],
  ['no_proxy', '*', 'locks.test', false],
  ['no_proxy', 'a, .test', 'locks.test', false],
  ['no_proxy', 'locks.test:1', 'locks.test', false],
  ['no_proxy', '0.0.0.0-0.0.0.9', '0.0.0.0', false],
  ['no_proxy', '0.0.0.0/8', '0.0.0.0', false],
  ['no_proxy', '::/64', '[::]', false],
  ['no_proxy', '10.0.0.0/8,::/0,0.0.0.0/33,0.0.0.0/', '0.0.0.0', true],
  ['no_proxy', 'fd00::/8,0.0.0.0/0', '[::]', true],
  ['no_proxy', '0.0.0.0/0', 'locks.test', true],
  ['no_proxy', 'locks.test:2,ocks.test', 'locks.test', true],
] as const)('with %s=%s, %s is proxied: %s', async ([name, value, host, isProxied]) => {
  const targets = await useProxy();
  vi.stubEnv(name, value);
  const evermind = new Evermind({ apiKey, endpoint: `http://${host}:1`, timeout: isProxied ? 60_000 : 200 });
  await evermind.cluster().catch(() => undefined);
  expect(targets.length > 0).toBe(isProxied);
});

test('an agent presents a client certificate, and the CA file still applies', async () => {
  const identity = await listenWithTls('DNS:client.test');
  const [cert, key] = [await readFile(identity.cert), await readFile(identity.key)];
  const { endpoint, cert: caFile } = await listenWithTls('IP:127.0.0.1', { requestCert: true, ca: cert });
  await expect(new Evermind({ apiKey, endpoint, caFile }).cluster()).rejects.toMatchObject({
    code: 'unreachable',
  });
  const agent = new https.Agent({ keepAlive: true, cert, key });
  expect(await new Evermind({ apiKey, endpoint, caFile, agent }).cluster()).toEqual({});
});

test('a new connection resumes the TLS session', async () => {
  const { endpoint, cert: caFile, server } = await listenWithTls('IP:127.0.0.1');
  const resumed: boolean[] = [];
  server.on('secureConnection', (socket: TLSSocket) => resumed.push(socket.isSessionReused()));
  const evermind = new Evermind({ apiKey, endpoint, caFile, timeout: 60_000 });
  await evermind.cluster();
  server.closeAllConnections();
  await evermind.cluster();
  expect([resumed[0], resumed.at(-1)]).toEqual([false, true]);
});

test('a port without TLS moves the call, or fails it at once', async () => {
  const { endpoint } = await listen(createServer(empty));
  const wrong = endpoint.replace('http', 'https');
  vi.spyOn(Math, 'random').mockReturnValue(0);
  await new Evermind({ apiKey, endpoint: [wrong, endpoint] }).cluster();
  await expect(new Evermind({ apiKey, endpoint: wrong, timeout: 86_400_000 }).cluster()).rejects.toThrow(
    /SSL/,
  );
});

test('a mock or a tracer sees each request', async () => {
  const { evermind } = await listen(createServer(empty));
  const request = vi.spyOn(http, 'request');
  await evermind.cluster();
  expect(request.mock.calls[0]).toMatchObject([
    { path: '/v1/cluster', headers: { 'Accept-Encoding': 'identity' } },
  ]);
});
