import { describe, expect, test } from 'vitest';

import { RetrySchedule, TROUBLE_MAX } from '../../packages/sdk/src/http/retry.ts';

describe('a retry schedule', () => {
  test('doubles the pauses up to a limit, and gives up after 30 s', () => {
    const retries = new RetrySchedule(0, 0);
    const pauses: number[] = [];
    let now = 0;
    for (;;) {
      const pause = retries.failed(now, now, true, 0, 1);
      if (pause === undefined) break;
      pauses.push(pause);
      now += pause;
    }
    expect(pauses.slice(0, 7)).toEqual([50, 100, 200, 400, 800, 1_600, 2_000]);
    expect(now).toBeLessThan(TROUBLE_MAX);
    expect(now).toBeGreaterThan(27_000);
  });

  test('uses full jitter', () => {
    const pause = (random: number) => new RetrySchedule(0, 0).failed(0, 0, true, 0, random);
    expect(pause(0)).toBe(0);
    expect(pause(0.5)).toBe(25);
  });

  test('does not count waiting as a failure', () => {
    const retries = new RetrySchedule(0, 300_000);
    // The node died one second before the end of the window. The 30 s start then.
    const died = 299_000;
    expect(retries.failed(0, died, true, 0, 0)).toBe(0);
    expect(retries.failed(died, died + 29_000, false, 0, 0)).toBe(0);
    expect(retries.failed(died, died + 31_000, false, 0, 0)).toBeUndefined();
  });

  test('counts a connection that broke at once, or after the window', () => {
    expect(new RetrySchedule(0, 60_000).failed(0, 31_000, false, 0, 0)).toBeUndefined();
    expect(new RetrySchedule(0, 10_000).failed(0, 31_000, true, 0, 0)).toBeUndefined();
    const retries = new RetrySchedule(0, 60_000);
    retries.failed(0, 500, true, 0, 0);
    expect(retries.failed(29_000, 30_001, true, 0, 0)).toBe(0);
    // It lasted for 30 s, but broke after the window: the 30 s do not start again.
    expect(retries.failed(30_001, 60_001, true, 0, 0)).toBeUndefined();
  });

  test('respects the delay that the server requests, but not beyond the limit', () => {
    expect(new RetrySchedule(0, 0).failed(0, 0, false, 3_000, 0)).toBe(3_000);
    expect(new RetrySchedule(0, 0).failed(0, 0, false, 31_000, 0)).toBeUndefined();
  });
});
