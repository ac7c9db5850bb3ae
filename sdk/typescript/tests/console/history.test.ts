import { describe, expect, test } from 'vitest';

import { button, lane, rows, show, useChromium } from './support/browser.ts';
import { LONG, Tenant } from './support/tenant.ts';

const KEY = 'reports/nightly';

describe("the console's history", () => {
  const { open } = useChromium();

  test('finds a finished lock, and shows its runs in one lane', async () => {
    const tenant = await Tenant.create();
    await tenant.run('cron/other', 'ben');
    await tenant.run(KEY, 'cron@db:101', { outcome: 'failure', outcomeMessage: 'exit code 3' });
    await tenant.run(KEY, 'cron@db:102', { outcome: 'success' });
    await tenant.hold('reports/weekly', 'cat');
    const page = await open(tenant.apiKey, 'locks');
    await rows(page, 'Finished', KEY).waitFor();
    // A folder counts the same locks as the filter.
    await button(page, 'Active 1').waitFor();
    const folders = page.getByRole('group', { name: 'Prefixes' });
    await folders.getByRole('link', { name: 'cron/', exact: true }).waitFor();
    await folders.getByRole('link', { name: 'reports/ 1' }).click();
    await rows(page, 'Finished', 'other').waitFor({ state: 'detached' });
    await show(page, 'locks?q=NIGHT', 'Locks');
    await rows(page, 'Finished', 'Succeeded').getByRole('link', { name: KEY }).click();
    await lane(page, 'cron@db', 'succeeded').waitFor();
    expect(await lane(page, '', '').count()).toBe(1);
    await page.getByRole('radio', { name: 'Failed' }).check();
    await page.getByRole('definition').getByText('exit code 3').waitFor();

    // Clients that come only once share a lane too.
    for (let n = 0; n < 6; n++) await tenant.run(KEY, `pod-${n}`);
    await lane(page, '6 clients', 'released').waitFor();

    await button(page, 'Go to date').click();
    await page.getByLabel('until').fill('2020-01-01T00:00');
    await page.getByText('No finished requests').waitFor();
    await button(page, 'Back to now').click();
    await rows(page, 'History', 'exit code 3').waitFor();
  });

  test('counts and lists the locks whose last run failed', async () => {
    const tenant = await Tenant.create();
    for (const key of [KEY, 'recovered', 'retrying']) {
      await tenant.run(key, 'ann', { outcome: 'failure', outcomeMessage: 'exit code 3' });
    }
    await tenant.run('recovered', 'ann', { outcome: 'success' });
    await tenant.hold('retrying', 'ann');
    const page = await open(tenant.apiKey);
    const count = page.locator('.stat').filter({ hasText: 'Failed locks' });
    await count.getByText('2', { exact: true }).waitFor();
    await count.getByRole('link').click();
    await button(page, 'Failed 2').waitFor();
    const failed = rows(page, 'Failed', 'exit code 3').getByRole('rowheader');
    expect(await failed.allTextContents()).toEqual(['retrying', KEY]);
  });

  test('shows a job as finished during its minimum hold time', async () => {
    const tenant = await Tenant.create();
    const { config } = await tenant.hold(KEY, 'ann', { commit: 'abc123' });
    const page = await open(tenant.apiKey, `lock?key=${KEY}`);
    await lane(page, 'ann', 'holding').waitFor();
    await expect(tenant.post('/lock/acquire', { key: KEY, wait: 0 })).rejects.toThrow('423');
    await tenant.post('/lock/release', { key: KEY, uuid: config.uuid, after: LONG, outcome: 'success' });
    await lane(page, 'ann', 'succeeded').waitFor();
    await rows(page, 'History', 'abc123').locator('[data-label=Refused]').getByText('1').waitFor();
    await show(page, 'locks', 'Locks');
    await rows(page, 'Locks', 'Cooling down').waitFor();
    expect(await rows(page, 'Locks').locator('[data-label="Held for"]').textContent()).toBe('–');
  });
});
