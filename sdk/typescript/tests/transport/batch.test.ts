import { expect, test } from 'vitest';

import { client } from '../harness/shared.ts';

test('a node answers batches of free, held and invalid locks', async () => {
  const statuses: number[] = [];
  const evermind = client({
    prefix: 'batch/',
    fetch: async (url, init) => {
      const response = await fetch(url, init);
      if (url.endsWith('/v1/batch')) statuses.push(response.status);
      return response;
    },
  });
  // A release that times out on a busy machine delays the other callers by one lease.
  const terms = { wait: Infinity, lease: 20_000 };
  const tokens: number[] = [];
  const free = Array.from({ length: 40 }, (_, nth) => evermind.withLock(`${nth}`, terms, () => nth));
  const held = Array.from({ length: 10 }, () =>
    evermind.withLock('common', terms, ({ fencingToken }) => tokens.push(fencingToken)),
  );
  await expect(evermind.lock('invalid', { lease: -1 })).rejects.toMatchObject({ code: 'invalid_request' });
  expect(await Promise.all(free)).toEqual([...free.keys()]);
  await Promise.all(held);
  expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b));
  expect(statuses).toContain(200);
});
