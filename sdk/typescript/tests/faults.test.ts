import { hostname, userInfo } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';

import { afterEach, describe, expect, test, vi } from 'vitest';

import {
  createApiKey,
  Evermind,
  LockLostError,
  OutcomeUnknownError,
  RateLimitedError,
  UnavailableError,
} from '@evermind-sh/sdk';

import { granted, problem, scripted, type Seen, softened } from './harness/node.ts';
import { freePort } from './harness/ports.ts';
import { clockWithoutStalls } from './harness/stalls.ts';
import { until } from './harness/until.ts';

const apiKey = 'evk_test';

afterEach(() => {
  vi.restoreAllMocks();
});

describe('a call', () => {
  test('without a response is retried unchanged', async () => {
    const node = await scripted((seen, nth) => (nth < 3 ? 'cut' : granted(seen)));
    const grant = await new Evermind({ apiKey, endpoint: node.url }).acquire({ key: 'k', lease: 5_000 });
    expect(grant.fencingToken).toBe(7);
    expect(node.seen).toHaveLength(3);
    for (const seen of node.seen) {
      expect(seen).toMatchObject({ method: 'POST', path: '/lock/acquire', body: node.seen[0]?.body });
      expect(seen.headers['evermind-client']).toBe(node.seen[0]?.headers['evermind-client']);
      expect(seen.headers['evermind-operation']).toBe('1/1;open');
      expect(seen.headers.authorization).toBe('Bearer evk_test');
    }
    expect(node.seen[0]?.headers['evermind-client']).toMatch(/^[0-9a-f]{32}$/);
    expect(JSON.parse(node.seen[0]?.body ?? '')).toEqual({
      key: 'k',
      lease: 5_000,
      owner: `${process.env['USER'] ?? userInfo().username}@${hostname()}:${process.pid}`,
      uuid: grant.config.uuid,
    });
  });

  test('is retried after 503 and 504, also with softFail', async () => {
    const soft = softened(problem(503, 'no_leader'));
    const script = [problem(503, 'no_leader'), problem(504, 'outcome_unknown'), soft];
    const node = await scripted((seen, nth) => script[nth - 1] ?? granted(seen));
    const evermind = new Evermind({ apiKey, endpoint: node.url });
    expect(await evermind.acquire({ key: 'k', softFail: true })).toMatchObject({ acquired: true });
    expect(node.seen).toHaveLength(4);
  });

  test('is retried after 429, when the server allows it', async () => {
    const script = [problem(429, 'rate_limited', { 'Retry-After': '1' })];
    const node = await scripted((seen, nth) => script[nth - 1] ?? granted(seen));
    const start = performance.now();
    await new Evermind({ apiKey, endpoint: node.url }).acquire({ key: 'k' });
    expect(performance.now() - start).toBeGreaterThan(990);
    expect(node.seen).toHaveLength(2);
  });

  test('fails if the server requests a delay beyond the retry limit', async () => {
    const node = await scripted(() => problem(429, 'limit_reached', { 'Retry-After': '60' }));
    const call = new Evermind({ apiKey, endpoint: node.url }).extend({ key: 'k', uuid: 'u', extendBy: 1 });
    const error: unknown = await call.catch((error: unknown) => error);
    expect(error).toBeInstanceOf(RateLimitedError);
    expect(error).toMatchObject({ retryAfter: 60_000, requestId: 'r' });
    expect(node.seen).toHaveLength(1);
  });

  test('is not retried after other errors', async () => {
    for (const [status, code] of [
      [400, 'invalid_request'],
      [401, 'unauthorized'],
      [402, 'quota_exceeded'],
      [403, 'licence_inactive'],
      [404, 'lock_not_found'],
      [409, 'grant_ended'],
      [423, 'lock_held'],
      [500, 'something_new'],
    ] as const) {
      const node = await scripted(() => problem(status, code));
      const call = new Evermind({ apiKey, endpoint: node.url }).acquire({ key: 'k' });
      await expect(call).rejects.toMatchObject({ status, code });
      expect(node.seen.filter(({ path }) => path === '/lock/acquire')).toHaveLength(1);
    }
  });

  test('tries all nodes in turn', async () => {
    const dead = `http://127.0.0.1:${await freePort()}`;
    const leaderless = await scripted(() => problem(503, 'no_leader'));
    const node = await scripted((seen) => granted(seen));
    vi.spyOn(Math, 'random').mockReturnValue(0);
    const evermind = new Evermind({ apiKey, endpoint: [dead, leaderless.url, node.url] });
    await evermind.acquire({ key: 'k' });
    // Later calls use the node that responded.
    await evermind.acquire({ key: 'k' });
    expect(leaderless.seen).toHaveLength(1);
    expect(node.seen).toHaveLength(2);
  });

  test('reports a response that is not from Evermind', async () => {
    const html = await scripted((_, nth) => ({ status: nth === 1 ? 200 : 404, body: '<html>' }));
    const evermind = new Evermind({ apiKey, endpoint: html.url });
    await expect(evermind.cluster()).rejects.toMatchObject({
      code: 'not_understood',
      status: 200,
      body: '<html>',
    });
    await expect(evermind.cluster()).rejects.toMatchObject({
      code: 'http_404',
      status: 404,
      name: 'EvermindError',
    });
    const other = await scripted(() => ({ status: 200, body: { hello: 'world' } }));
    let ran = false;
    const call = new Evermind({ apiKey, endpoint: other.url }).withLock({ key: 'k' }, () => (ran = true));
    await expect(call).rejects.toMatchObject({ code: 'not_understood' });
    expect(ran).toBe(false);
  });
});

