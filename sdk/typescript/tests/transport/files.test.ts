import { readFileSync, writeFileSync } from 'node:fs';
import { inspect } from 'node:util';

import { afterEach, expect, test, vi } from 'vitest';

import { Evermind } from '@evermind-sh/sdk';

import { apiKey, listenWithTls } from '../harness/servers.ts';

afterEach(() => {
  vi.unstubAllEnvs();
});

/** Starts a gateway that responds with the API key, and returns a valid file for each option. */
async function validFiles() {
  const gateway = await listenWithTls('IP:127.0.0.1');
  gateway.server.removeAllListeners('request').on('request', ({ headers }, response) => {
    response.end(JSON.stringify({ authorization: headers.authorization }));
  });
  vi.stubEnv('EVERMIND_BASE_URL', `${gateway.endpoint.toUpperCase()}, ${gateway.endpoint},`);
  vi.stubEnv('EVERMIND_API_KEY', '');
  const { cert: certFile, key: keyFile } = await listenWithTls('DNS:client.test');
  writeFileSync(gateway.key, `${apiKey}\n`);
  return { apiKeyFile: gateway.key, caFile: gateway.cert, certFile, keyFile };
}

test.for([
  ['a byte order mark and CRLF', '\ufeff', '\r\n'],
  ['indentation', '  ', '\n\t'],
] as const)('a file may have %s', async ([, start, lineBreak]) => {
  const files = await validFiles();
  const other = readFileSync(files.certFile, 'utf8');
  for (const path of Object.values(files)) {
    const text = start + readFileSync(path, 'utf8').replaceAll('\n', lineBreak);
    writeFileSync(path, path === files.caFile ? other + text : text);
  }
  expect(await new Evermind(files).cluster()).toEqual({ authorization: `Bearer ${apiKey}` });
});

test.for([
  ['apiKeyFile', 'EVERMIND_API_KEY_FILE'],
  ['caFile', 'EVERMIND_CA_FILE'],
  ['certFile', 'EVERMIND_CERT_FILE'],
  ['keyFile', 'EVERMIND_KEY_FILE'],
] as const)('a wrong %s is explained without its path', async ([option, variable]) => {
  const files = await validFiles();
  writeFileSync(files[option], `\ufeff${readFileSync(files[option], 'utf8')}`, 'utf16le');
  const causes = { 'chosen-by-an-operator': 'ENOENT', [files[option]]: 'UTF-16', '/dev/zero': '4 MiB' };
  for (const [path, cause] of Object.entries(causes)) {
    const error = await Promise.resolve()
      .then(() => new Evermind({ ...files, [option]: path }))
      .catch(inspect);
    expect(error).toMatch(new RegExp(`cannot use ${option} or ${variable}: .*${cause}`));
    expect(error).not.toContain(path);
  }
});

test('a secret in place of an endpoint is not shown', () => {
  expect(() => new Evermind({ apiKey, endpoint: ['http://a', apiKey] })).toThrow(
    /^invalid endpoint 2: expected http:\/\/host:port$/,
  );
});
