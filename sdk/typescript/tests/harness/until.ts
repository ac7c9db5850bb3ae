import { setTimeout as sleep } from 'node:timers/promises';

/** The default timeout in ms: on a busy machine even the start of a process takes seconds. */
const PATIENCE = 60_000;

/** Polls until the result is neither undefined nor false. Fails with `what` after the timeout. */
export async function until<T>(
  what: string,
  ask: () => Promise<T | undefined | false> | T | undefined | false,
  patience = PATIENCE,
): Promise<T> {
  const end = performance.now() + patience;
  for (;;) {
    const answer = await ask();
    if (answer !== undefined && answer !== false) return answer;
    if (performance.now() > end) throw new Error(`not within ${patience} ms: ${what}`);
    await sleep(20);
  }
}
