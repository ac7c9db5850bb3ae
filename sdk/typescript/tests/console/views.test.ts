import { join } from 'node:path';

import axe from 'axe-core';
import type { Page } from 'playwright-core';
import { describe, expect, test } from 'vitest';

import { shared } from '../harness/shared.ts';
import {
  button,
  lane,
  logIn,
  rows,
  secretField,
  show,
  startRelease,
  useChromium,
} from './support/browser.ts';
import { IS_FULL_SIZE } from './support/size.ts';
import { Tenant, admin, failingIssuer } from './support/tenant.ts';

/** The directory for screenshots of the console. If unset, none are taken. */
const PICTURES = process.env['EVERMIND_PICTURES'];
const LOOKS = [
  { name: 'light', colorScheme: 'light', width: 1280 },
  { name: 'dark', colorScheme: 'dark', width: 1280 },
  { name: 'phone', colorScheme: 'light', width: 390 },
] as const;

/** Markup, a script URL, and a long word that must wrap. */
const HOSTILE = `<img src=x id=injected onerror=alert(1)>"'javascript:alert(1)#?&%${'W'.repeat(50)}`;

/** Checks the current view with axe, and for horizontal overflow, in every look. */
async function inspect(page: Page, view: string): Promise<void> {
  for (const { name, colorScheme, width } of LOOKS) {
    await Promise.all([page.emulateMedia({ colorScheme }), page.setViewportSize({ width, height: 900 })]);
    // A chart follows its container in the next frame.
    await page.evaluate(
      () => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))),
    );
    if (PICTURES)
      await page.screenshot({ path: join(PICTURES, `console-${view}-${name}.png`), fullPage: true });
    // The dark theme changes only colours.
    const only =
      name === 'dark' && !IS_FULL_SIZE ? { runOnly: ['color-contrast', 'link-in-text-block'] } : {};
    const options = JSON.stringify({ ...only, resultTypes: ['violations'] });
    const found = await page.evaluate<axe.Result[]>(
      `axe.run(${options}).then((result) => result.violations)`,
    );
    const serious = found.filter(({ impact }) => impact === 'serious' || impact === 'critical');
    const faults = serious.map(({ id, nodes }) => [id, nodes[0]?.html, nodes[0]?.failureSummary]);
    expect.soft(faults, `${view}, ${name}`).toEqual([]);
    const used = await page.evaluate(() => document.documentElement.scrollWidth);
    expect.soft(used, `the width of ${view}, ${name}`).toBeLessThanOrEqual(width);
  }
  await page.setViewportSize({ width: 1280, height: 900 });
  expect(await page.locator('#injected, [onerror], [href^="javascript:"]').count(), view).toBe(0);
}

