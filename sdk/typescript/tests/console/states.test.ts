import { describe, expect, test } from 'vitest';

import { shared } from '../harness/shared.ts';
import {
  button,
  connection,
  outage,
  rows,
  secretField,
  show,
  stat,
  status,
  useChromium,
} from './support/browser.ts';
import { LONG, Tenant, admin, failingIssuer } from './support/tenant.ts';

describe('the console shows the true state', () => {
  const { url, blank, open } = useChromium();

  test('of a lock that became free before the node failed, with its age', async () => {
    const tenant = await Tenant.create();
    const { config } = await tenant.hold('job', 'ann');
    const page = await open(tenant.apiKey, 'lock?key=job');
    await status(page, 'Held').waitFor();
    await tenant.client.release({ key: 'job', uuid: config.uuid });
    await status(page, 'Free').waitFor();
    let failures = 0;
    await page.route('**/v1/**', (route) => route.abort());
    // One read makes 5 attempts.
    await page.waitForEvent(
      'requestfailed',
      (request) => request.url().endsWith('/locks?key=job') && ++failures > 6,
    );
    expect(await status(page, '').textContent()).toBe('Free');
    expect(await rows(page, 'Holders').count()).toBe(0);
    await outage(page, /shows the state of .* ago/).waitFor();
    await page.unroute('**/v1/**');
    await outage(page).waitFor({ state: 'detached' });
  });

  test('of the time of an event, after cluster time has fallen behind', async () => {
    const tenant = await Tenant.create();
    const page = await open(tenant.apiKey, 'events');
    await page.getByText('No events yet').waitFor();
    // Cluster time skips an outage. To the page, that is a step of its own clock.
    const later = Date.now() + 3_600_000;
    await page.clock.setSystemTime(later);
    await tenant.hold('job', 'ann');
    const shown = await rows(page, 'Events', 'job').locator('time').getAttribute('title');
    expect(Math.abs(Date.parse(shown ?? '') - later)).toBeLessThan(120_000);
  });

  test('of a lock in its lock delay', async () => {
    const tenant = await Tenant.create();
    const page = await open(tenant.apiKey, 'locks');
    await tenant.post('/lock/acquire', { key: 'job', owner: 'ann', lease: 100, lockDelay: 60_000 });
    await rows(page, 'Locks', 'Lock delay').waitFor();
    await page.reload();
    await rows(page, 'Locks', 'Lock delay').getByRole('link', { name: 'job' }).click();
    await status(page, 'Lock delay').waitFor();
    await page.getByText('The lease of ann has expired').waitFor();
  });

  test('of a lock that a forced release closes, among 1,100 others', async () => {
    const tenant = await Tenant.create();
    await tenant.fill('a/', 1_100, 'held');
    await tenant.force('z', (await tenant.hold('z', 'ann')).fencingToken);
    const page = await open(tenant.apiKey, 'locks?q=z');
    await rows(page, 'Locks', 'Force released').waitFor();
    await show(page, 'locks', 'Locks');
    await button(page, 'Active 1,101').waitFor();
  });

  test('of a semaphore on each page, after a forced release', async () => {
    const tenant = await Tenant.create();
    const hold = (owner: string) => tenant.client.acquire({ key: 'runners', owner, limit: 2, lease: LONG });
    const [{ fencingToken }] = [await hold('ann'), await hold('ben')];
    const page = await open(tenant.apiKey, 'locks');
    await rows(page, 'Locks', /ann.*2 of 2 permits/).waitFor();
    await tenant.force('runners', fencingToken);
    await rows(page, 'Locks', 'ben').waitFor();
    expect(await rows(page, 'Locks').textContent()).toContain('2 of 2 permits');
    await show(page, 'lock?key=runners', 'runners');
    await page.getByText('2 of 2 permits in use').waitFor();
  });

  test("of a team's quota", async () => {
    const tenant = await Tenant.create();
    await admin('PATCH', `/admin/licences/${tenant.licenceId}`, { limit: 2 });
    const page = await open(tenant.apiKey, 'licences');
    await button(page, 'Enter licence key').click();
    await page.getByLabel('Licence key').fill(tenant.licenceKey);
    await button(page, 'Show licence').click();
    await page.getByText('0 of 2').waitFor();
    await tenant.fill('job/', 2, 'held');
    await page.getByText('Quota used up').waitFor();
  });

  test('of a revoked licence, and of a key that may not read', async () => {
    const tenant = await Tenant.create();
    const writer = await blank();
    await writer.goto(`${url()}/console/`);
    await secretField(writer).fill(await tenant.createKey({ permissions: ['acquire'] }));
    await button(writer, 'Log in').click();
    await connection(writer, 'Refused').waitFor();
    await writer.getByRole('alert').filter({ hasText: 'permission' }).waitFor();

    const page = await open(tenant.apiKey, 'locks');
    await admin('DELETE', `/admin/licences/${tenant.licenceId}`);
    await connection(page, 'Refused').waitFor();
    await page.getByRole('alert').filter({ hasText: 'revoked' }).waitFor();
    await outage(page).waitFor({ state: 'detached' });
    await page.reload();
    await page.getByRole('alert').filter({ hasText: 'revoked' }).waitFor();
  });

  test('of a trust rule whose issuer fails', async () => {
    const tenant = await Tenant.create();
    const trustRule = { issuer: await failingIssuer(), audience: tenant.identity, subject: 'worker' };
    await admin('POST', `/admin/licences/${tenant.licenceId}/trust-rules`, { trustRule });
    const page = await open(shared().adminToken, `licences?id=${tenant.licenceId}`, shared().endpoints[0]);
    await rows(page, 'API keys', 'Issuer fails').waitFor();
  });

  test('of the members, which is unknown without a response', async () => {
    const page = await open(shared().adminToken);
    await rows(page, 'Members', /id \d+Leader/).waitFor();
    await page.route('**/admin/**', (route) => route.abort());
    await stat(page, 'Unknown').waitFor();
    expect(await rows(page, 'Members').locator('[data-label=Role]').allTextContents()).toEqual(
      Array(3).fill('Unknown'),
    );
  });

  test('of a job that has finished while its lock is not free', async () => {
    const tenant = await Tenant.create();
    const page = await open(tenant.apiKey, 'events?type=problems');
    await page.getByText('No event matches').waitFor();
    await tenant.run('job', 'ann', { after: LONG, outcome: 'failure', outcomeMessage: 'exit code 3' });
    const finished = rows(page, 'Events', /Failed.*exit code 3, the lock is not free yet/);
    await finished.waitFor();
    await page.reload();
    await finished.waitFor();
    await show(page, 'locks', 'Locks');
    await rows(page, 'Locks', 'Cooling down').waitFor();
  });

  test('of a forced release, with its actor, its reason and the API key of the run', async () => {
    const tenant = await Tenant.create();
    const { fencingToken } = await tenant.hold('job', 'ann');
    const page = await open(tenant.apiKey, 'events');
    await rows(page, 'Events', 'Granted').waitFor();
    await tenant.force('job', fencingToken);
    await rows(page, 'Events', /by key_\d+: it hangs/).waitFor();
    await show(page, 'lock?key=job', 'job');
    await rows(page, 'Holders', /Forced by key_\d+: it hangs/).waitFor();
    const run = rows(page, 'History', /Forced by key_\d+: it hangs/);
    expect(await run.locator('[data-label="API key"]').textContent()).toMatch(/^key_\d+$/);
  });

  test('of a failed stage, whose grant still holds the lock', async () => {
    const tenant = await Tenant.create();
    await tenant.run('job', 'ann', { outcome: 'success' });
    const { config } = await tenant.hold('job', 'ben');
    for (const step of [
      { step: 'start', lease: LONG },
      { step: 'end', outcome: 'failure' },
    ]) {
      const stage = { number: 1, id: 'a', ...step };
      await tenant.post('/lock/extend', { key: 'job', uuid: config.uuid, atLeast: LONG, stage });
    }
    const page = await open(tenant.apiKey);
    await stat(page, 'Failed locks').getByText('1', { exact: true }).waitFor();
    await show(page, 'locks', 'Locks');
    await rows(page, 'Finished', /Failed.*ben/s).waitFor();
    await button(page, 'Failed 1').click();
    await rows(page, 'Failed', 'ben').getByRole('link', { name: 'job' }).click();
    await page.getByRole('radio', { name: 'Failed', checked: true }).waitFor();
    await status(page, 'Held').waitFor();
    await rows(page, 'Holders', 'ben').waitFor();
  });

  test('of a link without a key', async () => {
    const tenant = await Tenant.create();
    const page = await open(shared().adminToken, `lock?identity=${tenant.identity}`);
    await page.getByText('This link names no lock').waitFor();
    expect(await button(page, 'Force release').count()).toBe(0);
  });

  test('of a link with an unknown tenant', async () => {
    const { identity, apiKey } = await Tenant.create();
    const operator = await open(shared().adminToken, 'lock?identity=mistyped&key=k');
    await operator.getByText('Check the link for a typing error').waitFor();
    expect(await status(operator, '').count()).toBe(0);
    for (const page of [operator, await open(apiKey)]) {
      await show(page, `lock?identity=${identity}%20&key=k`, 'Locks');
      await page.getByText(`No licence has the tenant ${identity}␣`).waitFor();
      expect(await page.getByRole('main').textContent()).not.toContain('log-in');
    }
  });

  test('of a link without a tenant that is pasted into an open page', async () => {
    const { identity } = await Tenant.create();
    const page = await open(shared().adminToken, `locks?identity=${identity}`);
    const warning = page.getByText('This link names no tenant');
    await show(page, 'lock?key=job', 'job');
    await warning.waitFor();
    await show(page, `locks?identity=${identity}`, 'Locks');
    await show(page, `lock?identity=${identity}&key=job`, 'job');
    expect(await warning.count()).toBe(0);
  });

  test('of a clock that is ahead', async () => {
    const tenant = await Tenant.create();
    await tenant.run('job', 'ann', { outcome: 'failure' });
    const page = await open(tenant.apiKey);
    await page.clock.setSystemTime(Date.now() + 3_600_000);
    await show(page, 'events?type=problems&span=1200000', 'Events');
    await rows(page, 'Events', 'job').waitFor();
    await show(page, 'locks?status=failed', 'Locks');
    expect(await rows(page, 'Failed', 'job').locator('time').textContent()).toMatch(
      /^(just now|[\d.]+\ss ago)$/,
    );
  });
});
