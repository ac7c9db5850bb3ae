import { execFileSync } from 'node:child_process';
import { createPrivateKey } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import https from 'node:https';
import { TLSSocket } from 'node:tls';

import { afterEach, expect, test, vi } from 'vitest';

import { Evermind } from '@evermind-sh/sdk';

import { apiKey, listenWithTls, resolveTo } from '../harness/servers.ts';

afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

/** Creates a certificate whose name is the format of its key. */
function issue(type: 'pkcs8' | 'pkcs1' | 'sec1') {
  const algorithm = type === 'pkcs1' ? 'rsa:2048' : 'ec -pkeyopt ec_paramgen_curve:P-256';
  const request = `req -x509 -newkey ${algorithm} -nodes -subj /CN=${type} -keyout -`;
  const pem = execFileSync('openssl', request.split(' '), { encoding: 'utf8', stdio: 'pipe' });
  const key = createPrivateKey(pem).export({ type, format: 'pem' });
  return { type, key, cert: pem.slice(pem.indexOf('-----BEGIN CERTIFICATE')) };
}

const pairs = [issue('pkcs8'), issue('pkcs1'), issue('sec1')];

test.for([
  ['without an agent', undefined],
  ['with an agent', new https.Agent({ keepAlive: true })],
] as const)('a client certificate is replaced once both files match, %s', async ([, agent]) => {
  const gateway = await listenWithTls('DNS:locks.test', { requestCert: true, rejectUnauthorized: false });
  gateway.server.removeAllListeners('request').on('request', ({ socket }, response) => {
    response.end(JSON.stringify(socket instanceof TLSSocket && socket.getPeerCertificate().subject));
  });
  const files = await listenWithTls('DNS:client.test');
  vi.stubEnv('EVERMIND_CERT_FILE', files.cert);
  vi.stubEnv('EVERMIND_KEY_FILE', files.key);
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
  resolveTo(['127.0.0.1']);
  const endpoint = gateway.endpoint.replace('127.0.0.1', 'locks.test');
  const evermind = new Evermind({ apiKey, endpoint, caFile: gateway.cert, agent });
  const subjectAfter = (file: string, content: string | Buffer) => {
    writeFileSync(file, content);
    vi.advanceTimersByTime(1_000);
    return evermind.cluster();
  };
  let previous = 'test';
  for (const { type, cert, key } of pairs) {
    expect(await subjectAfter(files.cert, cert)).toEqual({ CN: previous });
    expect(await subjectAfter(files.key, key.slice(0, 99))).toEqual({ CN: previous });
    expect(await subjectAfter(files.key, key)).toEqual({ CN: type });
    previous = type;
  }
});

test('an incomplete pair is rejected by the constructor, which never shows the key', async () => {
  const { cert: certFile, key: keyFile } = await listenWithTls('DNS:client.test');
  for (const options of [{ certFile }, { keyFile }]) {
    expect(() => new Evermind({ apiKey, ...options })).toThrow(
      /^a client certificate needs the paths of two/,
    );
  }
  expect(() => new Evermind({ apiKey, certFile, keyFile: readFileSync(keyFile, 'utf8') })).toThrow(
    /^cannot use keyFile or EVERMIND_KEY_FILE: E[A-Z]+$/,
  );
  expect(() => new Evermind({ apiKey, certFile, keyFile: certFile })).toThrow(/private key is invalid/);
  writeFileSync(keyFile, issue('sec1').key);
  expect(() => new Evermind({ apiKey, certFile, keyFile })).toThrow(/does not match/);
});
