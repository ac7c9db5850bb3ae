import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';

import { Cluster } from '../harness/cluster.ts';
import { until } from '../harness/until.ts';
import {
  button,
  connection,
  logIn,
  outage,
  rows,
  secretField,
  show,
  startRelease,
  stat,
  status,
  submit,
  useChromium,
} from './support/browser.ts';
import { haproxy } from './support/haproxy.ts';
import { Tenant } from './support/tenant.ts';

/** Gives a tenant a held and awaited lock, a session, a freeze and a failed run, all owned by `team`. */
async function populate(tenant: Tenant, team: string): Promise<void> {
  await tenant.run('nightly', `${team}-cron`, { outcome: 'failure' });
  await tenant.hold('release', `${team}-holder`);
  await tenant.queue('release', `${team}-waiter`);
  await tenant.holdInSession('schema', `${team}-session`);
  await tenant.freeze({ key: 'deploy', owner: `${team}-freezer` });
}

/** Each view of a populated tenant: its path, its heading, a table, and an owner in that table. */
const VIEWS = [
  ['?', 'Overview', 'Freezes', 'freezer'],
  ['locks?', 'Locks', 'Locks', 'holder'],
  ['locks?q=waiter&', 'Locks', 'Locks', 'holder'],
  ['locks?status=failed&', 'Locks', 'Failed', 'cron'],
  ['lock?key=release&', 'release', 'Queue', 'waiter'],
  ['sessions?', 'Sessions', 'Sessions', 'session'],
  ['events?type=problems&', 'Events', 'Events', 'cron'],
] as const;

/** Checks that every view has the data of `team`, and none of `other`. */
async function tour(page: Page, tenant: Tenant, team: string, other: string): Promise<void> {
  for (const [path, heading, table, owner] of VIEWS) {
    await show(page, `${path}identity=${tenant.identity}`, heading);
    await rows(page, table, `${team}-${owner}`).waitFor();
    expect(await page.getByRole('main').textContent(), path).not.toContain(`${other}-`);
  }
}

