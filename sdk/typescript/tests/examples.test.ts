import { describe, expect, test } from 'vitest';

import { SCHEMA, StaleWorkerError, store, work } from '../examples/queue-worker/worker.ts';
import { checkoutRoute } from '../examples/route-handler/route.ts';
import * as sharing from '../examples/sharing/sharing.ts';
import { postgres } from './harness/postgres.ts';
import { client } from './harness/shared.ts';
import { until } from './harness/until.ts';

describe('a queue worker with fencing', () => {
  test('stores its result once, and rejects the result of a stale worker', async ({ onTestFinished }) => {
    const { pool, stop } = await postgres();
    onTestFinished(stop);
    await pool.query(SCHEMA);
    await pool.query(`INSERT INTO jobs (id, payload) VALUES ('a', 'apples'), ('b', 'pears')`);
    const result = async (id: string) => {
      const { rows } = await pool.query<{ result: string; fence: string }>(
        'SELECT result, fence FROM jobs WHERE id = $1',
        [id],
      );
      return rows[0];
    };

    await work(client(), pool, 'a', (payload) => Promise.resolve(payload.toUpperCase()));
    expect(await result('a')).toMatchObject({ result: 'APPLES' });

    // A worker loses its lock during its work, as after a pause, and another one does the job. The first one
    // has not noticed this when it writes, and its write is rejected.
    let uuid = '';
    const watching = client({
      fetch: async (url, init) => {
        const body = JSON.parse(init.body ?? '{}') as { uuid?: string };
        uuid ||= body.uuid ?? '';
        return fetch(url, init);
      },
    });
    const stale = work(watching, pool, 'b', async () => {
      await client().release({ key: 'jobs/b', uuid });
      await work(client(), pool, 'b', (payload) => Promise.resolve(`${payload} by the second`));
      return 'pears by the first';
    });
    await expect(stale).rejects.toThrow(StaleWorkerError);
    const stored = await result('b');
    expect(stored).toMatchObject({ result: 'pears by the second' });

    // Every token that is not higher is rejected.
    await expect(store(pool, 'b', 'late', Number(stored?.fence))).rejects.toThrow(StaleWorkerError);
    await store(pool, 'b', 'in time', Number(stored?.fence) + 1);
    expect(await result('b')).toMatchObject({ result: 'in time' });
  });
});

describe('a route handler', () => {
  const context = (cart: string) => ({ params: Promise.resolve({ cart }) });
  const request = (signal?: AbortSignal) =>
    new Request('http://shop.example/', { method: 'POST', signal: signal ?? null });

  test('serves one checkout of a cart at a time, and asks the second one to retry', async () => {
    let finish: () => void = () => undefined;
    const tokens: number[] = [];
    const route = checkoutRoute(client(), async (cart, fencingToken) => {
      tokens.push(fencingToken);
      await new Promise<void>((resolve) => (finish = resolve));
      return `order of ${cart}`;
    });
    const first = route(request(), context('1'));
    await until('the first checkout runs', () => tokens.length === 1);
    const second = await route(request(), context('1'));
    expect(second.status).toBe(409);
    expect(Number(second.headers.get('Retry-After'))).toBeGreaterThan(0);
    finish();
    const answer = await first;
    expect(answer.status).toBe(200);
    expect(await answer.json()).toEqual({ order: 'order of 1' });
    expect(tokens).toHaveLength(1);
  });

  test('a browser that disconnects leaves the queue', async () => {
    const evermind = client();
    await evermind.acquire({ key: 'checkout/2', lease: 60_000 });
    const browser = new AbortController();
    let ran = false;
    const route = checkoutRoute(client(), () => {
      ran = true;
      return Promise.resolve('');
    });
    const call = route(request(browser.signal), context('2'));
    await until('it is waiting', async () => (await evermind.getLock({ key: 'checkout/2' }))?.waiting === 1);
    browser.abort();
    await expect(call).rejects.toMatchObject({ name: 'AbortError' });
    await until(
      'the queue is empty',
      async () => (await evermind.getLock({ key: 'checkout/2' }))?.waiting === 0,
    );
    expect(ran).toBe(false);
  });
});

describe('the sharing examples', () => {
  test('each example holds the documented locks', async () => {
    const evermind = client({ prefix: 'sharing-example/' });
    const shows = (key: string, lock: object) => async () => {
      expect(await evermind.getLock({ key })).toMatchObject(lock);
    };
    await sharing.deploy(
      evermind,
      'ann',
      '1.2',
      shows('deploy', { owner: 'ann', metadata: { version: '1.2' } }),
    );
    await sharing.read(evermind, shows('catalogue', { mode: 'shared' }));
    await sharing.exportTable(evermind, shows('connections', { permits: 2, limit: 4 }));
    await sharing.transfer(evermind, 'a', 'b', shows('account/b', { waiting: 0 }));
    await sharing.serveShards(evermind, ['1', '2'], shows('shard/2', { waiting: 0 }));
    expect(await evermind.getLock({ key: 'shard/2' })).toBeNull();
    await sharing.schedule(evermind, 'host-1', shows('scheduler', { owner: 'host-1' }));

    await sharing.deployed(evermind);
    let seen = false;
    let watching: Promise<unknown> | undefined;
    await sharing.deploy(evermind, 'bob', '1.3', async () => {
      watching = sharing.deployed(evermind).then(() => (seen = true));
      await shows('deploy', { owner: 'bob' })();
      expect(seen).toBe(false);
    });
    await watching;
  });
});

test('a fenced store admits readers in any order, and no earlier holder', async () => {
  const admits = sharing.fence();
  const take = (mode: 'shared' | 'exclusive') => client().lock({ key: 'fenced-readers', mode });
  const writer = await take('exclusive');
  await writer.release();
  const [first, second] = [await take('shared'), await take('shared')];
  expect([second, first, writer].map(admits)).toEqual([true, true, false]);
  await Promise.all([first.release(), second.release()]);
  const next = await take('exclusive');
  expect([next, second].map(admits)).toEqual([true, false]);
  await next.release();
});
