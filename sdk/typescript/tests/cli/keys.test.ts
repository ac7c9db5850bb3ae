import { request as send } from 'node:http';
import { text } from 'node:stream/consumers';

import { describe, test } from 'vitest';

import {
  AuthError,
  createApiKey,
  deleteApiKey,
  LicenceInactiveError,
  QuotaExceededError,
} from '@evermind-sh/sdk';

import { TIMEOUT } from '../harness/cluster.ts';
import { evermind, rust, type Said, start } from '../harness/command.ts';
import { licence } from '../harness/licence.ts';
import { client, shared } from '../harness/shared.ts';
import { until } from '../harness/until.ts';

/** Returns true if the cluster accepts a key. */
async function isValid(apiKey: string): Promise<boolean> {
  try {
    await client({ apiKey }).cluster();
    return true;
  } catch (error) {
    if (AuthError.is(error)) return false;
    throw error;
  }
}

/** Sends the request of an older client, and returns the status and the body. */
async function raw(method: string, body: object): Promise<{ status: number; body: string }> {
  const content = JSON.stringify(body);
  const headers = {
    Accept: 'application/json, text/plain, */*',
    'Content-Type': 'application/json',
    'Content-Length': Buffer.byteLength(content),
  };
  return new Promise((resolve, reject) => {
    const request = send(`${shared().endpoints[0] ?? ''}/api-key`, { method, headers }, (response) => {
      text(response).then((body) => {
        resolve({ status: response.statusCode ?? 0, body });
      }, reject);
    });
    request.once('error', reject);
    request.end(content);
  });
}

