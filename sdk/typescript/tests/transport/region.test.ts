import { expect, test } from 'vitest';

import { Evermind } from '@evermind-sh/sdk';
import { type Answer, granted, scripted } from '../harness/node.ts';
import { until } from '../harness/until.ts';

/** Like a node of `serve --region`. */
const node = (region: string, ready = true) =>
  scripted((seen): Answer => {
    const headers = { 'Evermind-Region': region };
    if (seen.path === '/readyz') return { status: ready ? 200 : 503, body: {}, headers };
    return granted(seen);
  });

test('a client goes to the nodes of its region, unless they are not ready', async () => {
  const [far, near, down] = await Promise.all([node('far'), node('near'), node('near', false)]);
  const endpoint = [far.url, down.url, near.url];
  const evermind = new Evermind({ apiKey: 'evk_test', endpoint, region: 'near' });
  const acquires = () =>
    [far, near, down].map(({ seen }) => seen.filter(({ method }) => method === 'POST').length);
  await evermind.acquire({ key: 'k' });
  await until('every node is measured', () =>
    [far, near, down].every(({ seen }) => seen.some(({ path }) => path === '/readyz')),
  );
  // The last answer may still be on its way.
  await until('the client is at the near node', async () => {
    const before = acquires();
    await evermind.acquire({ key: 'k' });
    return (acquires()[1] ?? 0) > (before[1] ?? 0);
  });
  const before = acquires();
  for (let n = 0; n < 5; n += 1) await evermind.acquire({ key: 'k' });
  expect(acquires()).toEqual([before[0], (before[1] ?? 0) + 5, before[2]]);
});
