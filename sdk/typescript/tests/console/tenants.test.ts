import { describe, expect, test } from 'vitest';

import { shared } from '../harness/shared.ts';
import { until } from '../harness/until.ts';
import { button, connection, logIn, rows, show, useChromium } from './support/browser.ts';
import { Tenant } from './support/tenant.ts';

describe("the console's tenant", () => {
  const { url, blank, open } = useChromium();

  test('is not changed by a log-in in a second tab', async () => {
    const [alpha, beta] = await Promise.all([Tenant.create(), Tenant.create()]);
    const page = await open(alpha.apiKey, 'lock?key=deploy');
    await page.getByRole('button', { name: 'Freeze', exact: true }).click();
    const dialog = page.getByRole('dialog');
    await dialog.getByLabel('Reason').fill('an incident');
    await dialog.getByLabel('Owner').fill('ann');
    // Without its reads, the first tab cannot notice the new cookie before the click.
    let isBlind = true;
    await page.route(/\/v1\/|\/console\/session/, (route) => {
      if (route.request().method() !== 'GET') isBlind = false;
      return isBlind ? route.abort() : route.fallback();
    });
    const second = await page.context().newPage();
    await second.goto(`${url()}/console/${await beta.ticket()}`);
    await connection(second, 'Live').waitFor();
    const response = page.waitForResponse((response) => response.request().method() === 'POST');
    await button(dialog, 'Freeze').click();
    expect((await response).status()).toBe(403);
    await page.getByText(`This page belongs to the tenant ${alpha.identity}`).waitFor();
    await page.getByText(`logged in to the tenant ${beta.identity}`).waitFor();
    expect([await alpha.freezes(), await beta.freezes()]).toEqual([[], []]);
  });

  test('is in every link, which another log-in opens or explains', async () => {
    const [payments, other] = await Promise.all([Tenant.create(), Tenant.create()]);
    await payments.hold('release', 'ann');
    const page = await open(payments.apiKey, 'lock?key=release');
    await rows(page, 'Holders', 'ann').waitFor();
    await until('the URL names the tenant', () => page.url().includes(`identity=${payments.identity}`));
    const link = page.url();

    const reader = await blank();
    await reader.goto(link);
    await logIn(reader, other.apiKey);
    await reader.getByText(`This page belongs to the tenant ${payments.identity}`).waitFor();
    expect(await reader.getByText('Free', { exact: true }).count()).toBe(0);
    await button(reader, 'Log in with another key').click();
    await logIn(reader, shared().adminToken);
    await rows(reader, 'Holders', 'ann').waitFor();

    await reader.goto('about:blank');
    await reader.goto(`${url()}/console/#/lock?key=release`);
    await reader.getByText('This link names no tenant').waitFor();
    await show(reader, 'locks?identity=mistyped', 'Locks');
    await reader.getByText('No licence has the tenant mistyped').waitFor();
  });

  test("refuses another tenant's licence key", async () => {
    const [alpha, beta] = await Promise.all([Tenant.create(), Tenant.create()]);
    const page = await open(alpha.apiKey, 'licences');
    const dialog = page.getByRole('dialog');
    await button(page, 'Create API key').click();
    await dialog.getByLabel('Licence key').fill(beta.licenceKey);
    await button(dialog, 'Create API key').click();
    await dialog.getByRole('alert').filter({ hasText: beta.identity }).waitFor();
    await dialog.getByText(`Tenant ${alpha.identity}`, { exact: true }).waitFor();
  });
});
