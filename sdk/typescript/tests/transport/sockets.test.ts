import { execFile } from 'node:child_process';
import dns from 'node:dns';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { type AddressInfo, type Socket, createServer as createTcpServer } from 'node:net';
import tls from 'node:tls';
import { promisify } from 'node:util';

import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';

import { createApiKey, Evermind } from '@evermind-sh/sdk';

import { apiKey, empty, listen, listenWithTls, resolveTo } from '../harness/servers.ts';
import { until } from '../harness/until.ts';

const run = promisify(execFile);

afterEach(() => {
  vi.unstubAllGlobals();
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

describe('in Node', () => {
  test('calls share a connection without fetch, except one that cannot be repeated', async () => {
    vi.stubGlobal('fetch', undefined);
    const { endpoint, sockets, evermind } = await listen(createServer(empty));
    for (let nth = 0; nth < 10; nth++) await evermind.cluster();
    const opened = sockets.length;
    expect(opened).toBeLessThan(5);
    await createApiKey({ licenceKey: 'evl_x', endpoint });
    expect(sockets).toHaveLength(opened + 1);
  });

  test('a call is repeated after a stale connection, and after half a response', async () => {
    let requests = 0;
    const server = createServer((request, response) => {
      if (++requests !== 2) response.end('{"whole":true}');
      else response.write('{', () => request.socket.destroy());
    });
    const { sockets, evermind } = await listen(server);
    await evermind.cluster();
    for (const socket of sockets) socket.destroy();
    expect(await evermind.cluster()).toEqual({ whole: true });
    expect(requests).toBe(3);
  });

  test('an endless response is an error, and its connection is closed', async () => {
    const server = createServer((_, response) => {
      const more = () => response.write(' '.repeat(1 << 20));
      response.on('drain', more);
      more();
    });
    const { sockets, evermind } = await listen(server);
    await expect(evermind.cluster()).rejects.toMatchObject({ code: 'not_understood' });
    await until('the connection is closed', () => sockets.every(({ destroyed }) => destroyed));
  });

  test("an endpoint's path prefix and a body outside ASCII are sent unchanged", async () => {
    const server = createServer((request, response) => {
      response.write(`{"released":true,"path":"${request.url ?? ''}","body":`);
      request.on('data', (chunk) => response.write(chunk)).on('end', () => response.end('}'));
    });
    const { endpoint } = await listen(server);
    const body = { key: 'ключ🔒', uuid: 'u' };
    const echo = await new Evermind({ apiKey, endpoint: `${endpoint}/locks/` }).release(body);
    expect(echo).toEqual({ released: true, path: '/locks/lock/release', body });
  });

  test('TLS trusts NODE_EXTRA_CA_CERTS, and an idle connection does not keep the process alive', async () => {
    const { endpoint, cert } = await listenWithTls('IP:127.0.0.1');

    await expect(createApiKey({ licenceKey: 'evl_x', endpoint })).rejects.toThrow(
      /self.signed.*hint: set EVERMIND_CA_FILE/,
    );
    const script = `
      import { Evermind } from '@evermind-sh/sdk';
      await new Evermind({ apiKey: 'evk_test', endpoint: '${endpoint}' }).cluster();
      await new Promise(setImmediate);
      console.log(process.getActiveResourcesInfo().filter((name) => /TCP|Timeout/.test(name)));`;
    const { stdout } = await run(process.execPath, ['--input-type=module', '--eval', script], {
      cwd: import.meta.dirname,
      env: { ...process.env, NODE_EXTRA_CA_CERTS: cert },
    });
    expect(stdout).toBe('[]\n');
  });
});

test('the CA file is read again, unless it is half written', async () => {
  const [old, current] = [await listenWithTls('IP:127.0.0.1'), await listenWithTls('IP:127.0.0.1')];
  const pem = await readFile(current.cert, 'utf8');
  vi.stubEnv('EVERMIND_CA_FILE', old.cert);
  const evermind = new Evermind({ apiKey, endpoint: current.endpoint, timeout: 60_000 });
  await expect(evermind.cluster()).rejects.toThrow(/self.signed/);
  await writeFile(old.cert, pem);
  await until('the certificate is trusted', () => evermind.cluster().then(Boolean, () => false));

  await writeFile(old.cert, pem.slice(0, 200));
  expect(() => new Evermind({ apiKey })).toThrow(/EVERMIND_CA_FILE: the CA certificates are invalid/);
  const real = performance.now.bind(performance);
  vi.spyOn(performance, 'now').mockImplementation(() => real() + 2_000);
  for (const socket of current.sockets) socket.destroy();
  current.server
    .removeAllListeners('request')
    .on('request', (_, response) => response.end('{"released":true}'));
  await evermind.release({ key: 'k', uuid: 'u' });
});

test('a client does not use a connection that only another client trusts', async () => {
  const { endpoint, cert, evermind } = await listenWithTls('IP:127.0.0.1');
  await new Evermind({ apiKey, endpoint, ca: await readFile(cert) }).cluster();
  await expect(evermind.cluster()).rejects.toThrow(/self.signed/);
});

test('each address of a name is an endpoint, and TLS verifies the name', async () => {
  const { endpoint, cert: caFile } = await listenWithTls('DNS:locks.test');
  const silent = createTcpServer().listen(Number(new URL(endpoint).port), '127.0.0.2');
  onTestFinished(() => void silent.close());
  resolveTo(['127.0.0.2', '127.0.0.1']);
  vi.spyOn(Math, 'random').mockReturnValue(0);
  const options = (name: string) => ({ caFile, endpoint: endpoint.replace('127.0.0.1', name) });
  await new Evermind({ ...options('locks.test'), apiKey, timeout: 60_000 }).cluster();
  resolveTo(['127.0.0.1']);
  await expect(createApiKey({ ...options('other.test'), licenceKey: 'evl_x' })).rejects.toThrow(/altnames/);
});

test('one handshake outlives its cancelled call, and serves the next call', async () => {
  const { server, cert: caFile } = await listenWithTls('IP:127.0.0.1');
  const paths: unknown[] = [];
  server.on('request', ({ url }) => paths.push(url));
  const stalled: Socket[] = [];
  const gate = createTcpServer({ pauseOnConnect: true }, (socket) => stalled.push(socket));
  await once(gate.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void gate.close());
  const endpoint = `https://127.0.0.1:${(gate.address() as AddressInfo).port}`;
  const evermind = new Evermind({ apiKey, endpoint, caFile, timeout: 60_000 });
  const connect = vi.spyOn(tls, 'connect');
  for (const key of ['a', 'b']) {
    const stop = new AbortController();
    const call = evermind.getLock({ key, signal: stop.signal });
    await once(gate, 'connection');
    stop.abort('enough');
    await expect(call).rejects.toBe('enough');
  }
  expect(connect.mock.results.map(({ value }) => (value as Socket).destroyed)).toEqual([false, true]);
  for (const socket of stalled) server.emit('connection', socket);
  await once(server, 'secureConnection');
  // The gate would stall a new connection.
  await evermind.cluster();
  expect(paths).toEqual(['/v1/cluster']);
});

test('a name is resolved again after a failure', async () => {
  const endpoint = (await listen(createServer(empty))).endpoint.replace('127.0.0.1', 'locks.test');
  const addresses = ['127.0.0.2'];
  resolveTo(addresses);
  await new Evermind({
    apiKey,
    endpoint,
    timeout: 60_000,
    onTrouble: () => addresses.fill('127.0.0.1'),
  }).cluster();
});

test('a look-up without a response ends at the time limit', async () => {
  vi.spyOn(dns, 'lookup').mockImplementation(() => undefined);
  const evermind = new Evermind({ apiKey, endpoint: 'http://locks.test', timeout: 100 });
  await expect(evermind.cluster()).rejects.toMatchObject({
    code: 'unreachable',
    message: expect.stringContaining('could not resolve locks.test') as string,
  });
});

test('a connection is not reused after the process was frozen', async () => {
  const { sockets, evermind } = await listen(createServer(empty));
  await evermind.cluster();
  sockets.length = 0;
  vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 600_000);
  await evermind.cluster();
  expect(sockets).not.toEqual([]);
});

test('a hedge uses no connection that was idle before its late request', async () => {
  let dropped: Socket[] = [];
  let ignored = 0;
  const server = createServer((request, response) => {
    if (dropped.includes(request.socket)) ignored += 1;
    else response.end('{}');
  });
  const { sockets, endpoint } = await listen(server);
  const evermind = new Evermind({ apiKey, endpoint, timeout: 60_000 });
  await Promise.all([evermind.cluster(), evermind.cluster()]);
  dropped = [...sockets];
  await evermind.cluster();
  expect(ignored).toBeLessThan(2);
});

test('a response counts if it has arrived, but is unread at the time limit', async () => {
  const server = createServer((_, response) => {
    response.end('{}', () => {
      // The next phase of the event loop would run the timers.
      setImmediate(() => vi.advanceTimersByTime(3_000));
    });
  });
  const { evermind } = await listen(server);
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  expect(await evermind.cluster()).toEqual({});
});
