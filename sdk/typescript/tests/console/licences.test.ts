import { generateKeyPairSync, randomUUID } from 'node:crypto';

import { describe, expect, test } from 'vitest';

import { client, shared } from '../harness/shared.ts';
import { button, rows, useChromium } from './support/browser.ts';
import { Tenant, admin, failingIssuer } from './support/tenant.ts';

describe("the console's licences", () => {
  const { open } = useChromium();

  test('are created and edited by an operator, whose input survives a refusal', async () => {
    const name = `team ${randomUUID()}`;
    const page = await open(shared().adminToken, `licences?q=${encodeURIComponent(name)}`);
    const dialog = page.getByRole('dialog');
    await button(page, 'Create licence').click();
    await dialog.getByLabel('Name').fill(name);
    expect(await dialog.locator('input:invalid').getAttribute('name')).toBe('identity');
    await dialog.locator('[name=identity]').fill('team');
    await dialog.getByLabel('Quota').fill('1000');
    await dialog.getByLabel('Expires').fill('2001-01-01');
    await button(dialog, 'Create licence').click();
    await dialog.getByRole('alert').filter({ hasText: 'expires' }).waitFor();
    expect(await dialog.getByLabel('Name').inputValue()).toBe(name);
    await dialog.getByLabel('Expires').fill('');
    await button(dialog, 'Create licence').click();
    expect(await dialog.getByLabel('New licence key').inputValue()).toMatch(/^evl_/);
    const id = /lic_\d+/.exec((await dialog.getByRole('heading').textContent()) ?? '')?.[0] ?? '';
    const stored = () => admin('GET', `/admin/licences/${id}`);
    expect(await stored()).toMatchObject({ name, identity: 'team', limit: 1000 });
    await button(dialog, 'Close').click();

    await page.getByRole('link', { name }).click();
    await button(page, 'Edit').click();
    await dialog.getByLabel('Name').fill('renamed');
    await dialog.getByLabel('Quota').fill('2000');
    await button(dialog, 'Save licence').click();
    await page.getByRole('heading', { level: 1, name: 'renamed' }).waitFor();
    expect(await stored()).toMatchObject({ name: 'renamed', limit: 2000 });
  });

  test('let an operator create a key for the built-in licence, and list the long locks of a deleted key', async () => {
    const { licences } = await admin<{ licences: { id: string; builtIn: boolean }[] }>(
      'GET',
      '/admin/licences',
    );
    const page = await open(
      shared().adminToken,
      `licences?id=${licences.find(({ builtIn }) => builtIn)?.id ?? ''}`,
    );
    const dialog = page.getByRole('dialog');
    const name = randomUUID();
    await button(page, 'Create API key').click();
    await dialog.getByLabel('Name').fill(name);
    await dialog.getByLabel('Take leases above 24 h').check();
    await button(dialog, 'Create API key').click();
    const created = client({ apiKey: await dialog.getByLabel('New API key').inputValue() });
    await created.acquire({ key: name, lease: 3 * 86_400_000 });
    await button(dialog, 'Close').click();
    await button(rows(page, 'API keys', name), 'Delete').click();
    await button(dialog, 'Delete API key').click();
    await dialog.getByRole('link', { name }).click();
    await rows(page, 'Holders', '2 d 23 h').waitFor();
  });

  test('let an operator create trust rules, and list them with the API keys', async () => {
    const { licenceId } = await Tenant.create();
    const page = await open(shared().adminToken, `licences?id=${licenceId}`);
    const dialog = page.getByRole('dialog');
    const issuer = await failingIssuer();
    const audience = randomUUID();
    const start = async (subject: string) => {
      await button(page, 'Create trust rule').click();
      await dialog.getByLabel('Issuer').fill(issuer);
      await dialog.getByLabel('Audience').fill(audience);
      await dialog.getByLabel('Subject').fill(subject);
    };
    const submit = () => button(dialog, 'Create trust rule').click();
    await start('repo:acme*');
    await submit();
    await dialog.getByRole('alert').filter({ hasText: 'inside a name' }).waitFor();
    await dialog.getByLabel('Subject').fill('repo:acme/*');
    await dialog.getByLabel('Other claims').fill('ref main');
    await submit();
    await dialog.getByRole('alert').filter({ hasText: 'NAME=PATTERN' }).waitFor();
    await dialog.getByLabel('Other claims').fill('ref = a=b\n');
    await dialog.getByLabel('Prefix').fill('deploy/');
    await submit();
    await dialog.getByText('could not be fetched').waitFor();
    await button(dialog, 'Close').click();
    await rows(page, 'API keys', /subject repo:acme\/\*.*ref a=b.*discovery/).waitFor();

    const jwks = JSON.stringify({
      keys: [generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' })],
    });
    await start('worker');
    await dialog.getByLabel('Signing keys').selectOption('Inline');
    await dialog.getByLabel('JWK Set').fill(jwks);
    await submit();
    await button(dialog, 'Close').click();
    await rows(page, 'API keys', /subject worker.*inline/).waitFor();
    expect(await admin('GET', `/admin/licences/${licenceId}`)).toMatchObject({
      keys: [
        {},
        {
          prefix: 'deploy/',
          trustRule: { issuer, audience, subject: 'repo:acme/*', claims: { ref: 'a=b' } },
        },
        { prefix: null, trustRule: { subject: 'worker', jwks } },
      ],
    });
  });

  test('let a team create an API key, and show the use of its locks', async () => {
    const { apiKey, licenceKey } = await Tenant.create();
    const page = await open(apiKey, 'licences');
    const dialog = page.getByRole('dialog');
    await button(page, 'Create API key').click();
    await dialog.getByLabel('Licence key').fill('evl_nobody-has-this');
    await button(dialog, 'Create API key').click();
    await dialog.getByRole('alert').filter({ hasText: 'licence' }).waitFor();
    await dialog.getByLabel('Licence key').fill(licenceKey);
    await button(dialog, 'Create API key').click();
    const created = client({ apiKey: await dialog.getByLabel('New API key').inputValue() });
    expect(await created.acquire({ key: 'new' })).toMatchObject({ acquired: true });
    await page.reload();
    await page.getByRole('heading', { name: 'Cost of waits' }).waitFor();
    await page.getByRole('heading', { name: 'Advice' }).waitFor();
    // Other tests can fill the node's statistics, in which only a busier lock replaces another.
    const useAndCount = async (): Promise<number> => {
      await created.acquire({ key: 'new', retryAttempts: 0, softFail: true });
      return rows(page, 'Busiest locks', 'new').count();
    };
    await expect.poll(useAndCount, { timeout: 60_000 }).toBe(1);
  });
});
