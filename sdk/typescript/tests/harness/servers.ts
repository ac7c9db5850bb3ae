import { execFile } from 'node:child_process';
import dns from 'node:dns';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import type { RequestListener, Server } from 'node:http';
import { type ServerOptions, createServer as createTlsServer } from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

import { onTestFinished, vi } from 'vitest';

import { Evermind } from '@evermind-sh/sdk';

const run = promisify(execFile);
export const apiKey = 'evk_test';
export const empty: RequestListener = (_, response) => response.end('{}');

export async function listen(server: Server, scheme = 'http') {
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

/** Answers each DNS look-up with the current content of `addresses`. */
export function resolveTo(addresses: string[]): void {
  vi.spyOn(dns, 'lookup').mockImplementation((...args: unknown[]) => {
    const done = args.at(-1) as (error: null, results: object[]) => void;
    done(
      null,
      addresses.map((address) => ({ address, family: 4 })),
    );
  });
}

/** Starts a server with a self-signed certificate for `name`, which is in the file `cert`. */
export async function listenWithTls(name: string, options: ServerOptions = {}) {
  const directory = await mkdtemp(join(tmpdir(), 'evermind-tls-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const [key, cert] = [join(directory, 'key.pem'), join(directory, 'cert.pem')];
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test';
  const names = ['-addext', `subjectAltName=${name}`];
  await run('openssl', [...request.split(' '), ...names, '-keyout', key, '-out', cert]);
  const server = createTlsServer({ ...options, key: await readFile(key), cert: await readFile(cert) }, empty);
  return { ...(await listen(server, 'https')), key, cert, server };
}