describe('a grant without a response', () => {
  const released = { status: 200, body: { released: true, message: null } };

  test('is released, whatever happened to the response', async () => {
    for (const [code, answer] of [
      ['internal', () => problem(500, 'internal')],
      ['not_understood', () => ({ status: 200, body: '{"acquired":true,"fenc' })],
      ['not_understood', (seen: Seen) => granted(seen, { expiresIn: null })],
      ['not_understood', (seen: Seen) => granted(seen, { waited: '0' })],
      ['not_understood', (seen: Seen) => granted(seen, { fencingToken: undefined })],
      ['not_understood', (seen: Seen) => granted(seen, { config: null })],
      ['limit_reached', () => problem(429, 'limit_reached', { 'Retry-After': '60' })],
    ] as const) {
      const node = await scripted((seen) => (seen.path === '/lock/release' ? released : answer(seen)));
      const evermind = new Evermind({ apiKey, endpoint: node.url });
      await expect(evermind.acquire({ key: 'k' })).rejects.toMatchObject({ code });
      await until('the release has arrived', () => node.seen.some(({ path }) => path === '/lock/release'));
      const [acquire, release] = node.seen.map(({ body }) => JSON.parse(body) as { uuid: string });
      expect(release).toEqual({ key: 'k', uuid: acquire?.uuid });
      // With the caller's own uuid, releasing is up to the caller.
      await expect(evermind.acquire({ key: 'k', uuid: 'own' })).rejects.toMatchObject({ code });
      expect(node.seen).toHaveLength(3);
    }
  });

  test('is not released after a refusal', async () => {
    const node = await scripted(() => problem(423, 'lock_held'));
    const evermind = new Evermind({ apiKey, endpoint: node.url });
    await expect(evermind.acquire({ key: 'k' })).rejects.toMatchObject({ code: 'lock_held' });
    await sleep(50);
    expect(node.seen).toHaveLength(1);
  });
});

describe('an extension', () => {
  test('without a new expiry is rejected', async () => {
    const node = await scripted(() => ({ status: 200, body: { extended: true, fencingToken: 7 } }));
    const call = new Evermind({ apiKey, endpoint: node.url }).extend({ key: 'k', uuid: 'u', extendBy: 1 });
    await expect(call).rejects.toMatchObject({ code: 'not_understood' });
  });
});

