import { setTimeout as sleep } from 'node:timers/promises';

import { afterEach, describe, expect, test, vi } from 'vitest';

import { Evermind, LockLostError, LockNotFoundError } from '@evermind-sh/sdk';

import { type Answer, granted, problem, scripted, type Seen, softened } from './harness/node.ts';
import { until } from './harness/until.ts';

const apiKey = 'evk_test';
const released = { status: 200, body: { released: true, message: null } };
const extended = { status: 200, body: { extended: true, message: null, expiresIn: 10_000, fencingToken: 7 } };
const expired = problem(409, 'client_expired');
const stale = problem(409, 'operation_stale');
const free = problem(404, 'lock_not_found');
const taken = problem(409, 'not_owner');

afterEach(() => {
  vi.restoreAllMocks();
});

/** A node that accepts every request. */
function willing(seen: Seen): Answer {
  if (seen.path === '/lock/acquire') return granted(seen);
  return seen.path === '/lock/extend' ? extended : released;
}

/** A client of a node that sends these responses first, and then accepts every request. */
async function answering(...script: Answer[]) {
  const node = await scripted((seen, nth) => script[nth - 1] ?? willing(seen));
  return { node, evermind: new Evermind({ apiKey, endpoint: node.url }) };
}

function clients({ seen }: { seen: Seen[] }): unknown[] {
  return seen.map(({ headers }) => headers['evermind-client']);
}

function operations({ seen }: { seen: Seen[] }): unknown[] {
  return seen.map(({ headers }) => headers['evermind-operation']);
}

const lock = { key: 'k', uuid: 'u' };
const calls = {
  acquire: (evermind: Evermind) => evermind.acquire(lock),
  extend: (evermind: Evermind) => evermind.extend({ ...lock, extendBy: 1 }),
  release: (evermind: Evermind) => evermind.release(lock),
};

describe('an operation', () => {
  test('opens the client until the cluster has answered one', async () => {
    const page = { status: 404, body: '<html>' };
    const { node, evermind } = await answering(problem(401, 'unauthorized'), page, taken);
    for (let times = 0; times < 3; times++) await expect(calls.extend(evermind)).rejects.toThrow();
    await calls.extend(evermind);
    await calls.release(evermind);
    expect(operations(node)).toEqual(['1/1;open', '2/2;open', '3/3;open', '4/4', '5/5']);
    expect(new Set(clients(node)).size).toBe(1);
    expect(clients(node)[0]).toMatch(/^[0-9a-f]{32}$/);
  });

  test('reports what is settled, also when it is sent again', async () => {
    let cut: (answer: Answer) => void = () => undefined;
    const node = await scripted((seen, nth) =>
      nth === 1 ? new Promise<Answer>((resolve) => (cut = resolve)) : willing(seen),
    );
    const evermind = new Evermind({ apiKey, endpoint: node.url });
    const wait = evermind.acquire({ key: 'waits' });
    await until('it is waiting', () => node.seen.length === 1);
    await calls.acquire(evermind);
    await calls.extend(evermind);
    cut('cut');
    await wait;
    await calls.release(evermind);
    expect(operations(node)).toEqual(['1/1;open', '2/1;open', '3/1;2-2', '1/1;2-3', '4/4']);
  });

  test('that was given up is settled', async () => {
    const { node, evermind } = await answering('hang');
    const end = new AbortController();
    const call = evermind.acquire({ key: 'k', signal: end.signal });
    await until('it was sent', () => node.seen.length === 1);
    end.abort('enough');
    await expect(call).rejects.toBe('enough');
    await until('the release has arrived', () => node.seen.length === 2);
    expect(operations(node)).toEqual(['1/1;open', '2/2;open']);
    expect(new Set(clients(node)).size).toBe(1);
  });

  test('shares its client with at most 15 others in flight', async () => {
    const node = await scripted(async (seen) => {
      await until('all have arrived', () => node.seen.length >= 40);
      return willing(seen);
    });
    const evermind = new Evermind({ apiKey, endpoint: node.url });
    await Promise.all(Array.from({ length: 40 }, (_, n) => evermind.acquire({ key: `${n}` })));
    const counts = new Map<unknown, number>();
    for (const client of clients(node)) counts.set(client, (counts.get(client) ?? 0) + 1);
    expect([...counts.values()].sort((a, b) => b - a)).toEqual([16, 16, 8]);
  });
});

