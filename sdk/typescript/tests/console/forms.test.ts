import { describe, expect, test } from 'vitest';

import { shared } from '../harness/shared.ts';
import {
  button,
  connection,
  logIn,
  rows,
  secretField,
  show,
  startRelease,
  submit,
  useChromium,
} from './support/browser.ts';
import { Tenant, admin, failingIssuer } from './support/tenant.ts';

const DAYS_3 = 3 * 86_400_000;

describe('the console says what matters', () => {
  const { url, blank, open } = useChromium();
  const openLicence = ({ licenceId }: Tenant) => open(shared().adminToken, `licences?id=${licenceId}`);

  test('about the key or the trust rule that is to be deleted', async () => {
    const tenant = await Tenant.create();
    await tenant.createKey({ name: 'ci', prefix: 'web/' });
    await tenant.createKey({ name: 'ci', prefix: 'db/' });
    const trustRule = { issuer: await failingIssuer(), audience: tenant.identity, subject: 'worker' };
    await admin('POST', `/admin/licences/${tenant.licenceId}/trust-rules`, { trustRule });
    const page = await openLicence(tenant);
    const row = rows(page, 'API keys', 'db/');
    const id = await row.getByText(/^key_\d+$/).textContent();
    await button(row, 'Delete').click();
    expect(await page.getByRole('dialog').getByRole('definition').allTextContents()).toEqual([
      id,
      'ci',
      'db/',
    ]);
    await button(page, 'Cancel').click();
    await button(rows(page, 'API keys', 'worker'), 'Delete').click();
    await page.getByRole('dialog', { name: 'Delete trust rule' }).getByText('worker').waitFor();
  });

  test('about the long locks of a revoked licence', async () => {
    const tenant = await Tenant.create();
    await tenant.client.acquire({ key: 'migration', lease: DAYS_3 });
    const page = await openLicence(tenant);
    await button(page, 'Revoke').click();
    await page.getByLabel('to confirm').fill(tenant.licenceId);
    await button(page, 'Revoke licence').click();
    await page
      .getByRole('dialog', { name: 'The licence was revoked' })
      .getByRole('link', { name: 'migration' })
      .click();
    await rows(page, 'Holders', '2 d 23 h').waitFor();
  });

  test('about a freeze that may stop nothing', async () => {
    const tenant = await Tenant.create();
    await tenant.run('deploy/web', 'ann');
    const page = await open(tenant.apiKey, 'locks?prefix=deploy/');
    const dialog = page.getByRole('dialog');
    await button(page, 'Freeze folder').click();
    await dialog.getByLabel('Prefix', { exact: true }).fill('deploy/ ');
    await dialog.getByLabel('Reason').fill('an incident');
    await dialog.getByLabel('Owner').fill('ann');
    await button(dialog, 'Freeze').click();
    await dialog.getByRole('alert').filter({ hasText: 'ends with a space' }).waitFor();
    expect(await tenant.freezes()).toEqual([]);
    await dialog.getByLabel('Prefix', { exact: true }).fill('depoly/');
    await dialog.getByText('may stop nothing').waitFor();
    await submit(page, 'Freeze');
    expect(await tenant.freezes()).toMatchObject([{ prefix: 'depoly/' }]);
  });

  test('about the spaces in a name or a prefix', async () => {
    const tenant = await Tenant.create('   ');
    await tenant.createKey({ prefix: 'deploy/ ' });
    const page = await open(shared().adminToken, `licences?q=${tenant.identity}`);
    await page.getByRole('link', { name: '␣␣␣' }).click();
    await rows(page, 'API keys', 'deploy/␣').waitFor();
  });

  test('about a deletion that fails after Esc', async () => {
    const page = await openLicence(await Tenant.create());
    await page.route('**/keys/*', async (route) => {
      // A page can prevent only the first press from closing a dialog.
      await page.keyboard.press('Escape');
      await page.keyboard.press('Escape');
      await route.fulfill({ status: 502, body: 'Bad Gateway' });
    });
    await button(rows(page, 'API keys'), 'Delete').click();
    await button(page, 'Delete API key').click();
    await page.getByRole('dialog').getByRole('alert').filter({ hasText: '502' }).waitFor();
  });

  test('about a used login link that leaves an earlier log-in', async () => {
    const [alpha, beta] = await Promise.all([Tenant.create(), Tenant.create()]);
    const [node = url()] = shared().endpoints;
    const link = `${node}/console/${await beta.ticket()}`;
    const [first, page] = await Promise.all([open(alpha.apiKey, '', node), open(alpha.apiKey, '', node)]);
    await first.goto(link);
    await first.getByText(beta.identity).waitFor();
    await page.goto(link);
    await page
      .getByRole('alert')
      .filter({ hasText: `still logged in with an API key of the tenant ${alpha.identity}` })
      .waitFor();
  });

  test('about a log-in in a second tab, to a tab that was logged out', async () => {
    const page = await blank();
    const second = await page.context().newPage();
    await Promise.all([page.goto(`${url()}/console/`), second.goto(`${url()}/console/`)]);
    await secretField(page).waitFor();
    await logIn(second, (await Tenant.create()).apiKey);
    await connection(page, 'Live').waitFor();
  });

  test('about a failure: its whole message, and the newest first', async () => {
    const tenant = await Tenant.create();
    const outcomeMessage = 'pg_dump: error: connection to the server failed: timeout expired after 30 s';
    for (const key of ['b', 'a', 'c']) await tenant.run(key, 'ann', { outcome: 'failure', outcomeMessage });
    const page = await open(tenant.apiKey, 'locks?status=failed');
    const message = rows(page, 'Failed').first().locator('.below');
    expect(await message.evaluate((element) => element.scrollWidth - element.clientWidth)).toBe(0);
    const keys = () => rows(page, 'Failed').getByRole('rowheader').allTextContents();
    expect(await keys()).toEqual(['c', 'a', 'b']);
    await button(page.getByRole('columnheader'), 'Finished').click();
    await expect.poll(keys).toEqual(['b', 'a', 'c']);
  });

  test('about the checkbox that the forced release of a long lock needs', async () => {
    const tenant = await Tenant.create();
    await tenant.client.acquire({ key: 'migration', owner: 'ann', lease: DAYS_3 });
    const page = await open(tenant.apiKey);
    await show(page, 'lock?key=migration', 'migration');
    const dialog = await startRelease(page, 'ann', 'it hangs', false);
    await button(dialog, 'Release lock').click();
    expect(await dialog.getByRole('alert').textContent()).toContain('tick "I have stopped the holder"');
  });

  test('about a long lock whose key wraps, with its time beside it', async () => {
    const tenant = await Tenant.create();
    await tenant.client.acquire({ key: 'migration/'.repeat(12), lease: DAYS_3 });
    const page = await openLicence(tenant);
    await button(page, 'Revoke').click();
    await page.getByLabel('to confirm').fill(tenant.licenceId);
    await button(page, 'Revoke licence').click();
    const item = page.getByRole('dialog', { name: 'The licence was revoked' }).getByRole('listitem');
    const key = await item.getByRole('link').boundingBox();
    const time = await item.getByText('left').boundingBox();
    expect(time?.x).toBeGreaterThan((key?.x ?? NaN) + (key?.width ?? NaN));
  });
});
