import { setTimeout as sleep } from 'node:timers/promises';

import { describe, expect, test } from 'vitest';

import {
  AuthError,
  InvalidRequestError,
  LockNotAcquiredError,
  LockNotFoundError,
  NotOwnerError,
} from '@evermind-sh/sdk';

import { client, shared } from './harness/shared.ts';
import { until } from './harness/until.ts';

const evermind = client();

describe('acquire, extend, release', () => {
  test('acquire a lock, extend it and release it', async () => {
    const key = 'api/round';
    const grant = await evermind.acquire({ key, lease: 50_000 });
    expect(grant).toMatchObject({
      acquired: true,
      message: null,
      lockAcquisitionAttempts: 1,
      config: { key, lease: 50_000, retryAttempts: 10, retryDelay: 500, retryJitter: 0, fifo: false },
      expiresIn: expect.toSatisfy((ms: number) => ms <= 50_000) as number,
      waited: 0,
    });
    expect(grant.config.uuid).toMatch(
      /^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/,
    );
    // The deadline: from before the request was sent, less 1%.
    expect(grant.remaining()).toBeLessThanOrEqual(49_500);
    expect(grant.remaining()).toBeGreaterThan(20_000);

    const { uuid } = grant.config;
    const extended = await evermind.extend({ key, uuid, extendBy: 100_000 });
    expect(extended).toMatchObject({ extended: true, fencingToken: grant.fencingToken });
    expect(extended.expiresIn).toBeGreaterThan(100_000);
    expect(extended.expiresIn).toBeLessThanOrEqual(150_000);
    expect(extended.remaining()).toBeLessThan(150_000);

    expect(await evermind.release({ key, uuid })).toEqual({ released: true, message: null });
    expect(await evermind.getLock({ key })).toBeNull();
  });

  test('others see who holds a lock', async () => {
    const key = 'api/owner';
    await evermind.withLock({ key, owner: 'ann', metadata: { job: 7 } }, async () => {
      expect(await evermind.getLock({ key })).toMatchObject({ owner: 'ann', metadata: { job: 7 } });
      const refused = evermind.acquire({ key, retryAttempts: 0, owner: 'bob' });
      await expect(refused).rejects.toMatchObject({ body: { holder: { owner: 'ann' } } });
    });
  });

  test('the result is plain JSON', async () => {
    const grant = await evermind.acquire({ key: 'api/json' });
    expect(Object.keys(JSON.parse(JSON.stringify(grant)) as object)).toEqual([
      'acquired',
      'lockAcquisitionAttempts',
      'config',
      'message',
      'fencingToken',
      'expiresIn',
      'waited',
    ]);
  });

  test('options replace the defaults, except for undefined ones', async () => {
    const grant = await evermind.acquire({
      key: 'api/defaults',
      lease: undefined,
      retryAttempts: 0,
      retryDelay: 0,
      fifo: true,
      uuid: 'my-own',
    });
    expect(grant.config).toEqual({
      key: 'api/defaults',
      owner: expect.stringMatching(new RegExp(`:${process.pid}$`)) as string,
      lease: 10_000,
      retryAttempts: 0,
      retryDelay: 0,
      retryJitter: 0,
      uuid: 'my-own',
      fifo: true,
    });
  });

  test('a second acquire with the same uuid returns the same grant', async () => {
    const key = 'api/again';
    const first = await evermind.acquire({ key, uuid: 'again' });
    const second = await evermind.acquire({ key, uuid: 'again' });
    expect(second.fencingToken).toBe(first.fencingToken);
    const other = await evermind.acquire({ key: 'api/again-other' });
    expect(other.fencingToken).toBeGreaterThan(first.fencingToken);
  });

  test('the prefix is added to every key, and removed from results', async () => {
    const billing = client({ prefix: 'api/billing:' });
    const grant = await billing.acquire({ key: 'k' });
    expect(grant.config.key).toBe('k');
    expect(await evermind.getLock({ key: 'api/billing:k' })).toMatchObject({
      fencingToken: grant.fencingToken,
    });
    expect(await billing.getLock({ key: 'k' })).toMatchObject({
      key: 'k',
      waiting: 0,
      fifo: false,
    });
    expect((await billing.listLocks()).locks.map(({ key }) => key)).toEqual(['k']);
    await billing.release({ key: 'k', uuid: grant.config.uuid });
    expect(await billing.getLock({ key: 'k' })).toBeNull();
  });

  test('keys can have special characters', async () => {
    const key = 'api/ü %/?#&+"\\😀';
    await evermind.acquire({ key });
    expect(await evermind.getLock({ key, stale: false })).toMatchObject({ key });
    expect((await evermind.listLocks({ prefix: 'api/ü' })).locks).toHaveLength(1);
  });

  test('a long list has several pages', async () => {
    const keys = ['api/page/a', 'api/page/b', 'api/page/c'];
    await Promise.all(keys.map((key) => evermind.acquire({ key })));
    const first = await evermind.listLocks({ prefix: 'api/page/', limit: 2 });
    expect(first.locks.map(({ key }) => key)).toEqual(keys.slice(0, 2));
    const second = await evermind.listLocks({ prefix: 'api/page/', limit: 2, cursor: first.cursor });
    expect(second.locks.map(({ key }) => key)).toEqual(keys.slice(2));
    expect(second.cursor).toBeNull();
  });

  test('lock statistics are reported', async () => {
    const key = 'api/used';
    const { config } = await evermind.acquire({ key, lease: 60_000 });
    await evermind.release({ key, uuid: config.uuid });
    // A node counts an entry when it has applied it.
    await until(
      'it is counted',
      async () => (await evermind.optimize({ prefix: key })).keys[0]?.holds.count === 1,
    );
    const { keys } = await evermind.optimize({ prefix: key });
    expect(keys).toMatchObject([{ key, acquires: 1, lease: 60_000, advice: [] }]);
  });

  test('the cluster lists its members', async () => {
    const status = await evermind.cluster();
    expect(status.members.map(({ http }) => http).sort()).toEqual([...shared().endpoints].sort());
  });
});

