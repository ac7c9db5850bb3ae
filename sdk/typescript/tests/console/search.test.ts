import { describe, expect, test } from 'vitest';

import { shared } from '../harness/shared.ts';
import { button, rows, show, useChromium } from './support/browser.ts';
import { LONG, Tenant, admin } from './support/tenant.ts';

describe("the console's search", () => {
  const { open } = useChromium();

  test('finds a failure behind 1,100 later runs, and tells when it has read only a part', async () => {
    const tenant = await Tenant.create();
    await tenant.run('nightly', 'ann', { outcome: 'failure', outcomeMessage: 'exit code 3' });
    await tenant.run('nightly', 'ann', { outcome: 'success' });
    await tenant.fill('other/', 1_100, 'released');
    const page = await open(tenant.apiKey, 'events?type=problems&span=86400000');
    await rows(page, 'Events', /Failed.*nightly.*exit code 3/).waitFor();
    expect(await rows(page, 'Events').count()).toBe(1);
    await show(page, 'events?q=nightly', 'Events');
    await rows(page, 'Events', 'Succeeded').waitFor();
    await show(page, 'events', 'Events');
    await page.getByText('For older events, narrow the search').waitFor();
    await page.getByLabel('Event type').selectOption('session_ended');
    await page.getByText('The search is incomplete').waitFor();
  });

  test('finds the waiters of a frozen lock by their metadata', async () => {
    const tenant = await Tenant.create();
    await tenant.freeze({ prefix: 'deploy/' });
    await tenant.queue('deploy/web', 'ann', { lease: LONG, metadata: { commit: '008f25d' } });
    const page = await open(tenant.apiKey, 'locks?q=008f25d');
    await rows(page, 'Locks', /deploy\/web.*Frozen/).waitFor();
  });

  test('finds each of 55 contended locks by its waiter', async () => {
    const tenant = await Tenant.create();
    await tenant.fill('job/', 55, 'held');
    for (let n = 0; n < 55; n++) await tenant.queue(`job/${n}`, 'patient');
    const page = await open(tenant.apiKey, 'locks?q=patient');
    await button(page, 'Contended 55').waitFor();
  });

  test('finds past freezes among the events', async () => {
    const tenant = await Tenant.create();
    await tenant.freeze({ id: 'sale', prefix: 'deploy/' });
    await admin('DELETE', `/admin/freezes/${tenant.identity}/sale`);
    const page = await open(tenant.apiKey, 'events?q=deploy');
    await rows(page, 'Events', /Unfrozen.*deploy\/\*.*ann.*the sale/).waitFor();
    expect(await rows(page, 'Events').locator('.badge').allTextContents()).toEqual(['Unfrozen', 'Frozen']);
  });

  test('finds the words that the audit log and the licences show', async () => {
    const tenant = await Tenant.create();
    await expect(admin('DELETE', `/admin/freezes/${tenant.identity}/absent`)).rejects.toThrow('404');
    await admin('PATCH', `/admin/licences/${tenant.licenceId}`, { limit: 0 });
    const page = await open(shared().adminToken, `audit?q=failed ${tenant.identity}`);
    await rows(page, 'Audit log', 'Failed').waitFor();
    expect(await rows(page, 'Audit log').count()).toBe(1);
    await page.getByRole('searchbox').fill(`create api key ${tenant.identity}`);
    await rows(page, 'Audit log', /create API key/)
      .filter({ hasText: tenant.identity })
      .waitFor();
    await show(page, `licences?q=used up ${tenant.identity}`, 'Licences');
    await rows(page, 'Licences', 'Quota used up').waitFor();
  });

  test('gives the advice that saves attempts to an operator, and at every node', async () => {
    const tenant = await Tenant.create();
    await tenant.hold('busy', 'ann');
    // These requests go to the first node.
    const wait = () =>
      expect(
        tenant.post('/lock/acquire', { key: 'busy', retryAttempts: 100, retryDelay: 10 }),
      ).rejects.toThrow('423');
    await Promise.all(Array.from({ length: 200 }, wait));
    const { adminToken, endpoints } = shared();
    for (const [secret, view] of [
      [adminToken, `?identity=${tenant.identity}`],
      [tenant.apiKey, 'licences'],
    ] as const) {
      const page = await open(secret, view, endpoints[1]);
      await rows(page, 'Cost of waits', '100 × 10 ms')
        .locator('[data-label="Advised retries"]')
        .getByText('×')
        .waitFor();
    }
  });

  test('names the prefix of an API key that cannot read all locks', async () => {
    const tenant = await Tenant.create();
    await tenant.hold('db/main', 'ann');
    const page = await open(await tenant.createKey({ prefix: 'deploy/' }), 'locks?prefix=db/');
    const notice = page.getByText('This API key reads only the prefix deploy/');
    await notice.waitFor();
    expect(await page.getByRole('main').textContent()).not.toMatch(/Active|No held/);
    await show(page, 'events?q=db/main', 'Events');
    await notice.waitFor();
    await show(page, 'locks?q=db/main', 'Locks');
    await notice.waitFor();
  });

  test('finds the later events of an API key', async () => {
    const tenant = await Tenant.create();
    await tenant.run('early', 'ann', { outcome: 'failure' });
    const page = await open(tenant.apiKey, 'lock?key=early');
    const id = await rows(page, 'History').locator('[data-label="API key"]').textContent();
    await show(page, `events?type=problems&q=${id ?? ''}`, 'Events');
    await rows(page, 'Events', 'early').waitFor();
    await tenant.run('later', 'ann', { outcome: 'failure' });
    await rows(page, 'Events', 'later').waitFor();
    expect(await rows(page, 'Events').count()).toBe(2);
  });

  test('follows a time range that ends in the future', async () => {
    const tenant = await Tenant.create();
    const to = new Date(Date.now() + 3_600_000).toISOString();
    const page = await open(tenant.apiKey, `events?type=problems&to=${to}`);
    await page.getByText('No event matches').waitFor();
    await tenant.run('job', 'ann', { outcome: 'failure' });
    await rows(page, 'Events', 'job').waitFor();
  });

  test('covers the locks of a new log-in in a second tab', async () => {
    const tenant = await Tenant.create();
    await tenant.run('db/backup', 'ann', { outcome: 'failure' });
    const page = await open(await tenant.createKey({ prefix: 'web/' }), 'events?type=problems');
    await page.getByText('No event matches').waitFor();
    const second = await page.context().newPage();
    await second.goto(new URL(await tenant.ticket(), page.url()).href);
    await rows(page, 'Events', 'db/backup').waitFor();
  });
});
