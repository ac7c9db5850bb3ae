import { expect, test, vi } from 'vitest';

import { after, faked, healthy } from './harness/faked.ts';
import { client } from './harness/shared.ts';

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

test('an adoption that is aborted after its response neither releases nor renews the grant', async () => {
  const controller = new AbortController();
  const { evermind, seen } = faked((asked) => {
    // So little of the lease is left that the call waits for a renewal.
    if (asked.path === '/lock/extend') controller.abort();
    return { ...healthy(asked), expiresIn: 9_000 };
  });
  const call = evermind.lock('k', { ...ADOPTION, lease: 60_000, signal: controller.signal });
  expect(await after(120_000, call)).toMatchObject({ name: 'AbortError' });
  expect(seen.map(({ path }) => path)).toEqual(['/lock/acquire', '/lock/extend']);
});

test('the release of an adopted lock leaves a later grant of its uuid alone', async () => {
  const evermind = client({ prefix: 'adopt-stale/' });
  const holder = { key: 'k', uuid: 'plan' };
  await evermind.acquire({ ...holder, lease: 600_000 });
  const stale = await evermind.lock('k', { ...ADOPTION, lease: 600_000 });
  await evermind.release(holder);
  const { fencingToken } = await evermind.acquire({ ...holder, lease: 60_000 });
  await expect(stale.release()).rejects.toMatchObject({ name: 'LockLostError' });
  expect(await evermind.getLock('k')).toMatchObject({ fencingToken });
});