describe.concurrent('API keys', () => {
  test('are created and deleted with a licence key', async ({ expect }) => {
    const { licenceKey, endpoints } = shared();
    const { apiKey, id } = await createApiKey({ licenceKey, endpoint: endpoints, timeout: TIMEOUT });
    expect(apiKey).toMatch(/^evk_/);
    expect(id).toBeTruthy();
    expect(await isValid(apiKey)).toBe(true);
    await deleteApiKey({ licenceKey, apiKey, endpoint: endpoints });
    await until('the key is rejected', async () => !(await isValid(apiKey)));
    // A second deletion succeeds, but deleting another licence's key fails.
    await deleteApiKey({ licenceKey, apiKey, endpoint: endpoints });
    const other = deleteApiKey({ licenceKey, apiKey: shared().apiKey, endpoint: endpoints });
    await expect(other).rejects.toMatchObject({
      name: 'EvermindError',
      code: 'api_key_not_found',
      status: 404,
    });
  });

  test('are not created with an unknown licence key', async ({ expect }) => {
    const call = createApiKey({ licenceKey: 'evl_wrong', endpoint: shared().endpoints, timeout: TIMEOUT });
    await expect(call).rejects.toMatchObject({ status: 401 });
  });

  test('`keys create` prints only the key, and `keys delete` deletes it', async ({ expect }) => {
    const { licenceKey } = shared();
    const created = await evermind(['keys', 'create', '-l', licenceKey]);
    expect(created.code).toBe(0);
    expect(created.stdout).toMatch(/^evk_\S+\n$/);
    expect(created.stderr).toMatch(/^created \S+; save the key now, it is shown only once\nhint: /);
    const apiKey = created.stdout.trim();
    expect(await isValid(apiKey)).toBe(true);

    const done = { code: 0, stdout: 'deleted: every node rejects this API key now\n', stderr: '' };
    expect(await evermind(['keys', 'delete', apiKey, '--licence-key', licenceKey])).toEqual(done);
    await until('the key is rejected', async () => !(await isValid(apiKey)));
    // With the environment, stdin and JSON.
    const env = { EVERMIND_LICENCE_KEY: licenceKey };
    const piped = start(['keys', 'delete', '-', '--json'], env, 'open');
    piped.child.stdin?.end(`${apiKey}\n`);
    expect(await piped.ended).toEqual({ code: 0, stdout: '{"deleted":true}\n', stderr: '' });

    const json = await evermind(['keys', 'create', '--licenceKey', licenceKey, '--json']);
    expect(JSON.parse(json.stdout)).toMatchObject({ apiKey: expect.stringMatching(/^evk_/) as string });
  });

  test('errors are the same as in the server’s own command', async ({ expect }) => {
    const { licenceKey, apiKey } = shared();
    const mistyped = (key: string) => `${key.slice(0, -1)}${key.endsWith('a') ? 'b' : 'a'}`;
    for (const [code, words] of [
      [77, ['keys', 'create', '--licenceKey', 'evl_wrong']],
      [2, ['keys', 'create', '--licenceKey', mistyped(licenceKey)]],
      [2, ['keys', 'create', '--licenceKey', apiKey]],
      [2, ['keys', 'delete', mistyped(apiKey), '-l', licenceKey]],
      [2, ['keys', 'delete', licenceKey, '-l', licenceKey]],
      [3, ['keys', 'delete', apiKey, '-l', licenceKey]],
      [3, ['keys', 'delete', 'evk_wrong', '-l', licenceKey, '--json']],
    ] as [number, string[]][]) {
      const [ours, theirs] = await Promise.all([evermind(words), rust(words)]);
      const plain = ({ code, stdout, stderr }: Said) =>
        JSON.stringify({ code, stdout, stderr: stderr.split('\nhint:')[0] }).replace(
          /[0-9a-f]{8}-[0-9a-f-]{27}/g,
          'ID',
        );
      expect(plain(ours), words.join(' ')).toBe(plain(theirs));
      expect(ours.code, words.join(' ')).toBe(code);
      expect(ours.stderr).toMatch(/\nhint: /);
    }
  });

  test('an invalid endpoint is a usage error', async ({ expect }) => {
    const { licenceKey, apiKey } = shared();
    for (const words of [
      ['keys', 'create'],
      ['keys', 'delete', apiKey],
    ]) {
      const said = await evermind([...words, '-l', licenceKey, '--url', 'nonsense']);
      expect(said).toMatchObject({ code: 2, stdout: '' });
      expect(said.stderr).toMatch(/^error: invalid endpoint 1: .*\nhint: example: --url/);
    }
  });

  test('are rejected when the quota is used up, or the licence revoked', async ({ expect }) => {
    const { apiKey, used, revoke } = await licence('keys/quota', 2);
    const evermind = client({ apiKey });
    const key = 'keys/quota';
    const { config } = await evermind.acquire({ key });
    await evermind.extend({ key, uuid: config.uuid, extendBy: 1_000 });
    await evermind.release({ key, uuid: config.uuid });
    const held = await evermind.acquire({ key });
    expect(await used()).toBe(2);
    await expect(evermind.acquire({ key })).rejects.toThrow(QuotaExceededError);
    expect(await evermind.acquire({ key, softFail: true })).toMatchObject({
      code: 'quota_exceeded',
      status: 402,
    });
    expect(await used()).toBe(2);

    await revoke();
    const { uuid } = held.config;
    await expect(evermind.extend({ key, uuid, extendBy: 1 })).rejects.toThrow(LicenceInactiveError);
  });

  test('an older command line client still works', async ({ expect }) => {
    const { licenceKey } = shared();
    const created = await raw('POST', { licenceKey });
    expect(created.status).toBe(200);
    const { apiKey } = JSON.parse(created.body) as { apiKey: string };
    expect(await isValid(apiKey)).toBe(true);
    // It parses only the body of a failed deletion.
    const failed = await raw('DELETE', { licenceKey, apiKey: 'evk_wrong' });
    expect(failed.status).toBe(404);
    expect(JSON.parse(failed.body)).toMatchObject({
      code: 'api_key_not_found',
      message: expect.any(String) as string,
    });
    const refused = await raw('DELETE', { licenceKey: 'evl_wrong', apiKey });
    expect(refused.status).toBe(401);
    expect(JSON.parse(refused.body)).toMatchObject({ message: expect.any(String) as string });
    expect(await raw('DELETE', { licenceKey, apiKey })).toEqual({ status: 204, body: '' });
    await until('the key is rejected', async () => !(await isValid(apiKey)));
  });
});