describe('contention', () => {
  test('a held lock is waited for, and handed over when it is released', async () => {
    const key = 'api/contended';
    const holder = await evermind.acquire({ key, lease: 60_000 });
    const waiter = evermind.acquire({ key, retryAttempts: 20 });
    await until('it is waiting', async () => (await evermind.getLock({ key }))?.waiting === 1);
    await evermind.release({ key, uuid: holder.config.uuid });
    const grant = await waiter;
    expect(grant.fencingToken).toBeGreaterThan(holder.fencingToken);
    expect(grant.lockAcquisitionAttempts).toBeGreaterThanOrEqual(2);
    expect(grant.waited).toBeGreaterThan(0);
    const nodes = shared().endpoints.map((endpoint) => client({ endpoint }).retryCosts());
    const settings = (await Promise.all(nodes)).flatMap((node) => node.settings);
    expect(settings.map(({ advised }) => advised.retryDelay)).toContain(10_000);
  });

  test('no retries means no wait', async () => {
    const key = 'api/no-wait';
    const holder = await evermind.acquire({ key, lease: 60_000 });
    const error = await evermind.acquire({ key, retryAttempts: 0 }).catch((error: unknown) => error);
    expect(error).toBeInstanceOf(LockNotAcquiredError);
    expect(error).toMatchObject({
      name: 'LockNotAcquiredError',
      code: 'lock_held',
      status: 423,
      // The rest of the holder's lease.
      retryAfter: expect.toSatisfy((ms: number) => ms >= 30_000 && ms <= 60_000) as number,
      requestId: expect.stringMatching(/./) as string,
      body: {
        acquired: false,
        lockAcquisitionAttempts: 1,
        holder: { fencingToken: holder.fencingToken, waiting: 0 },
      },
    });
  });

  test('many callers, one holder at a time', async () => {
    const key = 'api/many';
    let holders = 0;
    const tokens: number[] = [];
    await Promise.all(
      Array.from({ length: 20 }, () =>
        evermind.withLock({ key, retryAttempts: 100, fifo: true }, async ({ fencingToken }) => {
          holders += 1;
          expect(holders).toBe(1);
          tokens.push(fencingToken);
          await sleep(20);
          holders -= 1;
        }),
      ),
    );
    expect(tokens).toEqual([...tokens].sort((a, b) => a - b));
    expect(new Set(tokens).size).toBe(20);
  });
});

describe('failures', () => {
  test('have a class for their code', async () => {
    const key = 'api/refused';
    await expect(evermind.release({ key, uuid: 'nobody' })).rejects.toThrow(LockNotFoundError);
    await evermind.acquire({ key });
    await expect(evermind.extend({ key, uuid: 'nobody', extendBy: 1 })).rejects.toThrow(NotOwnerError);
    await expect(evermind.acquire({ key, lease: 0 })).rejects.toThrow(InvalidRequestError);
    await expect(evermind.acquire({ key, lease: 0 })).rejects.toThrow(/lease/);
    await expect(client({ apiKey: 'evk_wrong' }).acquire({ key })).rejects.toThrow(AuthError);
  });

  test('a missing key is rejected, also with a prefix', async () => {
    const call = client({ prefix: 'p:' }).acquire({} as { key: string });
    await expect(call).rejects.toThrow(/key is required/);
  });

  test('softFail returns them, except for some codes', async () => {
    const key = 'api/soft';
    const { config } = await evermind.acquire({ key, lease: 60_000 });
    const held = await evermind.acquire({ key, retryAttempts: 0, softFail: true });
    expect(held).toMatchObject({ acquired: false, code: 'lock_held', status: 423 });
    const extended = await evermind.extend({ key, uuid: 'nobody', extendBy: 1, softFail: true });
    expect(extended).toMatchObject({ extended: false, code: 'not_owner', status: 409 });
    const released = await evermind.release({ key: 'api/soft-free', uuid: 'nobody', softFail: true });
    expect(released).toMatchObject({ released: false, code: 'lock_not_found', status: 404 });
    await expect(client({ apiKey: 'evk_wrong' }).release({ key, uuid: 'u', softFail: true })).rejects.toThrow(
      AuthError,
    );
    const granted = await evermind.acquire({ key, uuid: config.uuid, softFail: true });
    expect(granted).toMatchObject({ acquired: true });
  });

  test('invalid client options are reported at once', () => {
    for (const endpoint of ['127.0.0.1:7601', 'ftp://a', '', 'http://u@h', 'http://:p@h', 'http://h?q', []]) {
      expect(() => client({ endpoint })).toThrow(TypeError);
    }
    for (const endpoint of ['http://user:secret@h', 'user:secret@h:7601', ' http://user:se@cret/@ h']) {
      expect(() => client({ endpoint })).toThrow(/^(?!.*(user|se@?cret))invalid endpoint 1/);
    }
    for (const apiKey of ['', 'a b', 'a\n', undefined as unknown as string]) {
      expect(() => client({ apiKey })).toThrow(TypeError);
    }
    expect(() => client({ endpoint: 'https://locks.example/evermind/' })).not.toThrow();
  });
});
