import { describe, test } from 'vitest';

import { Cluster } from './harness/cluster.ts';
import { clockWithoutStalls } from './harness/stalls.ts';
import { until } from './harness/until.ts';

// One cluster at a time.
describe('withLock', () => {
  test('survives a kill -9 of the leader', async ({ expect, onTestFinished }) => {
    const cluster = await Cluster.start();
    onTestFinished(() => cluster.stop());
    const evermind = cluster.client();
    const key = 'leader';
    const lease = 10_000;
    const leader = await cluster.leader();
    // All clients start with the node that is killed.
    const endpoint = [leader.http, ...cluster.endpoints.filter((url) => url !== leader.http)];

    const { fencingToken, second } = await cluster
      .client({ endpoint })
      .withLock({ key, lease }, async ({ fencingToken, signal }) => {
        const waiting = cluster
          .client({ endpoint })
          .withLock({ key, wait: Infinity, lease }, (lock) => lock.fencingToken);
        await until(
          'the second client is waiting',
          async () => (await evermind.getLock({ key }))?.waiting === 1,
        );
        process.kill(leader.pid, 'SIGKILL');
        const killed = performance.now();
        const next = await cluster.leader();
        expect(next.id).not.toBe(leader.id);
        // Longer than the lease without extensions, even with the time of the failover.
        await until('two leases have passed', () => performance.now() > killed + 2 * lease + 3_000);
        expect(signal.aborted).toBe(false);
        expect(await evermind.getLock({ key })).toMatchObject({ fencingToken, waiting: 1 });
        return { fencingToken, second: waiting };
      });
    // The second client kept its position although its node is gone.
    expect(await second).toBeGreaterThan(fencingToken);
  });

  test('does not hang on dead nodes when it releases the lock, and keeps the result', async ({
    expect,
    onTestFinished,
  }) => {
    const cluster = await Cluster.start();
    onTestFinished(() => cluster.stop());
    const evermind = cluster.client({ timeout: 3_000 });
    const own = new Error('own');
    const now = clockWithoutStalls(onTestFinished);
    let ended = 0;
    const results = await Promise.allSettled([
      evermind.withLock({ key: 'dead/returns', lease: 60_000 }, async () => {
        await bothAreHeld();
        cluster.signal('SIGKILL');
        ended = now();
        return 'returned';
      }),
      evermind.withLock({ key: 'dead/throws', lease: 60_000 }, async () => {
        await until('the nodes are dead', () => ended > 0);
        throw own;
      }),
    ]);
    expect(now() - ended).toBeLessThan(3_500);
    expect(results).toEqual([
      { status: 'fulfilled', value: 'returned' },
      { status: 'rejected', reason: own },
    ]);

    async function bothAreHeld(): Promise<void> {
      await until(
        'both locks are held',
        async () => (await cluster.client().listLocks({ prefix: 'dead/' })).locks.length === 2,
      );
    }
  });

  test('does not hang on hanging nodes when it releases the lock', async ({ expect, onTestFinished }) => {
    const cluster = await Cluster.start();
    onTestFinished(() => cluster.stop());
    const evermind = cluster.client({ timeout: 3_000 });
    const now = clockWithoutStalls(onTestFinished);
    let ended = 0;
    const result = await evermind.withLock({ key: 'hung', lease: 60_000 }, () => {
      cluster.signal('SIGSTOP');
      ended = now();
      return 'returned';
    });
    expect(now() - ended).toBeLessThan(3_500);
    expect(result).toBe('returned');
  });

  test('reports a lock that no node extends, before its lease expires', async ({
    expect,
    onTestFinished,
  }) => {
    const cluster = await Cluster.start();
    onTestFinished(() => cluster.stop());
    const evermind = cluster.client();
    const lease = 6_000;
    const now = clockWithoutStalls(onTestFinished);
    let heldUntil = 0;
    const call = evermind.withLock({ key: 'unextended', lease }, async ({ signal, remaining }) => {
      heldUntil = performance.now() + remaining();
      const abortedBy = now() + remaining() + 500;
      cluster.signal('SIGSTOP');
      await until('the signal is aborted', () => signal.aborted);
      expect(performance.now()).toBeGreaterThan(heldUntil - 50);
      expect(now()).toBeLessThan(abortedBy);
    });
    await expect(call).rejects.toMatchObject({ name: 'LockLostError', code: 'lock_lost' });
    expect(heldUntil).toBeGreaterThan(0);
  });
});
