import { expect, test, vi } from 'vitest';

import { type Evermind, LockNotAcquiredError, RunOnce, runCoordinator } from '@evermind-sh/sdk';

import { type Asked, type Faked, after, faked, healthy } from '../harness/faked.ts';

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));
const granting = (asked: Asked) => ({ ...healthy(asked), expiresIn: 60_000 });

/** Calls `method` as a decorated method. */
function tick(evermind: Evermind, minHold: number, method: () => Promise<unknown>): Promise<unknown> {
  const descriptor = { value: method };
  RunOnce('job', { minHold })({}, 'run', descriptor);
  return descriptor.value.call({ evermind });
}

test('a run keeps its lock closed for the rest of minHold', async () => {
  const { evermind, sent } = faked(granting);
  await after(
    1_000,
    tick(evermind, 60_000, () => pause(1_000)),
  );
  expect(sent('/lock/acquire')).toMatchObject([{ retryAttempts: 0, lease: 60_000 }]);
  expect(sent('/lock/release')).toMatchObject([{ after: 59_000, outcome: 'success' }]);
  await expect(evermind.lock('k', { minHold: 2 ** 35 })).rejects.toThrow(/^minHold must/);
});

test('a run is skipped while its lock is held', async () => {
  const { evermind } = faked(() => ({ status: 423, code: 'lock_held' }));
  expect(await tick(evermind, 1_000, () => Promise.resolve('ran'))).toBeUndefined();
});

test('a late grant starts no run, and does not block the next tick', async () => {
  const { evermind, sent } = faked((asked) => pause(600).then(() => granting(asked)));
  const method = vi.fn();
  expect(await after(2_000, tick(evermind, 1_000, method))).toMatchObject({ name: 'UnavailableError' });
  expect(method).not.toHaveBeenCalled();
  expect(Object.keys(sent('/lock/release')[0] ?? {})).toEqual(['key', 'uuid']);
});

test.for([
  [new LockNotAcquiredError('secret', { code: 'lock_held' }), 'LockNotAcquiredError'],
  [new (class Unnamed extends Error {})('secret'), 'Unnamed'],
  [{ name: 'secret' }, 'Object'],
  ['secret', 'String'],
  [null, undefined],
])('a run that throws %s fails with the message %s', async ([error, message]) => {
  const { evermind, sent } = faked(granting);
  await expect(tick(evermind, 0, vi.fn().mockRejectedValue(error))).rejects.toBe(error);
  const [{ outcome, outcomeMessage } = {}] = sent('/lock/release');
  expect([outcome, outcomeMessage]).toEqual(['failure', message]);
});

function* rows() {
  yield 1;
}

async function* asyncRows() {
  yield await Promise.resolve(1);
}

test.for([
  ['a generator', rows()],
  ['an async generator', asyncRows()],
  ['an Observable', { subscribe: vi.fn(), pipe: vi.fn() }],
] as const)('a routine that returns %s fails', async ([, result]) => {
  const { evermind, sent } = faked(granting);
  await expect(evermind.withLock('k', () => result)).rejects.toThrow('would run after the release');
  expect(sent('/lock/release')).toMatchObject([{ outcome: 'failure' }]);
});

test('a routine may return data that only resembles a generator', async () => {
  const { evermind } = faked(granting);
  for (const result of [null, { next: 1, throw: 2 }, [1].values(), { subscribe: vi.fn() }]) {
    expect(await evermind.withLock('k', () => result)).toBe(result);
  }
});

test('the process of a run warns about the ticks that the run overlaps', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
  const { evermind } = faked(granting);
  const descriptor = { value: () => pause(1_000).then(() => 'ran') };
  RunOnce('job', { minHold: 0 })({}, 'run', descriptor);
  const run = () => descriptor.value.call({ evermind });
  expect(await after(100, run())).toBe('pending');
  expect(await after(2_000, run())).toBeUndefined();
  expect(await after(2_000, run())).toBe('ran');
  expect(warn.mock.calls).toEqual([[expect.stringContaining('is skipped'), 'EvermindWarning']]);
  warn.mockRestore();
});

test('a decorated method keeps its name', () => {
  const report = () => undefined;
  const descriptor = { value: report };
  RunOnce('job', { minHold: 0 })({}, 'report', descriptor);
  expect(descriptor.value.name).toBe('report');
});

const TICK = 'job:2027-01-01T00:00:00.000Z';
const cron = {
  getTasks: () => new Map([['id', { name: 'job', isExecuting: vi.fn(), on: vi.fn(), off: vi.fn() }]]),
};
const suspended = (asked: Asked) =>
  asked.fields['key'] === 'job' ? { status: 423, code: 'lock_held' } : granting(asked);

