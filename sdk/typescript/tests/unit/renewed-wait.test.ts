import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';

import { Evermind, type Fetch } from '@evermind-sh/sdk';

import { withoutBatches } from '../harness/faked.ts';

const HOUR = 3_600_000;

/** Returns true if an `Evermind-Operation` header reports `sequence` as finished. */
function settles(header: string, sequence: number): boolean {
  const ranges = [...header.matchAll(/(\d+)-(\d+)/g)];
  expect(ranges.length).toBeLessThanOrEqual(16);
  const mark = Number(/\/(\d+)/.exec(header)?.[1]);
  return sequence < mark || ranges.some(([, a, b]) => Number(a) <= sequence && sequence <= Number(b));
}

interface Wait {
  /** The time at which the wait times out. */
  until: number;
  /** The unsettled operations, as client id and sequence number. */
  operations: [string, number][];
  /** The open requests, with their sequence numbers. */
  readonly requests: Map<(response: Response) => void, number>;
}

/** A cluster whose locks stay held. It records each way in which a wait could lose its position. */
function queue(windowMax: number) {
  const waits = new Map<string, Wait>();
  const seen = { faults: [] as string[], operations: 0 };
  const refuse = (status: number, code: string) => Response.json({ status, code }, { status });
  const fetch: Fetch = (url, { headers, body, signal }) =>
    new Promise((resolve, reject) => {
      if (!url.endsWith('/acquire')) {
        resolve(Response.json({ released: true }));
        return;
      }
      const asked = JSON.parse(body ?? '') as { uuid: string; retryAttempts: number; retryDelay: number };
      const { 'Evermind-Client': client = '', 'Evermind-Operation': header = '' } = headers;
      const sequence = parseInt(header);
      const wait: Wait = waits.get(asked.uuid) ?? { until: Infinity, operations: [], requests: new Map() };
      for (const [answer, number] of wait.requests) {
        if (settles(header, number) && wait.requests.delete(answer)) answer(refuse(409, 'operation_stale'));
      }
      if (waits.has(asked.uuid) && wait.requests.size === 0) seen.faults.push('no request waited');
      waits.set(asked.uuid, wait);
      wait.operations = wait.operations.filter(([id, number]) => id !== client || !settles(header, number));
      if (!wait.operations.some(([id, number]) => id === client && number === sequence)) {
        const window = asked.retryAttempts * asked.retryDelay;
        if (window > windowMax) seen.faults.push('the window is too long');
        if (wait.operations.push([client, sequence]) > 4) seen.faults.push('too many operations');
        seen.operations += 1;
        const until = (wait.until = performance.now() + window);
        setTimeout(() => {
          if (wait.until === until)
            for (const answer of wait.requests.keys()) answer(refuse(423, 'lock_held'));
        }, window);
      }
      wait.requests.set(resolve, sequence);
      signal.addEventListener('abort', () => {
        wait.requests.delete(resolve);
        reject(new Error('aborted'));
      });
    });
  return { fetch: withoutBatches(fetch), seen, waits };
}

beforeEach(() => {
  vi.useFakeTimers();
});
afterEach(() => {
  vi.useRealTimers();
});

describe.each([[['http://a']], [['http://a', 'http://b', 'http://c']]])('at %j, a wait', (endpoint) => {
  test.each([
    [{ key: 'k' }, 600_000],
    [{ keys: ['a', 'b'] }, 60_000],
  ])('for %j is renewed until its time is up', async (locks, windowMax) => {
    const { fetch, seen, waits } = queue(windowMax);
    const evermind = new Evermind({ apiKey: 'evk_test', endpoint, fetch });
    const stop = new AbortController();
    const ended: unknown[] = [];
    // More waits than one client id takes.
    for (const wait of [HOUR, ...Array<number>(17).fill(Infinity)]) {
      evermind.acquire({ ...locks, wait, signal: stop.signal }).catch((error: unknown) => ended.push(error));
    }
    await vi.advanceTimersByTimeAsync(HOUR - 1_000);
    expect(ended).toEqual([]);
    await vi.advanceTimersByTimeAsync(2_000);
    expect(ended).toMatchObject([{ code: 'lock_held' }]);
    expect(seen.faults).toEqual([]);
    expect(waits.size).toBe(18);
    expect(seen.operations).toBeGreaterThan((18 * HOUR) / windowMax);
    stop.abort();
  });
});

describe('a wait without a time limit', () => {
  /** Starts a wait at a node whose requests stay open until `refuse` is called. */
  async function waiting() {
    const open: ((response: Response) => void)[] = [];
    const operations = new Set<number>();
    const fetch: Fetch = (_, { headers }) => {
      operations.add(parseInt(headers['Evermind-Operation'] ?? ''));
      return new Promise((resolve) => open.push(resolve));
    };
    const ended: unknown[] = [];
    const evermind = new Evermind({ apiKey: 'evk_test', endpoint: 'http://a', fetch });
    evermind.acquire({ key: 'k', wait: Infinity }).catch((error: unknown) => ended.push(error));
    await vi.advanceTimersByTimeAsync(1_000);
    const refuse = async (nth: number) => {
      open[nth]?.(Response.json({ status: 423, code: 'lock_held' }, { status: 423 }));
      await vi.advanceTimersByTimeAsync(100);
    };
    return { ended, operations, refuse };
  }

  // The second case gets the refusal after the renewal was sent.
  test.each([0, 23_500])('goes on after the machine slept past a renewal: %i', async (delay) => {
    const { ended, operations, refuse } = await waiting();
    vi.setSystemTime(Date.now() + HOUR);
    await vi.advanceTimersByTimeAsync(delay);
    await refuse(0);
    expect(ended).toEqual([]);
    expect(operations.size).toBe(2);
  });

  test('ends if a release of its uuid cancels it', async () => {
    const { ended, refuse } = await waiting();
    await refuse(0);
    expect(ended).toMatchObject([{ code: 'lock_held' }]);
  });
});

test('`wait` is a time, and replaces the retry options', async () => {
  const evermind = new Evermind({ apiKey: 'evk_test', fetch: queue(0).fetch });
  for (const options of [{ wait: -1 }, { wait: NaN }, { wait: 1, retryAttempts: 0 }]) {
    await expect(evermind.acquire({ key: 'k', ...options })).rejects.toMatchObject({
      code: 'invalid_request',
    });
  }
});
