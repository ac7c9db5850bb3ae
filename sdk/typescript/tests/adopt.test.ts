import { expect, test, vi } from 'vitest';

import { type Faked, after, faked, healthy } from './harness/faked.ts';
import { client, forceRelease } from './harness/shared.ts';

const ADOPTION = { uuid: 'plan', adopt: true, wait: Infinity };
const ENDED = { name: 'LockLostError', code: 'grant_ended' };

test('an adoption gets only the grant that it names', async () => {
  const evermind = client({ prefix: 'adopt/' });
  const routine = vi.fn();
  await expect(evermind.withLock('k', { adopt: true }, routine)).rejects.toThrow('adopt needs the uuid');
  await expect(evermind.withLock('k', ADOPTION, routine)).rejects.toMatchObject(ENDED);
  expect(await evermind.getLock('k')).toBeNull();

  const { fencingToken } = await evermind.acquire({ key: 'k', uuid: 'plan', lease: 60_000 });
  const other = { ...ADOPTION, fencingToken: fencingToken + 1 };
  await expect(evermind.withLock('k', other, routine)).rejects.toMatchObject(ENDED);
  await evermind.withLock('k', { ...ADOPTION, fencingToken }, routine);
  expect(routine).toHaveBeenCalledOnce();
});

test('an adoption does not wait for the end of a hold-off', async () => {
  const { evermind, sent } = faked(() => ({ status: 503, code: 'restoring' }));
  expect(await after(3_100, evermind.lock('k', ADOPTION))).toMatchObject({ code: 'restoring' });
  expect(sent('/lock/release')).toEqual([]);
});

test('an adoption that is aborted after its response ends its stage, and releases nothing', async () => {
  const controller = new AbortController();
  const { evermind, seen, sent } = faked((asked) => {
    if (asked.path === '/lock/extend') controller.abort();
    return healthy(asked);
  });
  const call = evermind.lock('k', { ...ADOPTION, lease: 60_000, signal: controller.signal });
  expect(await after(120_000, call)).toMatchObject({ name: 'AbortError' });
  expect(seen.map(({ path }) => path)).toEqual(['/lock/acquire', '/lock/extend', '/lock/extend']);
  expect(sent('/lock/extend')).toMatchObject([{ stage: { step: 'start' } }, { stage: { step: 'end' } }]);
});

test('the release of an adopted lock leaves a later grant of its uuid alone', async () => {
  const evermind = client({ prefix: 'adopt-stale/' });
  const holder = { key: 'k', uuid: 'plan' };
  await evermind.acquire({ ...holder, lease: 600_000 });
  const stale = await evermind.lock('k', { ...ADOPTION, lease: 600_000 });
  // The stage would delay a plain release.
  await forceRelease('adopt-stale/k', stale.fencingToken);
  const { fencingToken } = await evermind.acquire({ ...holder, lease: 60_000 });
  await expect(stale.release()).rejects.toMatchObject({ name: 'LockLostError' });
  expect(await evermind.getLock('k')).toMatchObject({ fencingToken });
});

test('keep ends the stage, and a release during a stage takes effect at its end', async () => {
  const evermind = client({ prefix: 'adopt-keep/' });
  const holder = { key: 'k', uuid: 'plan' };
  await evermind.acquire({ ...holder, lease: 600_000 });
  await expect(evermind.lock('k', { keep: true })).rejects.toThrow('need adopt');

  const first = await evermind.lock('k', { ...ADOPTION, keep: true, owner: 'ann' });
  expect(first.remaining()).toBeLessThanOrEqual(30_000);
  expect(await evermind.getLock('k')).toMatchObject({ stage: { owner: 'ann' } });
  await expect(evermind.lock('k', { ...ADOPTION, wait: 0 })).rejects.toMatchObject({ blockedBy: 'stage' });
  await expect(first.release({ after: 1 })).rejects.toThrow('keep sends no release');
  expect(await first.release()).toBe(true);
  expect(await evermind.getLock('k')).not.toHaveProperty('stage');

  await evermind.withLock('k', { ...ADOPTION, keep: true }, async () => {
    expect(await evermind.release(holder)).toMatchObject({ stage: { releasePending: true } });
  });
  expect(await evermind.getLock('k')).toBeNull();
});

