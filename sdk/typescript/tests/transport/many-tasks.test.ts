// For 10,000 tasks: `EVERMIND_FULL_SIZE=1 npx vitest run tests/transport/many-tasks.test.ts`.
import { expect, test, vi } from 'vitest';

import { Cluster } from '../harness/cluster.ts';
import { until } from '../harness/until.ts';

const { FULL_SIZE } = vi.hoisted(() => {
  const FULL_SIZE = process.env['EVERMIND_FULL_SIZE'] !== undefined;
  // A node refuses unknown variables.
  delete process.env['EVERMIND_FULL_SIZE'];
  // In Bun the SDK has 80 wait slots instead of 1,000, so fewer tasks exhaust them.
  if (!FULL_SIZE) vi.stubGlobal('Bun', {});
  return { FULL_SIZE };
});
const TASKS = FULL_SIZE ? 10_000 : 150;
const LIMIT = 8;

test(
  'more tasks than wait slots share a semaphore and take inner locks, while the leader is killed',
  { timeout: FULL_SIZE ? 900_000 : 180_000 },
  async ({ onTestFinished }) => {
    const cluster = await Cluster.start();
    onTestFinished(() => cluster.stop());
    const evermind = cluster.client();
    // On a busy machine, a debug build can take 25 s for the first batches. The lease outlasts that.
    const terms = { wait: Infinity, lease: 60_000 };
    const pool = { key: 'pool', limit: LIMIT, ...terms };
    // Holds all permits until the tasks are waiting.
    const gate = await evermind.lock({ ...pool, permits: LIMIT });
    const leader = await cluster.leader();
    let [running, most, done] = [0, 0, 0];
    const task = (nth: number) =>
      evermind.withLock(pool, async () => {
        most = Math.max(most, ++running);
        // Half of the inner locks are free, and half are contended.
        await evermind.withLock({ key: nth % 2 ? `own/${nth}` : 'common', ...terms }, () => {
          if (++done === TASKS / 10) process.kill(leader.pid, 'SIGKILL');
        });
        running -= 1;
      });
    const tasks = Promise.allSettled(Array.from({ length: TASKS }, (_, nth) => task(nth)));
    await until('tasks are waiting', async () => ((await evermind.getLock(pool))?.waiting ?? 0) >= 40);
    await gate.release();

    const reasons = (await tasks).flatMap((task) => (task.status === 'rejected' ? String(task.reason) : []));
    // A report has only the message of a failed assertion.
    expect(reasons, [...new Set(reasons)].join('; ')).toEqual([]);
    expect(done).toBe(TASKS);
    expect(most).toBeLessThanOrEqual(LIMIT);
  },
);
