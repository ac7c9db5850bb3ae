import { expect, onTestFinished, test, vi } from 'vitest';

import { Evermind, createApiKey } from '@evermind-sh/sdk';

import { batching } from '../harness/batching.ts';
import { after, faked, healthy } from '../harness/faked.ts';

const endpoint = ['a', 'b', 'c', 'd', 'e'].map((host) => `http://${host}`);
const keysOf = (count: number) => Array.from({ length: count }, (_, nth) => `k${nth}`);

test('1,000 locks outlast two unresponsive nodes, which get at most four requests each', async () => {
  const silent = new Set<string>();
  const { evermind, seen } = batching(
    (exchange) => {
      if (exchange.operations[0]?.op === 'extend' && silent.size < 2) silent.add(exchange.host);
      if (!silent.has(exchange.host)) exchange.answer();
    },
    { endpoint },
  );
  const locks = await Promise.all(keysOf(1_000).map((key) => evermind.lock(key)));
  seen.length = 0;
  await vi.advanceTimersByTimeAsync(31_000);
  expect(locks.filter(({ signal }) => signal.aborted)).toEqual([]);
  expect(seen.filter(({ host }) => silent.has(host)).length).toBeLessThanOrEqual(8);
});

test('a batch reaches five unresponsive nodes as a batch, and its calls end at their time limit', async () => {
  const { evermind, seen } = batching(undefined, { endpoint, timeout: 3_000 });
  const calls = Promise.allSettled(keysOf(100).map((key) => evermind.tryLock(key)));
  expect(await after(2_990, calls)).toBe('pending');
  expect(seen.map(({ operations }) => operations.length)).toEqual(Array(5).fill(100));
  expect(new Set(seen.map(({ host }) => host)).size).toBe(5);
  expect(await after(20, calls)).toMatchObject(Array(100).fill({ reason: { code: 'unreachable' } }));
});

test('a failed batch is retried as a batch, with a backoff that doubles up to a limit', async () => {
  using random = vi.spyOn(Math, 'random');
  random.mockReturnValue(0.5);
  const times: number[] = [];
  const { evermind } = batching(
    (exchange) => {
      times.push(performance.now());
      exchange.respond(new Response('', { status: 502 }));
    },
    { timeout: 30_000 },
  );
  await after(4_000, Promise.allSettled(keysOf(50).map((key) => evermind.tryLock(key))));
  const pauses = times.slice(1).map((time, nth) => time - (times[nth] ?? 0));
  expect(pauses).toEqual([25, 50, 100, 200, 400, 800, 1_000, 1_000]);
});

test('idle locks have no periodic timers of their own', async () => {
  const { evermind } = faked(healthy);
  await Promise.all(keysOf(100).map((key) => evermind.lock(key)));
  using timers = vi.spyOn(globalThis, 'setTimeout');
  await vi.advanceTimersByTimeAsync(2_000);
  expect(timers.mock.calls.length).toBeLessThan(20);
});

test('a lock whose first extension hangs is returned within the time limit', async () => {
  const { evermind } = faked((asked) =>
    asked.path === '/lock/extend' ? 'hang' : { ...healthy(asked), expiresIn: 9_000 },
  );
  expect(await after(3_010, evermind.tryLock('k', { lease: 60_000 }))).toMatchObject({ key: 'k' });
});

test('the release of an adopted lock ends with its call, because its uuid may be used again', async () => {
  const { evermind, seen } = faked((asked) => (asked.path === '/lock/release' ? 'hang' : healthy(asked)));
  const lock = await evermind.lock('k', { uuid: 'own', adopt: true });
  expect(await after(30_000, lock.release())).toBe(false);
  seen.length = 0;
  await vi.advanceTimersByTimeAsync(10_000);
  expect(seen).toEqual([]);
});

test('a second idempotency_mismatch fails the call', async () => {
  const { evermind, seen } = faked(() => ({ status: 422, code: 'idempotency_mismatch' }));
  expect(await after(1_000, evermind.lock('k'))).toMatchObject({ code: 'idempotency_mismatch' });
  expect(seen).toHaveLength(2);
});

test('a lost session has the last error as its cause', async () => {
  const { evermind } = faked((asked) =>
    asked.path === '/v1/sessions' ? healthy(asked) : { status: 503, code: 'no_leader' },
  );
  const { signal } = await evermind.session({ ttl: 9_000 });
  await vi.advanceTimersByTimeAsync(9_000);
  expect(signal.reason).toMatchObject({ cause: { code: 'no_leader' } });
});

test('an invalid setting is rejected by the constructor', () => {
  const apiKey = 'evk_test';
  for (const timeout of [0, NaN, Infinity])
    expect(() => new Evermind({ apiKey, timeout })).toThrow(/^timeout must/);
  expect(() => new Evermind({ apiKeyFile: '/missing' })).toThrow(/^cannot use apiKeyFile .*ENOENT/);
  expect(() => new Evermind({ apiKey, ca: 'ca.crt' })).toThrow(/PEM/);
  expect(() => new Evermind({ apiKey, caFile: 'ca.crt', fetch })).toThrow(/no effect on fetch/);
});