test('keep reports the outcome of its stage', async () => {
  const evermind = client({ prefix: 'adopt-outcome/' });
  await evermind.acquire({ key: 'k', uuid: 'plan', lease: 600_000 });
  const events = evermind.events({ key: 'k', types: ['finished'], snapshot: true });
  while ((await events.next()).value?.type !== 'progress');
  const stage = (routine: () => unknown) => evermind.withLock('k', { ...ADOPTION, keep: true }, routine);
  await expect(stage(() => Promise.reject(new RangeError('secret')))).rejects.toThrow('secret');
  await stage(() => undefined);
  expect((await events.next()).value).toMatchObject({ outcome: 'failure', outcomeMessage: 'RangeError' });
  expect((await events.next()).value).toMatchObject({ outcome: 'success' });
});

test('keepLease is for the grant, and lease for the stage', async () => {
  const { evermind, sent } = faked(healthy);
  const terms = { ...ADOPTION, keep: true, keepLease: 3_600_000 };
  await expect(evermind.lock('k', { ...terms, keep: false })).rejects.toThrow('keepLease needs keep');
  await expect(evermind.lock('k', { ...terms, keepLease: 0 })).rejects.toThrow('keepLease must be');
  const lock = await evermind.lock('k', terms);
  await vi.advanceTimersByTimeAsync(11_000);
  await lock.release();
  expect(sent('/lock/extend')).toMatchObject([
    { atLeast: 3_600_000, stage: { step: 'start', lease: 30_000 } },
    { atLeast: 3_600_000, stage: { step: 'renew', lease: 30_000 } },
    { atLeast: 3_600_000, stage: { step: 'end' } },
  ]);
});

test('a wait for another stage is one acquire, and lasts the lease, the lock delay and 5 s', async () => {
  const onEvent = vi.fn();
  const { evermind, seen } = faked(() => ({ status: 423, code: 'lock_held', blockedBy: 'stage' }), {
    onEvent,
  });
  const call = evermind.lock('k', { uuid: 'plan', adopt: true, lease: 2_000, lockDelay: 1_000 });
  expect(await after(8_010, call)).toMatchObject({ blockedBy: 'stage' });
  expect(seen).toHaveLength(17);
  expect(onEvent.mock.calls).toMatchObject([[{ type: 'acquire', key: 'k', outcome: 'held' }]]);
});

test.for([
  [false, 30_000, 29_000],
  [true, 30_000, 29_000],
  [false, 600_000, 60_000],
  [true, 1_000, 3_000],
] as const)(
  'a stage (keep: %s) of %i ms gives up its last request after %i ms',
  async ([keep, lease, ms]) => {
    let isDown = false;
    const { evermind, seen } = faked((asked) =>
      isDown ? { status: 401, code: 'unauthorized' } : healthy(asked),
    );
    const lock = await evermind.lock('k', { ...ADOPTION, keep, lease });
    isDown = true;
    const call = lock.release();
    expect(await after(ms - 600, call)).toBe('pending');
    expect(await after(1_500, call)).toEqual(keep ? expect.objectContaining({ status: 401 }) : false);
    seen.length = 0;
    await vi.advanceTimersByTimeAsync(60_000);
    expect(seen).toEqual([]);
  },
);

test('a repetition that finds the grant released is no loss', async () => {
  let answer: Faked | undefined;
  const { evermind, sent } = faked((asked) => answer ?? healthy(asked));
  const lock = await evermind.lock('k', ADOPTION);
  answer = { status: 404, page: 'of a proxy' };
  const call = lock.release();
  expect(await after(10_000, call)).toBe('pending');
  answer = { status: 404, code: 'lock_not_found' };
  expect(await after(10_000, call)).toBe(true);
  expect(sent('/lock/release').length).toBeGreaterThan(1);
});

test('without stages, a client warns once, and refuses its own second adoption', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
  const { evermind, sent } = faked((asked) =>
    asked.fields['stage'] ? { status: 409, code: 'cluster_conflict' } : healthy(asked),
  );
  const lock = await evermind.lock('k', ADOPTION);
  await vi.advanceTimersByTimeAsync(60_000);
  expect(lock.remaining()).toBeGreaterThan(0);
  expect(warn.mock.calls.filter(([text]) => String(text).includes('without a stage'))).toHaveLength(1);
  await expect(evermind.lock('k', ADOPTION)).rejects.toThrow('a uuid identifies one holder');
  expect(await lock.release()).toBe(true);
  expect(sent('/lock/release').map((fields) => 'stage' in fields)).toEqual([true, false]);
  warn.mockRestore();
});
