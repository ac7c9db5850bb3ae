import { expect, test, vi } from 'vitest';

import { type Asked, faked, healthy } from '../harness/faked.ts';

const MINUTE = 60_000;
const DAY = 86_400_000;
const YEAR = 366 * DAY;

const lasting = (expiresIn: number) => (asked: Asked) => ({ ...healthy(asked), expiresIn, fencingToken: 7 });

test.for([{ lease: DAY + 1 }, { lease: 2 ** 31 + 9 }, { lease: 2 ** 32 + 9 }, { noExpiry: true }])(
  '%j is confirmed every minute, and trusted for a day',
  async (terms) => {
    const { evermind, sent } = faked(lasting(terms.lease ?? YEAR));
    const lock = await evermind.lock('k', terms);
    expect(lock.remaining()).toBeCloseTo(0.99 * DAY);
    await vi.advanceTimersByTimeAsync(5.5 * MINUTE);
    expect(sent('/lock/extend')).toHaveLength(5);
    expect(lock.remaining()).toBeGreaterThan(0.99 * DAY - MINUTE);
    await lock.release({ after: 2 * DAY });
    expect(sent('/lock/release')).toMatchObject([{ after: 2 * DAY }]);
  },
);

test('a long lease is confirmed at its maxHold, but not beyond its end', async () => {
  const { evermind, sent } = faked((asked) => lasting(end - performance.now())(asked));
  const end = performance.now() + DAY + 3 * MINUTE;
  const lock = await evermind.lock('k', { lease: DAY + 3 * MINUTE, maxHold: DAY + 3 * MINUTE });
  await vi.advanceTimersByTimeAsync(5.5 * MINUTE);
  expect(sent('/lock/extend')).toHaveLength(5);
  expect(lock.remaining()).toBeCloseTo(0.99 * (DAY - 2 * MINUTE) - 0.5 * MINUTE);
});

test('a new lease is refused only for a lock that the client renews', async () => {
  const { evermind, sent } = faked(healthy, { prefix: 'p/' });
  const lock = await evermind.lock(['a', 'b']);
  const terms = { uuid: lock.uuid, lease: 3_000 };
  for (const target of [{ key: 'b' }, { keys: ['b', 'a'] }]) {
    await expect(evermind.extend({ ...target, ...terms })).rejects.toThrow(/client renews the lock.*hint/);
  }
  expect(sent('/lock/extend')).toEqual([]);
  await evermind.extend({ key: 'other', ...terms });
  await evermind.extend({ key: 'a', uuid: lock.uuid, extendBy: 1 });
  await lock.release();
  await evermind.extend({ key: 'a', ...terms });
});

test('the loss of a very short lease names its unit', async () => {
  const { evermind } = faked((asked) => (asked.path === '/lock/extend' ? 'hang' : lasting(30)(asked)));
  const { signal } = await evermind.lock('k', { lease: 30 });
  await vi.advanceTimersByTimeAsync(30);
  expect(String(signal.reason)).toContain('its lease is only 30 ms');
});
