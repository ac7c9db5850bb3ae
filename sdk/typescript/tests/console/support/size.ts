import { expect } from 'vitest';

/**
 * With EVERMIND_FULL_SIZE, the tests use the full load and check times, which needs an optimised server
 * and an idle machine. Otherwise they check only the behaviour.
 */
export const IS_FULL_SIZE = process.env['EVERMIND_FULL_SIZE'] !== undefined;

/**
 * At full size, prints a measured time and fails the test if it reaches `limitMs`. No limit is below 1 s,
 * because such times depend on the machine and its load.
 */
export function measured(what: string, ms: number, limitMs = 1_000): void {
  if (!IS_FULL_SIZE) return;
  process.stdout.write(`measured: console, ${what}: ${Math.round(ms)} ms\n`);
  expect.soft(ms, what).toBeLessThan(limitMs);
}

/** Returns the duration of an action, in ms. */
export async function timed(action: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await action();
  return performance.now() - start;
}
