import { expect, test, vi } from 'vitest';

import { batching, failure } from '../harness/batching.ts';
import { after } from '../harness/faked.ts';

test('a wait of 62 s is one operation in 7 requests, and always has open requests at two nodes', async () => {
  const { evermind, seen } = batching(undefined, { endpoint: ['http://a', 'http://b', 'http://c'] });
  const call = evermind.acquire({ key: 'k', retryAttempts: 62, retryDelay: 1_000 });
  await vi.advanceTimersByTimeAsync(1_000);
  for (let ms = 1_000; ms < 62_000; ms += 100) {
    await vi.advanceTimersByTimeAsync(100);
    const hosts = seen.filter(({ signal }) => !signal.aborted).map(({ host }) => host);
    expect(new Set(hosts).size).toBeGreaterThan(1);
  }
  seen.at(-1)?.answer(() => failure(423, 'lock_held'));
  expect(await after(0, call)).toMatchObject({ code: 'lock_held' });
  expect(seen.map(({ operations }) => operations)).toEqual(Array(7).fill(seen[0]?.operations));
});
