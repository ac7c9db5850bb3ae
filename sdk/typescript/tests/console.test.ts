import { join } from 'node:path';

import axe from 'axe-core';
import { type Browser, type Page, chromium } from 'playwright-core';
import { afterAll, beforeAll, describe, test } from 'vitest';

import { CHROMIUM } from './harness/chromium.ts';
import { type Announcement, Cluster } from './harness/cluster.ts';

type Node = Announcement['nodes'][number];

/** The directory for screenshots of the console. If unset, none are taken. */
const PICTURES = process.env['EVERMIND_PICTURES'];
/** The maximum download size of the console, in bytes. */
const BYTES_MAX = 80_000;

describe('the console', () => {
  let browser: Browser;
  let cluster: Cluster;

  beforeAll(async () => {
    [browser, cluster] = await Promise.all([
      chromium.launch({ executablePath: CHROMIUM, args: ['--disable-quic'] }),
      Cluster.start(),
    ]);
  });

  afterAll(async () => {
    await Promise.all([browser.close(), cluster.stop()]);
  });

  async function open(node: Node, secret: string, dark = false): Promise<Page> {
    const context = await browser.newContext({ colorScheme: dark ? 'dark' : 'light' });
    const page = await context.newPage();
    page.setDefaultTimeout(20_000);
    await page.goto(`${node.http}/console`);
    await logIn(page, secret);
    return page;
  }

  async function logIn(page: Page, secret: string): Promise<void> {
    await page.getByLabel('API key or admin token').fill(secret);
    // With the keyboard alone.
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: 'Locks' }).waitFor();
  }

  async function picture(page: Page, name: string): Promise<void> {
    if (PICTURES) await page.screenshot({ path: join(PICTURES, `console-${name}.png`) });
  }

  async function follower(): Promise<Node> {
    const leader = await cluster.leader();
    const node = cluster.announcement.nodes.find(({ id }) => id !== leader.id);
    if (!node) throw new Error('three nodes have two followers');
    return node;
  }

  test('loads little, from this node only, and is accessible', async ({ expect }) => {
    const node = await follower();
    const context = await browser.newContext();
    const page = await context.newPage();
    const files: Promise<Buffer>[] = [];
    const hosts = new Set<string>();
    page.on('response', (response) => {
      hosts.add(new URL(response.url()).origin);
      if (response.request().resourceType() !== 'fetch') files.push(response.body());
    });
    const errors: string[] = [];
    page.on('pageerror', (error) => errors.push(error.message));
    await page.goto(`${node.http}/console/`);
    await page.getByLabel('API key or admin token').fill('nobody-has-this');
    await page.getByRole('button', { name: 'Log in' }).click();
    await page.getByRole('alert').filter({ hasText: 'API key' }).waitFor();
    await logIn(page, cluster.announcement.adminToken);
    for (const view of ['Locks', 'Cluster', 'Events', 'Licences and keys', 'Audit log']) {
      await page.getByRole('link', { name: view }).click();
      await page.getByRole('heading', { name: view, exact: true }).waitFor();
      await page.getByRole('table').waitFor();
      const found = await page.evaluate<axe.AxeResults>(`${axe.source}; axe.run()`);
      const serious = found.violations.filter(({ impact }) => impact === 'serious' || impact === 'critical');
      expect(serious.map(({ id, nodes }) => [view, id, nodes[0]?.html])).toEqual([]);
    }
    expect(errors).toEqual([]);
    expect([...hosts]).toEqual([node.http]);
    const bytes = (await Promise.all(files)).reduce((sum, file) => sum + file.length, 0);
    expect(bytes).toBeGreaterThan(10_000);
    expect(bytes).toBeLessThan(BYTES_MAX);
    // No script can read the cookie, and a new page is still logged in.
    expect(await page.evaluate('document.cookie')).toBe('');
    await page.reload();
    await page.getByRole('heading', { name: 'Audit log' }).waitFor();
    await page.getByRole('button', { name: 'Log out' }).click();
    await page.getByLabel('API key or admin token').waitFor();
    await context.close();
  });

  test('shows a lock and its queue, evicts a waiter and force-releases the lock', async ({ expect }) => {
    const { adminToken, apiKey } = cluster.announcement;
    const evermind = cluster.client();
    const [team, operator] = await Promise.all([
      open(await follower(), apiKey),
      open(await follower(), adminToken, true),
    ]);
    const before = performance.now();
    const held = await evermind.acquire({ key: 'nightly-report', owner: 'ann@build-7', lease: 600_000 });
    const row = team.getByRole('row', { name: 'nightly-report' });
    await row.getByText('ann@build-7').waitFor();
    expect(performance.now() - before).toBeLessThan(1_000);

    const waits = ['ben@build-8', 'cat@build-9'].map((owner) =>
      evermind.acquire({
        key: 'nightly-report',
        owner,
        retryAttempts: 60,
        retryDelay: 1_000,
        softFail: true,
      }),
    );
    const choose = operator.getByLabel('Identity');
    await choose.selectOption('default');
    await operator.getByRole('button', { name: 'nightly-report' }).click();
    const queue = operator.getByRole('table', { name: 'Queue' });
    await queue.getByRole('rowheader', { name: 'ben@build-8' }).waitFor();
    await queue.getByRole('rowheader', { name: 'cat@build-9' }).waitFor();
    await picture(operator, 'locks-dark');
    await team.getByRole('button', { name: 'nightly-report' }).click();
    await team.getByRole('rowheader', { name: 'cat@build-9' }).waitFor();
    await picture(team, 'locks');

    await operator.getByRole('button', { name: 'Evict cat@build-9' }).click();
    expect(await waits[1]).toMatchObject({ code: 'evicted' });
    // The wrong name does not release it.
    await operator.getByLabel('Reason').fill('it hangs');
    await operator.getByLabel('To confirm').fill('nightly');
    await operator.getByRole('button', { name: 'Release', exact: true }).click();
    expect(await evermind.getLock({ key: 'nightly-report' })).toMatchObject({ owner: 'ann@build-7' });
    await operator.getByLabel('To confirm').fill('nightly-report');
    await operator.getByRole('button', { name: 'Release', exact: true }).click();
    await operator.getByText('Held by ben@build-8').waitFor();
    expect(await waits[0]).toMatchObject({ acquired: true });
    const extended = evermind.extend({ key: 'nightly-report', uuid: held.config.uuid, extendBy: 1 });
    await expect(extended).rejects.toMatchObject({ code: 'force_released' });

    // While the operator types, another client gets the lock. The form does not release that one.
    const ben = await waits[0];
    if (!ben?.acquired) throw new Error('ben has the lock');
    await operator.getByLabel('Reason').fill('ben hangs');
    await evermind.release({ key: 'nightly-report', uuid: ben.config.uuid });
    await evermind.acquire({ key: 'nightly-report', owner: 'dan@build-1' });
    await operator.getByText('Held by dan@build-1').waitFor();
    await operator
      .getByRole('alert')
      .filter({ hasText: `token ${ben.fencingToken} has lost the lock` })
      .waitFor();
    expect(await operator.getByRole('button', { name: 'Release', exact: true }).isDisabled()).toBe(true);
    await operator.getByRole('button', { name: 'Select the current holder' }).click();
    await operator.getByLabel('To confirm').fill('nightly-report');
    await operator.getByRole('button', { name: 'Release', exact: true }).click();
    await operator.getByText('The lock is free').waitFor();
    await Promise.all([team.context().close(), operator.context().close()]);
  });

  test('creates an API key', async ({ expect }) => {
    const { apiKey, licenceKey } = cluster.announcement;
    const page = await open(await follower(), apiKey);
    await page.getByRole('link', { name: 'Licences and keys' }).click();
    await page.getByRole('table', { name: 'Cost of waits at this node' }).waitFor();
    await page.getByRole('table', { name: 'Locks whose settings do not fit their use' }).waitFor();
    await page.getByLabel('Licence key').fill('evl_nobody-has-this');
    await page.getByRole('button', { name: 'Create' }).click();
    await page.getByRole('alert').filter({ hasText: 'licence' }).waitFor();
    await page.getByLabel('Licence key').fill(licenceKey);
    await page.getByRole('button', { name: 'Create' }).click();
    const created = await page.getByRole('status').locator('code').textContent();
    const client = cluster.client({ apiKey: created ?? '' });
    expect(await client.acquire({ key: 'new' })).toMatchObject({ acquired: true });
    await page.getByRole('table', { name: 'Holds and waits' }).locator('progress').first().waitFor();
    await page.context().close();
  });

  test('survives the loss of the leader, and links to other nodes when its own node is down', async ({
    expect,
  }) => {
    const doomed = await Cluster.start();
    try {
      const leader = await doomed.leader();
      const [own, other] = doomed.announcement.nodes.filter(({ id }) => id !== leader.id);
      if (!own || !other) throw new Error('three nodes have two followers');
      const page = await open(own, doomed.announcement.adminToken);
      await page.getByRole('link', { name: 'Cluster' }).click();
      await page.getByText(new RegExp(`Node ${leader.id} \\(.+\\) is the leader`)).waitFor();
      process.kill(leader.pid, 'SIGKILL');
      const elected = new RegExp(`Node [${own.id}${other.id}] \\(.+\\) is the leader`);
      await page.getByText(elected).waitFor();
      await picture(page, 'cluster');
      process.kill(own.pid, 'SIGKILL');
      await page.getByText('This node is not responding').waitFor();
      const link = page.getByRole('alert').getByRole('link', { name: other.http });
      expect(await link.getAttribute('href')).toBe(`${other.http}/console/`);
      await link.click();
      await page.getByLabel('API key or admin token').waitFor();
      expect(page.url()).toContain(other.http);
    } finally {
      await doomed.stop();
    }
  });
});
