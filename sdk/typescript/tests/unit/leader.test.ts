import { afterEach, expect, test, vi } from 'vitest';

import { Evermind } from '@evermind-sh/sdk';

import { after } from '../harness/faked.ts';

const LEADER = { 'Evermind-Prefer': 'this-node' };

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

/** Creates a client that starts at the first of `nodes`, which maps hosts to their response headers. */
function clientOf(nodes: Record<string, object | 'hang'>, region?: string) {
  vi.useFakeTimers();
  vi.spyOn(Math, 'random').mockReturnValue(0);
  const probes: AbortSignal[] = [];
  const evermind = new Evermind({
    apiKey: 'evk_test',
    endpoint: Object.keys(nodes).map((host) => `http://${host}`),
    region,
    fetch: (url, { signal }) =>
      new Promise((respond) => {
        const { host, pathname } = new URL(url);
        const node = nodes[host];
        if (pathname === '/readyz') probes.push(signal);
        if (node === 'hang') return;
        const grant = { acquired: true, config: {}, fencingToken: 1, expiresIn: 1_000, waited: 0 };
        const body = { ...grant, host, cursor: '1', events: [{ host }] };
        respond(Response.json(body, { headers: { 'Evermind-Cluster': 'ours/0', ...node } }));
      }),
  });
  /** Makes `count` calls, and returns the hosts that have answered them. */
  const call = async (count: number) => {
    let hosts = '';
    for (let nth = 0; nth < count; nth++) {
      hosts += ((await after(1, evermind.acquire({ key: 'k' }))) as { host: string }).host;
    }
    return hosts;
  };
  return { evermind, call, probes };
}

test('a client moves to the leader after 10 acquires, although another node hangs', async () => {
  const { call, probes } = clientOf({ a: {}, b: 'hang', c: LEADER });
  expect(await call(12)).toBe('aaaaaaaaaacc');
  expect(probes.map(({ aborted }) => aborted)).toEqual([true, false]);
});

test('a watcher does not follow its client to the leader', async () => {
  const { evermind, call } = clientOf({ a: {}, b: LEADER });
  const events = evermind.events();
  await events.next();
  expect(await call(11)).toContain('b');
  expect((await events.next()).value).toEqual({ host: 'a' });
});

test('probes are 10 s apart, need a call, and end at close', async () => {
  const { evermind, call, probes } = clientOf({ a: {}, b: 'hang' });
  await call(30);
  await vi.advanceTimersByTimeAsync(10_000);
  expect(probes).toHaveLength(1);
  await call(10);
  await evermind.close();
  expect(probes.map(({ aborted }) => aborted)).toEqual([true, true]);
});

test('each search that fails doubles the interval', async () => {
  const { call, probes } = clientOf({ a: {}, b: {} });
  const counts = [];
  for (let nth = 0; nth < 8; nth++) {
    await call(10);
    counts.push(probes.length);
    await vi.advanceTimersByTimeAsync(10_001);
  }
  expect(counts).toEqual([1, 2, 2, 3, 3, 3, 3, 4]);
});

test('the leader of another cluster is ignored, even if the client has adopted no cluster', async () => {
  const { call } = clientOf({ a: {}, b: { ...LEADER, 'Evermind-Cluster': 'other/1' } });
  expect(await call(12)).not.toContain('b');
});

test.for([
  ['near', 'b'],
  ['far', 'a'],
] as const)('with a region and a %s leader, the client uses node %s', async ([region, host]) => {
  const nodes = { a: { 'Evermind-Region': 'near' }, b: { ...LEADER, 'Evermind-Region': region } };
  expect((await clientOf(nodes, 'near').call(12)).at(-1)).toBe(host);
});
