import { execFile } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { createServer, type RequestListener, type Server } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';

import { createApiKey, Evermind } from '@evermind-sh/sdk';

import { until } from '../harness/until.ts';

const run = promisify(execFile);
const apiKey = 'evk_test';
const empty: RequestListener = (_, response) => response.end('{}');

afterEach(() => {
  vi.unstubAllGlobals();
});

async function listen(server: Server, scheme = 'http') {
  const sockets: Socket[] = [];
  server.on('connection', (socket: Socket) => sockets.push(socket));
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => {
    server.closeAllConnections();
    server.close();
  });
  const endpoint = `${scheme}://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { endpoint, sockets, evermind: new Evermind({ apiKey, endpoint }) };
}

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
      response.write(`{"path":"${request.url ?? ''}","body":`);
      request.on('data', (chunk) => response.write(chunk)).on('end', () => response.end('}'));
    });
    const { endpoint } = await listen(server);
    const body = { key: 'ключ🔒', uuid: 'u' };
    const echo = await new Evermind({ apiKey, endpoint: `${endpoint}/locks/` }).release(body);
    expect(echo).toEqual({ path: '/locks/lock/release', body });
  });

  test('TLS trusts NODE_EXTRA_CA_CERTS, and an idle connection does not keep the process alive', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'evermind-tls-'));
    onTestFinished(() => rm(directory, { recursive: true }));
    const [key, cert] = [join(directory, 'key.pem'), join(directory, 'cert.pem')];
    const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test';
    const names = ['-addext', 'subjectAltName=IP:127.0.0.1'];
    await run('openssl', [...request.split(' '), ...names, '-keyout', key, '-out', cert]);
    const server = createTlsServer({ key: await readFile(key), cert: await readFile(cert) }, empty);
    const { endpoint } = await listen(server, 'https');

    await expect(createApiKey({ licenceKey: 'evl_x', endpoint })).rejects.toThrow(/self.signed/);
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
