import type { Request } from 'playwright-core';
import { describe, expect, test } from 'vitest';

import { deleteApiKey } from '@evermind-sh/sdk';

import { shared } from '../harness/shared.ts';
import { button, connection, logIn, secretField, show, useChromium } from './support/browser.ts';
import { IS_FULL_SIZE } from './support/size.ts';
import { Tenant, admin } from './support/tenant.ts';

/** The most bytes that a browser downloads until it shows the overview: files and their headers. */
const FIRST_LOAD_BYTES_MAX = 200_000;

describe('the login to the console', () => {
  const { url, blank, open } = useChromium();

  test('loads little and from one address, works at every node, and ends with the logout', async () => {
    const { adminToken, endpoints } = shared();
    const page = await blank();
    const origins = new Set<string>();
    const files: ReturnType<Request['sizes']>[] = [];
    let isFirstLoad = true;
    page.on('request', (request) => origins.add(new URL(request.url()).origin));
    page.on('requestfinished', (request) => {
      if (isFirstLoad && request.resourceType() !== 'fetch') files.push(request.sizes());
    });
    await page.goto(url());
    await secretField(page).fill('nobody-has-this');
    await button(page, 'Log in').click();
    await page.getByRole('alert').filter({ hasText: 'neither an API key nor an admin token' }).waitFor();
    expect(await secretField(page).inputValue()).toBe('nobody-has-this');
    await logIn(page, adminToken);
    await page.locator('canvas').first().waitFor();
    isFirstLoad = false;
    const sizes = await Promise.all(files);
    const bytes = sizes.reduce((sum, file) => sum + file.responseHeadersSize + file.responseBodySize, 0);
    if (IS_FULL_SIZE) process.stdout.write(`the first load: ${bytes} bytes\n`);
    expect(bytes).toBeGreaterThan(10_000);
    expect(bytes).toBeLessThan(FIRST_LOAD_BYTES_MAX);

    for (const view of ['Locks', 'Sessions', 'Events', 'Licences'])
      await show(page, view.toLowerCase(), view);
    await show(page, 'audit', 'Audit log');
    expect([...origins]).toEqual([url()]);
    // No script can read the secret or the cookie, and a new page is still logged in.
    expect(await page.evaluate(() => [document.cookie, localStorage.length, sessionStorage.length])).toEqual([
      '',
      0,
      0,
    ]);
    await page.reload();
    await page.getByRole('heading', { name: 'Audit log' }).waitFor();
    for (const endpoint of endpoints) {
      const headers = { 'X-Evermind-Console': '1' };
      expect((await page.request.get(`${endpoint}/admin/cluster`, { headers })).status()).toBe(200);
    }

    await button(page, 'Log out').click();
    await secretField(page).waitFor();
    expect(await page.context().cookies()).toEqual([]);
  });

  test('takes a ticket once, and removes it from the URL', async () => {
    const [page, other] = await Promise.all([blank(), blank()]);
    const { ticket } = await admin<{ ticket: string }>('POST', '/console/ticket');
    const link = `${shared().endpoints[0] ?? ''}/console/#ticket=${ticket}`;
    await page.goto(link);
    await page.getByRole('heading', { name: 'Overview' }).waitFor();
    expect(page.url()).not.toContain(ticket);
    await other.goto(link);
    await other.getByRole('alert').filter({ hasText: 'The log-in failed' }).waitFor();
    await logIn(other, shared().adminToken);
  });

  test('ends when its API key is deleted', async () => {
    const { apiKey, licenceKey } = await Tenant.create();
    const page = await open(apiKey, 'locks');
    await deleteApiKey({ apiKey, licenceKey, endpoint: shared().endpoints });
    await secretField(page).waitFor();
    expect(await connection(page, '').count()).toBe(0);
  });
});