describe('a client without a response for 30 s', () => {
  test.each([
    ['monotonic', performance, 'now'],
    // The monotonic clock stood still, because the machine slept.
    ['wall', Date, 'now'],
  ] as const)('by the %s clock is replaced, unless an operation is in flight', async (_, clock, name) => {
    let wait = false;
    const node = await scripted((seen) => (wait && seen.path === '/lock/acquire' ? 'hang' : willing(seen)));
    const evermind = new Evermind({ apiKey, endpoint: node.url });
    const real = clock[name].bind(clock);
    let later = 0;
    vi.spyOn(clock, name).mockImplementation(() => real() + later);
    await calls.release(evermind);
    later = 29_000;
    await calls.release(evermind);
    later = 60_000;
    await calls.release(evermind);
    const [first, second, third] = clients(node);
    expect(second).toBe(first);
    expect(third).not.toBe(second);
    expect(operations(node)[2]).toBe('1/1;open');

    wait = true;
    const end = new AbortController();
    const waiting = evermind.acquire({ ...lock, retryAttempts: 600, retryDelay: 1_000, signal: end.signal });
    await until('it is waiting', () => node.seen.length === 4);
    later = 120_000;
    await calls.release(evermind);
    end.abort('enough');
    await expect(waiting).rejects.toBe('enough');
    expect(clients(node).at(-1)).toBe(third);
  });
});

