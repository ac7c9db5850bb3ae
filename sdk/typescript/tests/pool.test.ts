import { expect, onTestFinished, test, vi } from 'vitest';

import { createApiKey, deleteApiKey } from '@evermind-sh/sdk';

import { TIMEOUT } from './harness/cluster.ts';
import { client, shared } from './harness/shared.ts';
import { until } from './harness/until.ts';

test('every call takes a pool, and names its member without the prefix', async () => {
  await using evermind = client({ prefix: 'pool/' });
  const pool = { anyOf: ['a', 'b', 'c'] };
  const lease = 600_000;
  const { config } = await evermind.acquire({ ...pool, lease });
  const leased = await evermind.lock(pool, { lease });
  const inSession = await (await evermind.session({ ttl: lease })).lock(pool);
  expect(config.anyOf).toEqual(pool.anyOf);
  expect([config.key, leased.key, inSession.key].sort()).toEqual(pool.anyOf);
  expect(await evermind.tryLock(pool)).toBeNull();

  const next = evermind.withLock({ ...pool, lease, wait: Infinity }, ({ keys }) => keys);
  await until('it is waiting', async () => (await evermind.getLock(leased.key))?.waiting === 1);
  await leased.release();
  expect(await next).toEqual([leased.key]);
});

test('deleting an API key lists its long locks', async () => {
  const options = { licenceKey: shared().licenceKey, endpoint: shared().endpoints, timeout: TIMEOUT };
  const { apiKey } = await createApiKey({ ...options, permissions: ['acquire', 'long_lease'] });
  await client({ apiKey }).acquire({ key: 'pool-broken', noExpiry: true });
  // A hedge would find the key deleted.
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  expect(await deleteApiKey({ ...options, apiKey })).toMatchObject({ longLocks: [{ key: 'pool-broken' }] });
});
