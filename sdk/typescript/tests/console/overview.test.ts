import { describe, expect, onTestFinished, test } from 'vitest';

import { Cluster } from '../harness/cluster.ts';
import { shared } from '../harness/shared.ts';
import { until } from '../harness/until.ts';
import { button, rows, show, stat, useChromium } from './support/browser.ts';
import { LONG, Tenant } from './support/tenant.ts';

describe("the console's overview", () => {
  const { open } = useChromium();

  test('reports a dead node at a follower', async () => {
    const cluster = await Cluster.start();
    onTestFinished(() => cluster.stop());
    const leader = await cluster.leader();
    const [viewed, dead] = cluster.announcement.nodes.filter(({ http }) => http !== leader.http);
    if (!viewed || !dead) throw new Error('the cluster has fewer than two followers');
    const page = await open(cluster.announcement.adminToken, '', viewed.http);
    process.kill(dead.pid, 'SIGKILL');
    await stat(page, 'Degraded').waitFor();
    await page.getByText('1 node unreachable, as seen from this node').waitFor();
    await rows(page, 'Members', dead.http)
      .filter({ hasText: 'Unreachable', hasNot: button(page, 'Make leader') })
      .waitFor();
  });

  test("counts no standby as a wait, and a pool's waiter once", async () => {
    const tenant = await Tenant.create();
    const metadata = { election: true };
    await tenant.hold('scheduler', 'leader', metadata);
    await tenant.queue('scheduler', 'standby', { lease: LONG, metadata });
    const [first] = await Promise.all([tenant.hold('staging/a', 'ann'), tenant.hold('staging/b', 'ben')]);
    const page = await open(tenant.apiKey);
    const pool = { anyOf: ['staging/a', 'staging/b'], owner: 'cat', lease: LONG, wait: LONG };
    const granted = tenant.post('/lock/acquire', pool);
    await stat(page, 'on 2 locks, plus 1 standby').getByText('1', { exact: true }).waitFor();
    await stat(page, 'Longest current wait').getByText('staging/').waitFor();
    expect(await rows(page, 'Most contended locks', 'scheduler').count()).toBe(0);

    await show(page, 'lock?key=staging/b', 'staging/b');
    await rows(page, 'Queue', 'Any of 2').waitFor();
    await tenant.client.release({ key: 'staging/a', uuid: first.config.uuid });
    await granted;
    await rows(page, 'Pool', 'staging/a').getByText('cat').waitFor();
  });

  test('states nothing about the locks before it has read them', async () => {
    const page = await open((await Tenant.create()).apiKey);
    await stat(page, '0 holders').waitFor();
    await page.route('**/v1/locks?*', (route) => route.abort());
    await page.reload();
    expect(await page.locator('.stats').textContent()).not.toMatch(/0 holders|0 locks|No request waits/);
  });

  test('shows advice to an operator, with a link to the help', async () => {
    const tenant = await Tenant.create();
    for (let n = 0; n < 10; n++) {
      const terms = { key: 'slow', uuid: `run-${n}` };
      await tenant.post('/lock/acquire', { ...terms, lease: 10 });
      await until('the lease expires', async () => (await tenant.client.getLock('slow')) === null);
      await expect(tenant.post('/lock/release', terms)).rejects.toThrow();
    }
    const page = await open(shared().adminToken, `?identity=${tenant.identity}`);
    await rows(page, 'Advice', 'Set the lease').waitFor();
    await page.getByRole('link', { name: 'Help on advice' }).click();
    await page.getByText('evermind optimize KEY').waitFor();
  });
});
