import dns from 'node:dns';
import { once } from 'node:events';
import http from 'node:http';
import net, { type Socket } from 'node:net';
import { json } from 'node:stream/consumers';
import tls from 'node:tls';

import { afterEach, expect, onTestFinished, test, vi } from 'vitest';

import { Evermind, type EvermindOptions } from '@evermind-sh/sdk';

import { type Asked, healthy } from '../harness/faked.ts';
import { apiKey, listen, listenWithTls, resolveTo } from '../harness/servers.ts';

/** Stands for the agent of a library, which may or may not use a proxy. */
class LibraryAgent extends http.Agent {
  readonly hosts = new Set<unknown>();

  override createConnection(options: http.ClientRequestArgs): Socket {
    this.hosts.add(options.host);
    return net.connect(options as net.NetConnectOpts);
  }
}

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

/** Answers like a healthy node, except for the requests that `ignores` selects. */
function node(ignores: (request: http.IncomingMessage) => boolean): http.RequestListener {
  return (request, response) => {
    if (ignores(request)) return;
    void json(request)
      .catch(() => ({}))
      .then((fields) => response.end(JSON.stringify(healthy({ path: request.url, fields } as Asked))));
  };
}

/** Returns a client whose timers run only when the test advances them. Its sockets are real. */
function paused(options: EvermindOptions): Evermind {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] });
  vi.spyOn(Math, 'random').mockReturnValue(0);
  return new Evermind({ apiKey, ...options });
}

/** Advances the clocks by `ms`, and returns the request that then arrives. */
async function requestAfter(ms: number, server: http.Server): Promise<http.IncomingMessage> {
  const arrival = once(server, 'request');
  await vi.advanceTimersByTimeAsync(ms);
  return (await arrival)[0] as http.IncomingMessage;
}

test.for([
  ['no agent', undefined],
  ["Node's agent", new http.Agent({ keepAlive: true })],
  ['an agent with one socket', new http.Agent({ keepAlive: true, maxSockets: 1 })],
  ["a library's agent", new LibraryAgent({ keepAlive: true })],
] as const)('with %s, a new connection follows an unanswered renewal', async ([, agent]) => {
  const server = http.createServer(node(({ url }) => url === '/lock/extend'));
  const { endpoint, sockets } = await listen(server);
  const evermind = paused({ endpoint, agent });
  await Promise.all([evermind.lock('k'), evermind.cluster(), evermind.cluster()]);
  await requestAfter(10_100, server);
  const old = [...sockets];
  expect(old.includes((await requestAfter(2_000, server)).socket)).toBe(false);
});

test.for([
  ["Node's agent", new http.Agent({ keepAlive: true })],
  ["a library's agent", new LibraryAgent({ keepAlive: true })],
] as const)('with %s, the next attempt goes to another address of the name', async ([, agent]) => {
  const server = http.createServer(node(({ url }) => url === '/lock/extend'));
  const { port } = new URL((await listen(server)).endpoint);
  const second = net.createServer((socket) => server.emit('connection', socket));
  await once(second.listen(Number(port), '127.0.0.2'), 'listening');
  onTestFinished(() => void second.close());
  resolveTo(['127.0.0.1', '127.0.0.2']);
  await paused({ endpoint: `http://locks.test:${port}`, agent }).lock('k');
  const first = await requestAfter(10_100, server);
  const next = await requestAfter(2_000, server);
  expect(next.socket.localAddress).not.toBe(first.socket.localAddress);
  expect(next.headers.host).toBe(`locks.test:${port}`);
  if (agent instanceof LibraryAgent) expect([...agent.hosts]).toEqual(['locks.test']);
});

test('a holder fails over while DNS is down, even to a name whose first look-up has failed', async () => {
  const [first, second] = [http.createServer(node(() => false)), http.createServer(node(() => false))];
  const endpoint = [
    (await listen(first)).endpoint.replace('127.0.0.1', 'first.test'),
    (await listen(second)).endpoint.replace('127.0.0.1', 'second.test'),
  ];
  const known = new Set(['first.test']);
  vi.spyOn(dns, 'lookup').mockImplementation((name, ...args: unknown[]) => {
    const done = args.at(-1) as (error: Error | null, results: object[]) => void;
    done(known.has(name) ? null : new Error('DNS is down'), [{ address: '127.0.0.1', family: 4 }]);
  });
  const lock = await paused({ endpoint }).lock('k');
  known.add('second.test');
  await requestAfter(10_100, first);
  while (lock.remaining() < 25_000) await new Promise(setImmediate);
  known.clear();
  first.close().closeAllConnections();
  expect((await requestAfter(10_100, second)).url).toBe('/lock/extend');
});

test('a handshake that takes 8 s renews the lock, and its connection is used again', async () => {
  const { server, cert: caFile } = await listenWithTls('IP:127.0.0.1');
  server.removeAllListeners('request').on(
    'request',
    node(() => false),
  );
  const gate = net.createServer({ pauseOnConnect: true });
  await once(gate.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void gate.close());
  const endpoint = `https://127.0.0.1:${(gate.address() as net.AddressInfo).port}`;
  gate.once('connection', (socket) => server.emit('connection', socket));
  server.prependOnceListener('request', (_, response) => response.setHeader('Connection', 'close'));
  const lock = await paused({ endpoint, caFile }).lock('k');
  const connection = once(gate, 'connection');
  await vi.advanceTimersByTimeAsync(10_000);
  const [stalled] = (await connection) as [Socket];
  await vi.advanceTimersByTimeAsync(8_000);
  server.emit('connection', stalled);
  const { socket } = await requestAfter(0, server);
  while (lock.remaining() < 20_000) await new Promise(setImmediate);
  expect((await requestAfter(2_100, server)).socket).toBe(socket);
});

test.for([
  // The attempts are 1 s apart, but both endpoints are skipped at the third.
  { paths: ['/a', '/b'], lease: 4_500, starts: [0, 1_000, 3_000, 4_000] },
  // The fourth attempt does not take the handshake of the first over.
  { paths: [''], lease: 15_000, starts: [0, 2_000, 4_000, 6_000] },
  // Until 10 s are left, each handshake gets the 5 s of its request.
  { paths: ['/a', '/b'], lease: 30_000, starts: [0, 5_000, 10_000, 12_000] },
])('handshakes that hang start at $starts', async ({ paths, lease, starts }) => {
  const { endpoint, server, cert: caFile } = await listenWithTls('IP:127.0.0.1');
  server.removeAllListeners('request').on('request', (_, response) => {
    const grant = {
      acquired: true,
      config: { key: 'k', lease },
      fencingToken: 7,
      waited: 0,
      expiresIn: Math.max(lease, 10_000),
    };
    response.setHeader('Connection', 'close').end(JSON.stringify(grant));
  });
  await paused({ endpoint: paths.map((path) => endpoint + path), caFile }).lock('k', { lease });
  const times: number[] = [];
  vi.spyOn(tls, 'connect').mockImplementation(() => {
    times.push(performance.now());
    return new tls.TLSSocket(new net.Socket());
  });
  while (times.length < starts.length && performance.now() < 60_000) {
    await vi.advanceTimersToNextTimerAsync();
    await new Promise(setImmediate);
  }
  expect(times.map((time) => time - (times[0] ?? 0))).toEqual(starts);
});
