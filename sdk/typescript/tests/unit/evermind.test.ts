import { once } from 'node:events';

import { describe, expect, test, vi } from 'vitest';

import { after, faked, healthy } from '../harness/faked.ts';

const CLOSED = { code: 'client_closed' };

test('keys are a set, and a single key is sent as `key`', async () => {
  const { evermind, sent } = faked(healthy, { prefix: 'p/' });
  for (const keys of [['a'], ['a', 'a'], ['a', 'b', 'a']]) await evermind.withLock(keys, () => 0);
  await evermind.acquire({ keys: ['a'] });
  await evermind.extend({ keys: ['a', 'a'], uuid: 'u', extendBy: 1 });
  await evermind.release({ keys: ['a'], uuid: 'u' });
  const requests = [...sent('/lock/acquire'), ...sent('/lock/extend'), ...sent('/lock/release').slice(-1)];
  const [one, two] = [
    ['p/a', undefined],
    [undefined, ['p/a', 'p/b']],
  ];
  expect(requests.map(({ key, keys }) => [key, keys])).toEqual([one, one, two, one, one, one]);
});

test("the client's owner is the default, except in a session", async () => {
  const { evermind, sent } = faked(healthy, { owner: 'ann' });
  await evermind.lock('a');
  await evermind.lock('b', { owner: 'bob' });
  await evermind.lock('c', { owner: null });
  await evermind.elect('d', () => 0);
  await (await evermind.session({ ttl: 9_000 })).lock('e');
  expect(sent('/lock/acquire').map(({ owner }) => owner)).toEqual(['ann', 'bob', null, 'ann', undefined]);
  expect(sent('/v1/sessions')).toMatchObject([{ owner: 'ann' }]);
});

test('the default wait has one retry, unless a retry option is given', async () => {
  const { evermind, sent } = faked(healthy);
  await evermind.withLock('a', () => 0);
  await evermind.withLock('a', { retryAttempts: 3 }, () => 0);
  expect(sent('/lock/acquire').map(({ retryAttempts, retryDelay }) => [retryAttempts, retryDelay])).toEqual([
    [1, 5_000],
    [3, undefined],
  ]);
});

test('a refusal has the key of the lock that is held', async () => {
  const refusal = { status: 423, code: 'lock_held', message: 'held' };
  const { evermind } = faked(
    ({ fields }) => (fields['keys'] ? { ...refusal, holder: { key: 'p/b' } } : refusal),
    {
      prefix: 'p/',
    },
  );
  await expect(evermind.lock('a')).rejects.toMatchObject({ key: 'a' });
  await expect(evermind.lock(['a', 'b'])).rejects.toMatchObject({ key: 'b' });
});

test('a call without a routine acquires nothing', async () => {
  const { evermind, seen } = faked(healthy);
  await expect(evermind.withLock('k', {} as () => 0)).rejects.toThrow(/must be the function/);
  expect(seen).toEqual([]);
});

test('a lock has no time remaining once its release has begun', async () => {
  const { evermind } = faked(healthy);
  for (const lock of [await evermind.lock('a'), await (await evermind.session({ ttl: 9_000 })).lock('b')]) {
    const released = lock.release();
    expect(lock.remaining()).toBe(0);
    expect(await after(100, released)).toBe(true);
    expect(lock.remaining()).toBe(0);
  }
});

test('onTrouble reports retries and losses, and its errors are ignored', async () => {
  const types = new Set<string>();
  const { evermind } = faked((asked) => (asked.path === '/lock/acquire' ? healthy(asked) : 'hang'), {
    onTrouble: ({ type }) => {
      types.add(type);
      throw new Error('a faulty hook');
    },
  });
  const call = evermind.withLock('k', ({ signal }) => once(signal, 'abort'));
  expect(await after(33_000, call)).toMatchObject({ code: 'lock_lost' });
  expect([...types]).toEqual(['retry', 'lost']);
});

describe('close', () => {
  test('ends every call, releases every lock, and then sends nothing', async () => {
    const { evermind, seen, sent, troubles } = faked((asked) =>
      asked.path === '/v1/events' || (asked.fields['key'] === 'busy' && asked.path === '/lock/acquire')
        ? 'hang'
        : healthy(asked),
    );
    const [lock, session] = [await evermind.lock('held'), await evermind.session({ ttl: 9_000 })];
    const calls = Promise.allSettled([
      evermind.withLock('running', ({ signal }) => once(signal, 'abort')),
      evermind.elect('busy', { signal: new AbortController().signal }, () => 0),
      evermind.events().next(),
    ]);
    await vi.advanceTimersByTimeAsync(100);
    expect(await after(100, evermind.close())).toBeUndefined();
    const reasons = [{ code: 'lock_lost', cause: CLOSED }, CLOSED, CLOSED];
    expect(await calls).toMatchObject(reasons.map((reason) => ({ reason })));
    expect([lock.signal.aborted, session.signal.aborted]).toEqual([true, true]);
    expect(
      sent('/lock/release')
        .map(({ key }) => key)
        .sort(),
    ).toEqual(['busy', 'held', 'running']);
    expect(sent('/v1/sessions/close')).toHaveLength(1);
    seen.length = 0;
    expect(await after(60_000, evermind.lock('late'))).toMatchObject(CLOSED);
    expect([seen, troubles]).toEqual([[], []]);
  });

  test('does not release the lock or the session of a routine that keeps running', async () => {
    const { evermind, seen } = faked(healthy);
    const never = () => new Promise(() => undefined);
    void evermind.withLock('a', never);
    void (await evermind.session({ ttl: 9_000 })).withLock('b', never);
    await vi.advanceTimersByTimeAsync(100);
    seen.length = 0;
    expect(await after(2_100, evermind.close())).toBeUndefined();
    await vi.advanceTimersByTimeAsync(20_000);
    expect(seen).toEqual([]);
  });
});
