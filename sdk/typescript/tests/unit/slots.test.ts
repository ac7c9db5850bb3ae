import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';

import { Evermind, type Fetch } from '@evermind-sh/sdk';

import { Slots } from '../../packages/sdk/src/http/slots.ts';
import { withoutBatches } from '../harness/faked.ts';

// In Bun the SDK has 80 wait slots instead of 1,000, so fewer calls exhaust them.
vi.hoisted(() => vi.stubGlobal('Bun', {}));

describe('slots', () => {
  test('of one name are at most half, and given in order of arrival', () => {
    const slots = new Slots(4);
    const claim = () => slots.claim('a');
    const [first, second, third, fourth, fifth] = [claim(), claim(), claim(), claim(), claim()];
    expect([first, second, third].map(({ granted }) => granted)).toEqual([true, true, false]);
    // An aborted caller neither delays the next ones nor keeps a slot.
    slots.leave(third);
    slots.leave(first);
    expect([fourth.granted, fifth.granted]).toEqual([true, false]);
    slots.leave(second);
    expect(fifth.granted).toBe(true);
  });

  test('are limited, and names take turns', () => {
    const slots = new Slots(1);
    const claim = (name: string) => slots.claim(name);
    const [first, second, third, other] = [claim('a'), claim('a'), claim('a'), claim('b')];
    expect(other.granted).toBe(false);
    slots.leave(first);
    slots.leave(second);
    expect([second.granted, other.granted, third.granted]).toEqual([true, true, false]);
  });
});

describe('while the calls in all slots wait for different locks', () => {
  let held: Set<string>;
  /** The acquires that were sent after the slots were taken, with their windows in ms. */
  let sent: { key: string; window: number }[];
  let stops: AbortController[];
  let evermind: Evermind;

  const fetch: Fetch = (url, { body }) => {
    if (!url.endsWith('/acquire')) return Promise.resolve(Response.json({ released: true }));
    const {
      key,
      retryAttempts = 10,
      retryDelay = 500,
    } = JSON.parse(body ?? '') as {
      key: string;
      retryAttempts?: number;
      retryDelay?: number;
    };
    if (key.startsWith('other/')) return new Promise(() => undefined);
    sent.push({ key, window: retryAttempts * retryDelay });
    const grant = { acquired: true, config: { key }, expiresIn: 10_000, fencingToken: 7, waited: 0 };
    if (!held.has(key)) return Promise.resolve(Response.json(grant));
    if (retryAttempts > 0) return new Promise(() => undefined);
    return Promise.resolve(Response.json({ status: 423, code: 'lock_held' }, { status: 423 }));
  };

  /** Starts an acquire. The returned array gets its result or its error. */
  function acquire(key: string, options: { wait?: number } = {}): unknown[] {
    const stop = new AbortController();
    stops.push(stop);
    const results: unknown[] = [];
    const note = (result: unknown) => results.push(result);
    evermind.acquire({ key, signal: stop.signal, ...options }).then(note, note);
    return results;
  }

  beforeEach(async () => {
    vi.useFakeTimers();
    [held, sent, stops] = [new Set(['held']), [], []];
    evermind = new Evermind({ apiKey: 'evk_test', endpoint: 'http://a', fetch: withoutBatches(fetch) });
    for (let nth = 0; nth < 80; nth++) acquire(`other/${nth}`, { wait: Infinity });
    await vi.advanceTimersByTimeAsync(0);
  });
  afterEach(async () => {
    for (const stop of stops) stop.abort();
    await vi.advanceTimersByTimeAsync(0);
    vi.useRealTimers();
  });

  test('a free lock is granted at once', async () => {
    const results = acquire('free');
    await vi.advanceTimersByTimeAsync(1);
    expect(results).toMatchObject([{ acquired: true }]);
  });

  test('a held lock is granted after its release, and only the first caller polls', async () => {
    const all = Array.from({ length: 20 }, () => acquire('held'));
    await vi.advanceTimersByTimeAsync(1_000);
    expect(sent.length).toBeLessThan(30);
    held.clear();
    await vi.advanceTimersByTimeAsync(1_000);
    expect(all).toMatchObject(all.map(() => [{ acquired: true }]));
  });

  test('no call outlasts its window', async () => {
    const all = [acquire('held'), acquire('held', { wait: 5_000 })];
    await vi.advanceTimersByTimeAsync(4_990);
    expect(all).toEqual([[], []]);
    await vi.advanceTimersByTimeAsync(20);
    expect(all).toMatchObject(all.map(() => [{ code: 'lock_held' }]));
  });

  test('a call that gets a slot waits at the server for the rest of its window', async () => {
    acquire('held');
    await vi.advanceTimersByTimeAsync(2_000);
    stops[0]?.abort();
    await vi.advanceTimersByTimeAsync(0);
    expect(sent.filter(({ window }) => window > 0)).toEqual([{ key: 'held', window: 3_000 }]);
  });

  test('a watcher needs no slot, and has one request open', async () => {
    let [open, most, polls] = [0, 0, 0];
    const quiet: Fetch = async (url) => {
      most = Math.max(most, ++open);
      await new Promise((resolve) => setTimeout(resolve, Number(new URL(url).searchParams.get('wait'))));
      open -= 1;
      polls += 1;
      return Response.json({ events: [], cursor: 'c' });
    };
    const watcher = new Evermind({ apiKey: 'evk_test', endpoint: ['http://a', 'http://b'], fetch: quiet });
    const stop = new AbortController();
    stops.push(stop);
    watcher
      .events({ signal: stop.signal })
      .next()
      .catch(() => undefined);
    await vi.advanceTimersByTimeAsync(60_000);
    expect(polls).toBeGreaterThan(2);
    expect(most).toBe(1);
  });

  test('an abort ends a call without a slot', async () => {
    const all = [acquire('held'), acquire('held')];
    await vi.advanceTimersByTimeAsync(1_000);
    for (const stop of stops.slice(-2)) stop.abort('enough');
    await vi.advanceTimersByTimeAsync(0);
    expect(all).toEqual([['enough'], ['enough']]);
  });
});