test('the error for an unknown option names the matching option', async () => {
  expect(() => new Evermind({ endpoints: [] } as object)).toThrow(/hint: use endpoint$/);
  const evermind = new Evermind({ apiKey: 'k' });
  const lock = (options: object) => evermind.withLock('k', options, () => undefined);
  await expect(lock({ ttl: 1_000 })).rejects.toThrow(/^unknown option ttl; hint: use lease$/);
  await expect(lock({ shared: true })).rejects.toThrow(/hint: use mode: 'shared'$/);
  await expect(lock({ min_hold: 1 })).rejects.toThrow(/hint: use minHold$/);
  await expect(lock({ colour: 1 })).rejects.toThrow(/hint: use lease, noExpiry, wait, .*signal$/);
});

test('a missing API key under `lock run` names the flag', () => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv('EVERMIND_LOCK_KEY', 'k');
  expect(() => new Evermind({ apiKey: '' })).toThrow('--pass-api-key');
});

test('an unknown option is rejected by the constructor', () => {
  const options = { apiKey: 'evk_test', url: 'http://a' };
  expect(() => new Evermind(options)).toThrow(/^unknown option url; hint: use endpoint, /);
  expect(() => new Evermind('evk_test' as never)).toThrow(/^the options must be an object$/);
});

test('a misspelt restriction creates no API key', async () => {
  const options = { licenceKey: 'evl_test', permission: ['read'] };
  await expect(createApiKey(options)).rejects.toThrow(/^unknown option permission; hint: .*permissions/);
});

test('options after the routine are rejected', async () => {
  const { evermind, seen } = faked(healthy);
  const [routine, options] = [vi.fn(), { lease: 60_000 }];
  // @ts-expect-error -- The types forbid this order.
  await expect(evermind.withLock('k', routine, options)).rejects.toThrow(/options come before/);
  // @ts-expect-error -- The types forbid this order.
  await expect(evermind.elect('k', routine, options)).rejects.toThrow(/options come before/);
  expect(seen).toEqual([]);
});

test('a repeated clean-up keeps the client id of its acquire, even if that is full', async () => {
  const { evermind, seen } = faked(({ fields }) =>
    fields['key'] === 'held' ? { status: 423, code: 'lock_held' } : 'hang',
  );
  await after(6_100, evermind.tryLock('k'));
  for (const key of keysOf(16)) {
    await after(0, evermind.tryLock('held'));
    await after(0, evermind.tryLock(key));
  }
  const client = seen[0]?.headers['Evermind-Client'];
  seen.length = 0;
  await vi.advanceTimersByTimeAsync(500);
  expect(seen).toMatchObject([{ path: '/lock/release', headers: { 'Evermind-Client': client } }]);
});

test('in workerd, no call waits for the request of another event', async () => {
  vi.stubGlobal('WebSocketPair', Object);
  onTestFinished(() => void vi.unstubAllGlobals());
  const { evermind, seen } = faked(() => 'hang');
  for (const key of keysOf(6)) await after(0, evermind.release({ key, uuid: 'u' }));
  expect(seen).toHaveLength(6);
});

test('a listener that close calls may close the client too', async () => {
  const { evermind } = faked(healthy);
  const { signal } = await evermind.lock('k');
  const calls: Promise<void>[] = [];
  signal.addEventListener('abort', () => calls.push(evermind.close()));
  calls.push(evermind.close());
  expect(await after(3_100, Promise.all(calls))).toEqual([undefined, undefined]);
});

test('every waiting request is hedged, even without a token', async () => {
  const { evermind, seen } = batching(undefined, { endpoint, timeout: 3_000 });
  for (const key of keysOf(120)) await after(0, evermind.lock(key, { wait: 60_000 }));
  await vi.advanceTimersByTimeAsync(1_100);
  expect(seen).toHaveLength(240);
});

test('a renewal leaves a request queue that is full of renewals with more time', async () => {
  const { evermind, seen } = batching(
    (exchange) => {
      if (exchange.operations[0]?.op !== 'acquire') return;
      exchange.answer(({ body }) => ({
        status: 200,
        body: { acquired: true, config: body, fencingToken: 7, waited: 0, expiresIn: body['lease'] },
      }));
    },
    { endpoint },
  );
  // Their renewals start after about 20 s, and hang for 5 s.
  for (const key of keysOf(4)) await after(100, evermind.lock(key, { lease: 60_000 }));
  await vi.advanceTimersByTimeAsync(18_500);
  // It ends before the first of them is overdue.
  await after(1_900, evermind.lock('short', { lease: 3_000 }));
  const hosts = seen.filter(({ operations }) => operations[0]?.op === 'extend').map(({ host }) => host);
  expect(new Set(hosts.slice(0, 4)).size).toBe(1);
  expect(hosts[4]).toBeDefined();
  expect(hosts[4]).not.toBe(hosts[0]);
});