describe('every view of the console', () => {
  const { url, blank, open } = useChromium();

  test('is accessible in light, dark and at 390 px, and shows hostile text as text', async () => {
    const tenant = await Tenant.create(HOSTILE);
    await tenant.deadlock(['a', HOSTILE], ['b', 'ben']);
    await tenant.run(HOSTILE, HOSTILE, { outcome: 'failure', outcomeMessage: HOSTILE });
    await tenant.hold(HOSTILE, HOSTILE, { [HOSTILE]: HOSTILE });
    await tenant.queue(HOSTILE, 'cat');
    await tenant.queue(HOSTILE, 'dan');
    await admin('POST', `/admin/licences/${tenant.licenceId}/trust-rules`, {
      trustRule: { issuer: await failingIssuer(), audience: tenant.identity, subject: HOSTILE },
    });
    const page = await blank();
    await page.goto(`${url()}/console/#/?identity=${tenant.identity}`);
    await secretField(page).waitFor();
    await page.evaluate(axe.source);
    await inspect(page, 'log-in');
    await logIn(page, shared().adminToken);

    const visit = async (name: string, view: string, heading: string) => {
      await show(page, view, heading);
      await page.getByRole('main').getByText('onerror=alert(1)').first().waitFor();
      await inspect(page, name);
    };
    await page.getByRole('alert').filter({ hasText: 'Deadlock' }).waitFor();
    await visit('overview', '', 'Overview');
    await visit('locks', 'locks', 'Locks');
    await rows(page, 'Locks').getByRole('rowheader').getByRole('link', { name: HOSTILE }).click();
    await rows(page, 'Holders').getByRole('definition').getByText(HOSTILE).waitFor();
    await visit('lock', `lock?key=${encodeURIComponent(HOSTILE)}`, HOSTILE);
    const dialog = await startRelease(page, HOSTILE, HOSTILE);
    await inspect(page, 'dialog');
    await button(dialog, 'Release lock').click();
    await rows(page, 'Holders', 'cat').waitFor();
    await visit('sessions', 'sessions', 'Sessions');
    await visit('events', 'events', 'Events');
    await visit('licences', `licences?q=${tenant.identity}`, 'Licences');
    await visit('licence', `licences?id=${tenant.licenceId}`, HOSTILE);
    await button(page, 'Create trust rule').click();
    await inspect(page, 'trust-rule');
    await button(page, 'Cancel').click();
    await visit('audit', `audit?q=${tenant.identity}`, 'Audit log');

    await button(page, 'Log out').click();
    await logIn(page, tenant.apiKey);
    await show(page, 'licences', 'Licence and API keys');
    await inspect(page, 'team');
  });

  test('of a freeze and of the help is accessible too', async () => {
    const tenant = await Tenant.create();
    const [prefix, key] = [`${HOSTILE}/`, `${HOSTILE}/a`];
    await tenant.freeze({ prefix, owner: HOSTILE, reason: HOSTILE, expiresIn: 86_400_000 });
    await tenant.freeze({ key });
    await tenant.queue(key, 'ben');
    const page = await open(tenant.apiKey, `lock?key=${encodeURIComponent(key)}`);
    await lane(page, 'the sale', 'frozen').waitFor();
    await page.evaluate(axe.source);
    await inspect(page, 'frozen-lock');
    await button(page, 'Admit ben').click();
    await inspect(page, 'admit');
    await button(page, 'Cancel').click();
    await button(page, 'Remove the freeze').last().click();
    await inspect(page, 'remove-freeze');
    await button(page, 'Cancel').click();
    await show(page, 'locks', 'Locks');
    await inspect(page, 'freezes');
    await page.getByRole('button', { name: 'Freeze', exact: true }).click();
    await page.getByRole('dialog').getByLabel('Key').fill(HOSTILE);
    await inspect(page, 'add-freeze');
    await button(page, 'Cancel').click();
    await show(page, 'help', 'Help');
    await inspect(page, 'help');
  });

  test('shows an API key with a prefix nothing outside it', async () => {
    const tenant = await Tenant.create();
    await Promise.all([
      tenant.deadlock(['hidden/a', 'hidden-ann'], ['hidden/b', 'hidden-ben']),
      tenant.hold('team/own', 'cat'),
      tenant.freeze({ key: 'hidden/frozen' }),
      tenant.run('hidden/failed', 'hidden-gus', { outcome: 'failure' }),
    ]);
    await tenant.queue('team/own', 'dan');
    const page = await blank();
    // The responses are checked too, because the page might leave out what it got.
    const bodies: Promise<string>[] = [];
    page.on('requestfinished', (request) => {
      if (request.resourceType() !== 'fetch' || request.url().includes('hidden')) return;
      // A poll may end while the page closes.
      bodies.push(
        request
          .response()
          .then((response) => response?.text() ?? '')
          .catch(() => ''),
      );
    });
    await page.goto(`${url()}/console/`);
    await logIn(page, await tenant.createKey({ prefix: 'team/' }));
    await tenant.hold('hidden/later', 'hidden-eve');
    await tenant.freeze({ prefix: 'hidden/frozen/' });
    await tenant.hold('team/later', 'fay');
    for (const [view, heading, text] of [
      ['', 'Overview', 'team/own'],
      ['locks', 'Locks', 'team/later'],
      ['lock?key=team/own', 'team/own', 'dan'],
      ['sessions', 'Sessions', 'This API key cannot list sessions'],
      ['events', 'Events', 'team/later'],
      ['licences', 'Licence and API keys', 'Enter licence key'],
      ['audit', 'Page not found', 'no such page'],
    ] as const) {
      await show(page, view, heading);
      await page.getByRole('main').getByText(text).first().waitFor();
      expect(await page.locator('body').textContent(), view).not.toMatch(/hidden[-/]|Deadlock:/);
    }
    await show(page, 'lock?key=hidden/a', 'hidden/a');
    await page.getByRole('alert').filter({ hasText: 'prefix' }).waitFor();
    expect(await page.locator('body').textContent()).not.toContain('hidden-');
    const received = (await Promise.all(bodies)).join('\n');
    expect(received).toContain('team/later');
    expect(received).not.toContain('hidden');
  });

  test('links only to HTTP URLs that show their real host', async () => {
    const tenant = await Tenant.create();
    await tenant.hold('job', 'https://ci.example/runs/7', {
      note: 'see (https://wiki.example:8443/a?b=c).',
      script: 'javascript:alert(1)',
      user: 'https://ci.example@evil.example/',
      reversed: 'https://ci.example/\u202Egnp.exe',
    });
    const page = await open(tenant.apiKey, 'lock?key=job');
    await rows(page, 'Holders').waitFor();
    const links = rows(page, 'Holders').getByRole('link');
    expect(
      await links.evaluateAll((all: HTMLAnchorElement[]) => all.map(({ href, rel }) => [href, rel])),
    ).toEqual([
      ['https://ci.example/runs/7', 'noopener noreferrer'],
      ['https://wiki.example:8443/a?b=c', 'noopener noreferrer'],
    ]);
  });

  test('of events has a filter and a pause', async () => {
    const tenant = await Tenant.create();
    const { config } = await tenant.hold('before', 'ann');
    await tenant.client.release({ key: 'before', uuid: config.uuid });
    const page = await open(tenant.apiKey, 'events');
    const shown = () => rows(page, 'Events').locator('[data-label=Lock]').allTextContents();
    await rows(page, 'Events', 'Released').waitFor();
    await button(page, 'Pause').click();
    await tenant.hold('during', 'ben');
    await page.getByText('1 new event').waitFor();
    expect(await shown()).toEqual(['before', 'before']);
    await button(page, 'Resume').click();
    await expect.poll(shown, { timeout: 60_000 }).toEqual(['during', 'before', 'before']);
    await page.getByLabel('Event type').selectOption('granted');
    await expect.poll(shown, { timeout: 60_000 }).toEqual(['during', 'before']);
    await page.getByLabel('Search events').fill('an');
    await expect.poll(shown, { timeout: 60_000 }).toEqual(['before']);
  });
});