describe('giving up', () => {
  // Each takes 3 s, so they run at the same time.
  test('happens after 5 s of failures', async ({ onTestFinished }) => {
    const dead = `http://127.0.0.1:${await freePort()}`;
    const unknown = await scripted(({ path }) =>
      path === '/lock/release' ? problem(404, 'lock_not_found') : problem(504, 'outcome_unknown'),
    );
    const soft = await scripted(() => softened(problem(503, 'no_leader')));
    const leaderless = await scripted(() => problem(503, 'no_leader'));
    const now = clockWithoutStalls(onTestFinished);
    const start = now();
    const [first, second, third, fourth] = await Promise.allSettled([
      new Evermind({ apiKey, endpoint: dead }).release({ key: 'k', uuid: 'u' }),
      new Evermind({ apiKey, endpoint: unknown.url }).acquire({ key: 'k', wait: 0 }),
      new Evermind({ apiKey, endpoint: soft.url }).acquire({ key: 'k', uuid: 'u', wait: 0, softFail: true }),
      new Evermind({ apiKey, endpoint: [dead, leaderless.url] }).release({ key: 'k', uuid: 'u' }),
    ]);
    expect(performance.now() - start).toBeGreaterThan(4_900);
    expect(now() - start).toBeLessThan(6_000);
    expect(first).toMatchObject({
      reason: { code: 'unreachable', message: expect.stringMatching(/ECONNREFUSED/) as string },
    });
    expect((first as PromiseRejectedResult).reason).toBeInstanceOf(UnavailableError);
    expect((second as PromiseRejectedResult).reason).toBeInstanceOf(OutcomeUnknownError);
    expect(third).toMatchObject({ status: 'fulfilled', value: { acquired: false, code: 'no_leader' } });
    // The error names the other node too.
    const both = /other nodes: http:\/\/127\.0\.0\.1:\d+ \((connect ECONNREFUSED [\d.:]+|no_leader)\)$/;
    expect(fourth).toMatchObject({ reason: { message: expect.stringMatching(both) as string } });
    // A lock that may be held is released, if its uuid was created by the client.
    const releases = await until('the release has arrived', () => {
      const releases = unknown.seen.filter(({ path }) => path === '/lock/release');
      return releases.length > 0 && releases;
    });
    expect(releases).toHaveLength(1);
    const acquired = JSON.parse(unknown.seen[0]?.body ?? '') as { uuid: string };
    expect(JSON.parse(releases[0]?.body ?? '')).toEqual({ key: 'k', uuid: acquired.uuid });
    expect(soft.seen.filter(({ path }) => path === '/lock/release')).toHaveLength(0);
  });
});

describe('an API key', () => {
  test('is not created twice', async () => {
    // A 503 without an Evermind error is from a proxy, which may have forwarded the request.
    for (const answer of [
      'cut',
      problem(504, 'outcome_unknown'),
      { status: 503, body: 'busy' },
      { status: 502, body: 'bad gateway' },
    ] as const) {
      const node = await scripted(() => answer);
      await expect(createApiKey({ licenceKey: 'evl_x', endpoint: node.url })).rejects.toThrow(
        OutcomeUnknownError,
      );
      expect(node.seen).toHaveLength(1);
    }
  });

  test('is created at the next node if nothing was done', async () => {
    const dead = `http://127.0.0.1:${await freePort()}`;
    const nothingDone = ['no_leader', 'not_ready', 'stopping'];
    const node = await scripted((_, nth) => {
      const code = nothingDone[nth - 1];
      return code ? problem(503, code) : { status: 200, body: { apiKey: 'evk_new', id: '1' } };
    });
    vi.spyOn(Math, 'random').mockReturnValue(0);
    const created = await createApiKey({ licenceKey: 'evl_x', endpoint: [dead, node.url] });
    expect(created).toEqual({ apiKey: 'evk_new', id: '1' });
    expect(node.seen).toHaveLength(4);
    expect(node.seen[0]).toMatchObject({ method: 'POST', path: '/api-key', body: '{"licenceKey":"evl_x"}' });
    expect(node.seen[0]?.headers.authorization).toBeUndefined();
    expect(node.seen[0]?.headers['evermind-operation']).toBeUndefined();
  });
});

