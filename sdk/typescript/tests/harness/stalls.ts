import type { TestContext } from 'vitest';

const INTERVAL = 10;

/**
 * Returns a clock like `performance.now()` that stops while this process cannot run its timers.
 * Use it for upper bounds on the client's own timeouts, which a busy machine would exceed.
 */
export function clockWithoutStalls(onTestFinished: TestContext['onTestFinished']): () => number {
  let last = performance.now();
  let stalled = 0;
  const now = (): number => {
    const real = performance.now();
    stalled += Math.max(0, real - last - 2 * INTERVAL);
    last = real;
    return real - stalled;
  };
  const timer = setInterval(now, INTERVAL);
  onTestFinished(() => {
    clearInterval(timer);
  });
  return now;
}
