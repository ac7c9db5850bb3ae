import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

import { onTestFinished } from 'vitest';

import { freePort } from '../../harness/ports.ts';
import { until } from '../../harness/until.ts';

const run = promisify(execFile);

/**
 * Starts HAProxy for the current test, and returns its URL. It is configured as in the manual, but
 * terminates TLS with a self-signed certificate.
 */
export async function haproxy(endpoints: readonly string[]): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'evermind-haproxy-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test';
  await run('openssl', [...request.split(' '), '-keyout', 'proxy.crt.key', '-out', 'proxy.crt'], {
    cwd: directory,
  });
  const port = await freePort();
  const servers = (check: string) =>
    endpoints.map((url, n) => `server n${n} ${new URL(url).host} ${check}`).join('\n');
  await writeFile(
    join(directory, 'haproxy.cfg'),
    `defaults
      mode http
      timeout connect 1s
      timeout client 60s
      timeout server 60s
      option redispatch 1
      option http-no-delay
      option abortonclose
      option httpchk GET /readyz
    listen http
      bind 127.0.0.1:${port} ssl crt proxy.crt alpn h2,http/1.1
      use_backend unchecked if { nbsrv(http) eq 0 }
      ${servers('check inter 1s')}
    backend unchecked
      ${servers('no-check')}\n`,
  );
  const child = spawn('haproxy', ['-db', '-f', 'haproxy.cfg'], {
    cwd: directory,
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  let stderr = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => (stderr += text));
  await once(child, 'spawn');
  onTestFinished(() => void child.kill());
  await until('HAProxy listens', () => {
    if (child.exitCode !== null) throw new Error(`HAProxy did not start:\n${stderr}`);
    const socket = connect(port, '127.0.0.1');
    return once(socket, 'connect')
      .then(
        () => true,
        () => false,
      )
      .finally(() => socket.destroy());
  });
  return `https://127.0.0.1:${port}`;
}