describe('an operation of an expired client', () => {
  test.each(Object.entries(calls))('%s: the only attempt is sent again by a new client', async (_, call) => {
    const { node, evermind } = await answering(released, expired);
    await calls.release(evermind);
    await call(evermind);
    await calls.release(evermind);
    const [old, only, again, next] = clients(node);
    expect(only).toBe(old);
    expect(again).not.toBe(old);
    expect(next).toBe(again);
    expect(operations(node)).toEqual(['1/1;open', '2/2', '1/1;open', '2/2']);
  });

  test('counts as the only attempt again under a new client', async () => {
    const { node, evermind } = await answering(expired, expired);
    await calls.extend(evermind);
    expect(new Set(clients(node)).size).toBe(3);
  });

  test('counts no attempt that missed the cluster', async () => {
    vi.spyOn(Math, 'random').mockReturnValue(0);
    const { node } = await answering(problem(421, 'wrong_cluster'), expired);
    // No process listens at the first address.
    await calls.extend(new Evermind({ apiKey, endpoint: ['http://127.0.0.1:1', node.url] }));
    expect(node.seen).toHaveLength(3);
  });

  test('does not open the old client again', async () => {
    const node = await scripted(async (seen, nth) => {
      if (nth > 2) return willing(seen);
      await until('both have arrived', () => node.seen.length >= 2);
      if (nth === 1) return expired;
      await until('the first one was sent again', () => node.seen.length === 3);
      return 'cut';
    });
    const evermind = new Evermind({ apiKey, endpoint: node.url });
    await Promise.all([calls.acquire(evermind), calls.acquire(evermind)]);
    const [old] = clients(node);
    expect(operations(node).filter((_, nth) => clients(node)[nth] === old)).toHaveLength(3);
    expect(operations(node)[3]).not.toContain('open');
  });

  test('ignores a late response to the old client', async () => {
    vi.spyOn(Math, 'random').mockReturnValue(0);
    const seen: Seen[] = [];
    const script = async (request: Seen): Promise<Answer> => {
      seen.push(request);
      const nth = seen.length;
      // The second request is sent after a second without a response to the first.
      if (nth === 1) await until('the third request has arrived', () => seen.length === 3);
      if (nth === 3) await sleep(300);
      return nth < 3 ? expired : free;
    };
    const nodes = await Promise.all([scripted(script), scripted(script)]);
    const evermind = new Evermind({ apiKey, endpoint: nodes.map(({ url }) => url) });
    // The first request may have released it.
    expect(await calls.release(evermind)).toMatchObject({ released: true });
    expect(seen).toHaveLength(3);
  });

  test.each([
    ['client_expired', ['cut', expired]],
    // Nothing was done, but the request was sent.
    ['client_expired', [problem(503, 'no_leader'), expired]],
    ['operation_stale', ['cut', stale]],
    ['operation_stale', ['cut', softened(stale)]],
  ] as const)('an extension that may have been applied fails: %s', async (code, script) => {
    const { node, evermind } = await answering(...script);
    await expect(calls.extend(evermind)).rejects.toMatchObject({
      name: 'OutcomeUnknownError',
      code: 'outcome_unknown',
      cause: { code },
    });
    expect(node.seen).toHaveLength(script.length);
    // Later operations have a new client.
    await calls.extend(evermind);
    expect(clients(node).at(-1)).not.toBe(clients(node)[0]);
  });

  test.each([[['cut', expired]], [[stale]]] as const)(
    'an acquire is repeated by a new client: %j',
    async (script) => {
      const { node, evermind } = await answering(...script);
      expect(await calls.acquire(evermind)).toMatchObject({ acquired: true, fencingToken: 7 });
      expect(new Set(node.seen.map(({ body }) => body)).size).toBe(1);
      expect(new Set(clients(node)).size).toBe(2);
      expect(operations(node).at(-1)).toBe('1/1;open');
    },
  );

  test('a release that may have been applied is repeated, and the lock is released if another or none holds it', async () => {
    for (const before of [
      ['cut', expired],
      [problem(504, 'outcome_unknown'), expired],
      ['cut', stale],
    ] as const) {
      for (const last of [released, free, taken]) {
        const { node, evermind } = await answering(...before, last);
        expect(await calls.release(evermind)).toEqual({ released: true, message: null });
        expect(node.seen).toHaveLength(before.length + 1);
        expect(new Set(clients(node)).size).toBe(2);
      }
    }
    // A proxy's page proves nothing about the lock.
    const { evermind } = await answering('cut', expired, { status: 404, body: '<html>' });
    await expect(calls.release(evermind)).rejects.toMatchObject({ code: 'http_404' });
  });

  test('a release that cannot have been applied reports that the lock is free', async () => {
    for (const before of [[], [expired], [problem(503, 'no_leader'), expired], ['cut']] as const) {
      const { evermind } = await answering(...before, free);
      await expect(calls.release(evermind)).rejects.toThrow(LockNotFoundError);
    }
  });

  test('a lock is lost only if its lease may have expired before the release', async () => {
    const real = Date.now;
    for (const slept of [0, 45_000]) {
      const script: Answer[] = ['cut', expired, free];
      const node = await scripted((seen) =>
        seen.path === '/lock/release' ? (script.shift() ?? released) : willing(seen),
      );
      const call = new Evermind({ apiKey, endpoint: node.url }).withLock({ key: 'k' }, () => {
        vi.spyOn(Date, 'now').mockImplementation(() => real() + slept);
        return 'kept';
      });
      if (slept === 0) expect(await call).toBe('kept');
      else await expect(call).rejects.toThrow(LockLostError);
      expect(script).toHaveLength(0);
    }
  });

  test('is not sent again for ever', async () => {
    const node = await scripted(() => expired);
    const call = calls.acquire(new Evermind({ apiKey, endpoint: node.url }));
    await expect(call).rejects.toMatchObject({ code: 'outcome_unknown', cause: { code: 'client_expired' } });
    expect(node.seen.length).toBeLessThan(100);
  });
});