describe('the deadline of a lock', () => {
  /** A node that grants locks, but does not respond to extensions. */
  async function granting(more: object = {}) {
    const node = await scripted((seen) => {
      if (seen.path === '/lock/acquire') return granted(seen, more);
      return seen.path === '/lock/extend' ? 'hang' : { status: 200, body: { released: true, message: null } };
    });
    return { node, evermind: new Evermind({ apiKey, endpoint: node.url }) };
  }

  function aborted(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      signal.addEventListener('abort', () => {
        resolve();
      });
    });
  }

  test('is extended again and again', async () => {
    const node = await scripted((seen) => {
      if (seen.path === '/lock/acquire') return granted(seen);
      if (seen.path === '/lock/release') return { status: 200, body: { released: true, message: null } };
      return { status: 200, body: { extended: true, message: null, expiresIn: 3_000, fencingToken: 7 } };
    });
    const isExtension = ({ path }: Seen) => path === '/lock/extend';
    await new Evermind({ apiKey, endpoint: node.url }).withLock({ key: 'k', lease: 3_000 }, () =>
      until('it was extended three times', () => node.seen.filter(isExtension).length === 3, 15_000),
    );
  });

  test('counts from before the request', async () => {
    const node = await scripted(async (seen) => {
      if (seen.path !== '/lock/acquire') return { status: 200, body: { released: true, message: null } };
      await sleep(500);
      return granted(seen);
    });
    const evermind = new Evermind({ apiKey, endpoint: node.url });
    // 10 s less 1%, and less the time of the request.
    expect((await evermind.acquire({ key: 'k' })).remaining()).toBeLessThan(9_410);
    await evermind.withLock({ key: 'k', lease: 10_000 }, ({ remaining }) => {
      expect(remaining()).toBeLessThan(9_410);
    });
  });

  test('passed only by the wall clock: without confirmation the lock is lost', async ({ onTestFinished }) => {
    const { evermind } = await granting();
    const real = Date.now;
    const now = clockWithoutStalls(onTestFinished);
    const start = now();
    const call = evermind.withLock({ key: 'k', lease: 60_000 }, async ({ signal, remaining }) => {
      expect(remaining()).toBeGreaterThan(58_000);
      // The machine slept for a minute.
      vi.spyOn(Date, 'now').mockImplementation(() => real() + 60_000);
      expect(remaining()).toBeLessThan(0);
      await aborted(signal);
    });
    await expect(call).rejects.toThrow(LockLostError);
    expect(now() - start).toBeLessThan(1_800);
  });

  test('passed only by the wall clock: an ended grant is lost at once', async () => {
    const node = await scripted((seen) => {
      if (seen.path === '/lock/acquire') return granted(seen);
      return problem(404, 'lock_not_found');
    });
    const real = Date.now;
    let extensions = 0;
    const call = new Evermind({ apiKey, endpoint: node.url }).withLock(
      { key: 'k', lease: 60_000 },
      async (lock) => {
        vi.spyOn(Date, 'now').mockImplementation(() => real() + 60_000);
        await aborted(lock.signal);
        extensions = node.seen.filter(({ path }) => path === '/lock/extend').length;
      },
    );
    await expect(call).rejects.toMatchObject({ name: 'LockLostError', cause: { code: 'lock_not_found' } });
    expect(extensions).toBeLessThanOrEqual(2);
  });

  test('passed only by the wall clock: a lock that the cluster confirms is kept', async () => {
    const node = await scripted((seen) => {
      if (seen.path === '/lock/acquire') return granted(seen);
      if (seen.path === '/lock/release') return { status: 200, body: { released: true, message: null } };
      return { status: 200, body: { extended: true, message: null, expiresIn: 10_000, fencingToken: 7 } };
    });
    const real = Date.now;
    const call = new Evermind({ apiKey, endpoint: node.url }).withLock(
      { key: 'k', lease: 10_000 },
      async ({ signal, remaining }) => {
        vi.spyOn(Date, 'now').mockImplementation(() => real() + 15_000);
        expect(remaining()).toBeLessThan(0);
        await until('the cluster has confirmed it', () => remaining() > 9_000);
        await sleep(1_200);
        expect(signal.aborted).toBe(false);
        return 'kept';
      },
    );
    expect(await call).toBe('kept');
  });

  test('passed only by the wall clock: a confirmed release shows that the lock was held', async () => {
    for (const [answer, kept] of [
      [{ status: 200, body: { released: true, message: null } }, true],
      ['hang', false],
    ] as const) {
      const node = await scripted((seen) => (seen.path === '/lock/acquire' ? granted(seen) : answer));
      const real = Date.now;
      const call = new Evermind({ apiKey, endpoint: node.url }).withLock({ key: 'k' }, () => {
        vi.spyOn(Date, 'now').mockImplementation(() => real() + 45_000);
        return 'kept';
      });
      if (kept) expect(await call).toBe('kept');
      else await expect(call).rejects.toThrow(LockLostError);
      vi.restoreAllMocks();
    }
  });

  test('is checked by the monotonic clock if the wall clock was set back', async ({ onTestFinished }) => {
    const { evermind } = await granting();
    const real = Date.now;
    const now = clockWithoutStalls(onTestFinished);
    const start = now();
    const call = evermind.withLock({ key: 'k', lease: 1_000 }, async ({ signal }) => {
      vi.spyOn(Date, 'now').mockImplementation(() => real() - 3_600_000);
      await aborted(signal);
    });
    await expect(call).rejects.toThrow(LockLostError);
    expect(performance.now() - start).toBeGreaterThan(900);
    expect(now() - start).toBeLessThan(2_000);
  });

  test('is checked at the end if no timer could run', async () => {
    const { evermind } = await granting();
    let ran = false;
    const call = evermind.withLock({ key: 'k', lease: 1_000 }, ({ signal }) => {
      ran = true;
      const end = performance.now() + 1_100;
      while (performance.now() < end);
      // No timer has run. The clocks are read before the result is returned.
      expect(signal.aborted).toBe(false);
      return 'returned';
    });
    await expect(call).rejects.toThrow(LockLostError);
    expect(ran).toBe(true);
  });

  test('that has passed before the grant arrives prevents the routine from running', async () => {
    const { node, evermind } = await granting({ expiresIn: 0 });
    let ran = false;
    await expect(evermind.withLock({ key: 'k' }, () => (ran = true))).rejects.toThrow(LockLostError);
    expect(ran).toBe(false);
    expect(node.seen.map(({ path }) => path)).toEqual(['/lock/acquire', '/lock/release']);
  });

  test('does not matter if the caller aborts during the first extension', async () => {
    const controller = new AbortController();
    const node = await scripted((seen) => {
      if (seen.path === '/lock/acquire') return granted(seen, { waited: 0, expiresIn: 2_000 });
      if (seen.path === '/lock/release') return { status: 200, body: { released: true, message: null } };
      controller.abort('enough');
      return { status: 200, body: { extended: true, message: null, expiresIn: 5_000, fencingToken: 7 } };
    });
    const evermind = new Evermind({ apiKey, endpoint: node.url });
    const call = evermind.lock({ key: 'k', lease: 5_000, signal: controller.signal });
    await expect(call).rejects.toBe('enough');
    expect(node.seen.map(({ path }) => path)).toEqual(['/lock/acquire', '/lock/extend', '/lock/release']);
  });

  test('is extended before the routine runs if most of the lease has passed', async () => {
    const node = await scripted((seen) => {
      if (seen.path === '/lock/acquire') return granted(seen, { waited: 0, expiresIn: 2_000 });
      if (seen.path === '/lock/release') return { status: 200, body: { released: true, message: null } };
      return { status: 200, body: { extended: true, message: null, expiresIn: 5_000, fencingToken: 7 } };
    });
    const evermind = new Evermind({ apiKey, endpoint: node.url });
    await evermind.withLock({ key: 'k', lease: 5_000 }, ({ remaining }) => {
      expect(node.seen.map(({ path }) => path)).toEqual(['/lock/acquire', '/lock/extend']);
      expect(remaining()).toBeGreaterThan(4_000);
    });
    expect(JSON.parse(node.seen[1]?.body ?? '')).toMatchObject({ atLeast: 5_000, fencingToken: 7 });
  });
});