describe('the views of the console', () => {
  const { blank, open } = useChromium();
  let cluster: Cluster;
  beforeAll(async () => {
    cluster = await Cluster.start();
  });
  afterEach(async () => {
    cluster.signal('SIGCONT');
    await cluster.leader();
  });
  afterAll(() => cluster.stop());

  const twins = async () => {
    const [alpha, beta] = await Promise.all([
      Tenant.create('alpha', cluster.announcement),
      Tenant.create('beta', cluster.announcement),
    ]);
    await Promise.all([populate(alpha, 'alpha'), populate(beta, 'beta')]);
    return [alpha, beta] as const;
  };
  /** Returns a follower, and a function that stops the other two nodes. */
  const minority = async () => {
    const leader = await cluster.leader();
    const { nodes } = cluster.announcement;
    const survivor = nodes.find((node) => node !== leader) ?? leader;
    const down = nodes.filter((node) => node !== survivor);
    const stop = async () => {
      for (const { pid } of down) process.kill(pid, 'SIGSTOP');
      const client = cluster.client({ endpoint: survivor.http });
      await until('the node has no leader', async () => (await client.cluster()).leader === null);
    };
    return { url: survivor.http, down, stop };
  };

  test('keep two tenants with the same keys apart, in two tabs, through TLS and HAProxy', async () => {
    const [alpha, beta] = await twins();
    const url = await haproxy(cluster.endpoints);
    const first = await open(cluster.announcement.adminToken, '', url);
    expect(await first.context().cookies()).toMatchObject([{ secure: true, httpOnly: true }]);
    const second = await first.context().newPage();
    await second.goto(`${url}/console/`);
    await Promise.all([tour(first, alpha, 'alpha', 'beta'), tour(second, beta, 'beta', 'alpha')]);

    await show(first, 'lock?key=release', 'release');
    await startRelease(first, 'alpha-holder', 'it hangs');
    await submit(first, 'Release lock');
    await rows(first, 'Holders', 'alpha-waiter').waitFor();
    expect(await beta.client.getLock('release')).toMatchObject({ owner: 'beta-holder' });

    await second.goto(`${url}/console/${await beta.ticket()}`);
    await first.getByText(`This page belongs to the tenant ${alpha.identity}`).waitFor();
    await tour(second, beta, 'beta', 'alpha');
  });

  test('show their age during a loss of the majority behind HAProxy, and recover', async () => {
    const [alpha] = await twins();
    const page = await open(alpha.apiKey, 'lock?key=release', await haproxy(cluster.endpoints));
    await rows(page, 'Holders', 'alpha-holder').waitFor();
    await (await minority()).stop();
    await connection(page, 'Reconnecting').waitFor();
    await outage(page, /shows the state of .* ago/).waitFor();
    await status(page, 'Contended').waitFor();
    // No view may claim that there is nothing.
    await page.evaluate(() => (location.hash = '#/'));
    await rows(page, 'Freezes', 'alpha-freezer').waitFor();
    expect(await stat(page, 'Failed locks').locator('strong').textContent()).toBe('–');

    cluster.signal('SIGCONT');
    await connection(page, 'Live').waitFor();
    await outage(page).waitFor({ state: 'detached' });
    await show(page, 'events?q=later', 'Events');
    await page.getByText('No event matches').waitFor();
    const before = Date.now();
    await alpha.hold('later', 'ann');
    const shown = await rows(page, 'Events', 'later').locator('time').getAttribute('title');
    // The time is shown in whole seconds.
    expect(Date.parse(shown ?? '')).toBeGreaterThan(before - 2_000);
    await show(page, 'locks?status=failed', 'Locks');
    await rows(page, 'Failed', 'alpha-cron').waitFor();
  });

  test('name the missing leader and the nodes that are down to an operator who logs in', async () => {
    const { url, down, stop } = await minority();
    const page = await blank();
    await page.goto(`${url}/console/`);
    await stop();
    await secretField(page).fill(cluster.announcement.adminToken);
    await button(page, 'Log in').click();
    // Five attempts of a read that needs a leader take 25 s.
    await stat(page, 'No leader').waitFor({ timeout: 15_000 });
    for (const { http } of down) await rows(page, 'Members', http).getByText('Unreachable').waitFor();
    await outage(page, /No leader.*Down: .* and /s).waitFor();
    for (const [path, heading] of VIEWS) {
      await show(page, path, heading);
      await page.getByText('The console keeps trying').first().waitFor();
      expect(await page.getByRole('main').textContent(), path).not.toMatch(
        /No (locks|event|open|client|matching)|Free(?!ze)/,
      );
    }
  });

  test('claim no age for an audit log that could not be read', async () => {
    const { url, stop } = await minority();
    const page = await open(cluster.announcement.adminToken, '', url);
    await stop();
    await outage(page, /No leader.*shows the state of/s).waitFor();
    await show(page, 'audit', 'Audit log');
    await page.getByText('The console keeps trying').waitFor();
    expect(await outage(page).textContent()).not.toContain('shows the state of');
  });

  test('stay logged out after a logout without a majority', async () => {
    const { url, stop } = await minority();
    const page = await blank();
    await page.goto(`${url}/console/`);
    await logIn(page, cluster.announcement.adminToken);
    await stop();
    await button(page, 'Log out').click();
    await secretField(page).waitFor();
    await until('the cookie is gone', async () => (await page.context().cookies()).length === 0);
    cluster.signal('SIGCONT');
    await page.goto(`${(await cluster.leader()).http}/console/`);
    await secretField(page).waitFor();
  });

  test('find their data among 5,000 later locks and 5,000 later runs', { timeout: 600_000 }, async () => {
    const [alpha] = await twins();
    await alpha.fill('run/', 5_000, 'released');
    await alpha.fill('held/', 5_000, 'held');
    const page = await open(alpha.apiKey, 'locks', cluster.endpoints[0]);
    await button(page, 'Active 5,003').waitFor();
    await tour(page, alpha, 'alpha', 'beta');
    await show(page, 'locks?q=filler', 'Locks');
    await button(page, 'Active 5,000').waitFor();
  });
});
