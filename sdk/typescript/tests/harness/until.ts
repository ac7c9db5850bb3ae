import { setTimeout as sleep } from 'node:timers/promises';

/** The default timeout in ms: on a busy machine even the start of a process takes seconds. */
const TEST_TIMEOUT = 60_000;

/** Polls until the result is neither undefined nor false. Fails with `what` after the timeout. */
export async function until<T>(
  what: string,
  ask: () => Promise<T | undefined | false> | T | undefined | false,
  timeout = TEST_TIMEOUT,
): Promise<T> {
  const end = performance.now() + timeout;
  for (;;) {
    const answer = await ask();
    if (answer !== undefined && answer !== false) return answer;
    if (performance.now() > end) throw new Error(`not within ${timeout} ms: ${what}`);
    await sleep(20);
  }
}
