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
    while (seen.length < 2) {
      const lock = await evermind.lock({ key: 'events/a', owner: 'ann' });
      token = lock.fencingToken;
      await lock.release();
    }
    await evermind.withLock({ key: 'elsewhere' }, () => undefined);
    const [granted, released] = seen;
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