test.for([
  [undefined, 300_000, { lease: 300_000 }],
  [true, 300_000, { lease: 300_000 }],
  [false, 2_000, { lease: 30_000, mode: 'shared' }],
  [false, 2 ** 32, { lease: 86_400_000, mode: 'shared' }],
] as const)('node-cron with noOverlap %s and a lease of %d asks for %o', async ([noOverlap, ttl, terms]) => {
  const { evermind, sent } = faked(suspended);
  await after(100, runCoordinator(evermind, cron, { noOverlap }).shouldRun(TICK, ttl));
  expect(sent('/lock/acquire')).toMatchObject([
    { key: TICK, lease: Math.max(ttl, terms.lease) },
    { key: 'job', ...terms },
  ]);
  expect(sent('/lock/acquire')[1]?.['mode']).toBe(noOverlap === false ? 'shared' : undefined);
});

test('a tick that node-cron skips stays closed, has no outcome, and is logged', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
  const { evermind, sent } = faked(suspended);
  expect(await after(100, runCoordinator(evermind, cron).shouldRun(TICK, 30_000))).toBe(false);
  expect(sent('/lock/release').map((fields) => Object.keys(fields))).toEqual([['key', 'uuid', 'after']]);
  expect(warn.mock.lastCall?.[0]).toContain('is skipped');
  warn.mockRestore();
});

test('a task of node-cron keeps both locks after close', async () => {
  const { evermind, seen, sent } = faked(healthy);
  const listeners = new Map<string, (context: { date: Date }) => void>();
  const task = { name: 'job', isExecuting: () => true, on: listeners.set.bind(listeners), off: vi.fn() };
  const coordinator = runCoordinator(evermind, { getTasks: () => new Map([['id', task]]) });
  expect(await after(100, coordinator.shouldRun(TICK, 30_000))).toBe(true);
  expect(await after(60_000, evermind.close())).toBeUndefined();
  seen.length = 0;
  await vi.advanceTimersByTimeAsync(11_000);
  expect(new Set(sent('/lock/extend').map(({ key }) => key))).toEqual(new Set([TICK, 'job']));
  listeners.get('execution:finished')?.({ date: new Date(TICK.slice('job:'.length)) });
  await after(100, coordinator.onComplete(TICK));
  expect(sent('/lock/release')).toMatchObject([{ key: 'job' }, { key: TICK }]);
});

test.for([TICK, 'job'])('a freeze of %s fails the run, and is no skip', async (key) => {
  const refusal = { code: 'lock_held', freeze: { id: 'sale' } };
  const isFrozen = ({ fields }: Asked) => fields['key'] === key || fields['key'] === 'job';
  const { evermind } = faked((asked) => (isFrozen(asked) ? { status: 423, ...refusal } : granting(asked)));
  expect(await after(100, runCoordinator(evermind, cron).shouldRun(TICK, 30_000))).toMatchObject(refusal);
  await expect(tick(evermind, 1_000, vi.fn())).rejects.toMatchObject(refusal);
});

test('a minHold that is refused in the background is a warning', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
  let response: Faked = { status: 503, code: 'no_leader' };
  const { evermind, seen } = faked((asked) => (asked.path === '/lock/release' ? response : granting(asked)));
  expect(await after(4_000, tick(evermind, 2 ** 30, vi.fn()))).toBeUndefined();
  response = { status: 403, code: 'forbidden' };
  await vi.advanceTimersByTimeAsync(4_000);
  expect(warn.mock.lastCall?.[0]).toContain('was refused');
  expect(JSON.stringify(seen)).not.toContain('respond-async');
  warn.mockRestore();
});

test.for([
  [{ minHold: 600_000 }, [600_000]],
  [{ minHold: 600_000, maxHold: 300_000 }, [300_000]],
  [{ minHold: 2 ** 30 }, [2 ** 30, 86_400_000]],
] as const)('with %o, only the first lease covers the minimum hold time', async ([terms, leases]) => {
  const { evermind, sent } = faked((asked) =>
    Number(asked.fields['lease']) > 86_400_000
      ? { status: 403, code: 'forbidden' }
      : { ...healthy(asked), expiresIn: 300_000 },
  );
  const lock = await evermind.lock('k', terms);
  expect(sent('/lock/acquire').map(({ lease }) => lease)).toEqual(leases);
  expect(lock.remaining()).toBeLessThanOrEqual(30_000);
  await vi.advanceTimersByTimeAsync(11_000);
  expect(sent('/lock/extend')).toMatchObject([{ atLeast: 30_000 }]);
  expect(lock.remaining()).toBeLessThanOrEqual(30_000);
});
