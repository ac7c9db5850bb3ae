import { describe, test } from 'vitest';

import type { Leader, LockEvent } from '@evermind-sh/sdk';

import { client } from './harness/shared.ts';
import { until } from './harness/until.ts';

const evermind = client();

describe.concurrent('events', () => {
  test('are yielded in order until the signal is aborted', async ({ expect }) => {
    const stop = new AbortController();
    const events = evermind.events({ prefix: 'events/', signal: stop.signal });
    const seen: LockEvent[] = [];
    const watching = (async () => {
      for await (const event of events) seen.push(event);
    })();
    // Until the first request was answered, nothing is seen.
    let token = 0;
    while (seen.length < 3) {
      const lock = await evermind.lock({ key: 'events/a', owner: 'ann' });
      token = lock.fencingToken;
      await lock.release();
    }
    await evermind.withLock({ key: 'elsewhere' }, () => undefined);
    // Watching may have begun while the lock was held.
    const [granted, released] = seen.slice(seen[0]?.type === 'released' ? 1 : 0);
    expect(granted).toMatchObject({ type: 'granted', key: 'events/a', owner: 'ann' });
    expect(released).toMatchObject({ type: 'released', fencingToken: granted?.fencingToken });
    expect(granted?.fencingToken).toBeLessThanOrEqual(token);
    stop.abort(new Error('enough'));
    await expect(watching).rejects.toThrow('enough');
    expect(seen.every(({ key }) => key === 'events/a')).toBe(true);
  });

  test('restart as soon as no node has the cursor', async ({ expect }) => {
    const asked: string[] = [];
    const lagging = client({
      fetch: (url, init) => {
        if (url.includes('after=')) asked.push(url);
        return fetch(url.replace(/after=\w+/, 'after=00000000'), init);
      },
    });
    expect((await lagging.events({ types: ['extended'] }).next()).value).toEqual({ type: 'lagged' });
    expect(asked).toHaveLength(3);
    expect(asked[0]).toContain('types=extended');
  });

  test('begin with a snapshot, and resume after a cursor', async ({ expect }) => {
    const mine = client({ prefix: 'snapshot/' });
    const take = (key: string) => mine.lock(key, { mode: 'shared', lease: 120_000 });
    const [a, b, c] = [await take('a'), await take('a'), await take('b')];
    const events = mine.events({ snapshot: true });
    for (const { key, fencingToken } of [a, b, c]) {
      expect((await events.next()).value).toMatchObject({ type: 'held', key, fencingToken, mode: 'shared' });
    }
    const start = (await events.next()).value;
    expect(start?.type).toBe('progress');
    await b.release();
    const released = (await events.next()).value;
    expect(released).toMatchObject({ type: 'released', fencingToken: b.fencingToken });
    await c.release();
    const resumed = mine.events({ after: released?.cursor });
    expect((await resumed.next()).value).toMatchObject({ type: 'released', fencingToken: c.fencingToken });
    await mine.close();
  });

  test("a candidate rejects with its signal's reason, even if that is a lost lock", async ({ expect }) => {
    const key = 'elect/abort';
    await evermind.acquire({ key, lease: 120_000 });
    const session = await evermind.session({ ttl: 120_000 });
    const outcome = evermind.elect(key, { signal: session.signal }, () => 0).catch((error: unknown) => error);
    await until('it is waiting', async () => (await evermind.getLock(key))?.waiting === 1);
    await session.close();
    expect(await outcome).toBe(session.signal.reason);
  });

  test('an election has one leader at a time, and observers see each in order', async ({ expect }) => {
    const stop = new AbortController();
    const seen: (Leader | undefined)[] = [];
    const observing = (async () => {
      for await (const leader of evermind.observeLeader('primary', { signal: stop.signal }))
        seen.push(leader);
    })();
    let leading = 0;
    const campaign = (value: string) =>
      evermind.elect('primary', { value }, async ({ fencingToken }) => {
        expect(++leading).toBe(1);
        await until('the observer sees the leader', () => seen.at(-1)?.fencingToken === fencingToken);
        leading -= 1;
        return { fencingToken, value };
      });
    const leaders = await Promise.all(['a', 'b', 'c'].map(campaign));
    await until('the observer sees the end', () => seen.at(-1) === undefined);
    leaders.sort((one, other) => one.fencingToken - other.fencingToken);
    // There is no leader before the first candidate.
    if (seen[0] === undefined) seen.shift();
    expect(seen).toMatchObject(leaders.flatMap((leader) => [leader, undefined]));
    stop.abort(new Error('enough'));
    await expect(observing).rejects.toThrow('enough');
  });
});
