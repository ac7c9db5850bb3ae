import { type Browser, type Locator, type Page, chromium } from 'playwright-core';
import { afterAll, beforeAll, expect, onTestFinished } from 'vitest';

import { CHROMIUM } from '../../harness/chromium.ts';
import { shared } from '../../harness/shared.ts';
import { type RoundRobin, roundRobin } from './proxy.ts';

/** The time for which an element is awaited, in ms. A busy machine needs seconds. */
const TEST_TIMEOUT = 60_000;

export interface Consoles {
  /** Returns the address of a round-robin proxy of the shared cluster. */
  readonly url: () => string;
  /** Returns an empty page. The current test fails if the page throws or violates its CSP. */
  readonly blank: () => Promise<Page>;
  /** Logs in at `url`, by default through the proxy, and shows the view `#/VIEW`. */
  readonly open: (secret: string, view?: string, url?: string) => Promise<Page>;
}

/** Runs one Chromium and one proxy for the tests of a file. */
export function useChromium(): Consoles {
  let browser: Browser;
  let proxy: RoundRobin;
  beforeAll(async () => {
    proxy = await roundRobin(shared().endpoints);
    browser = await chromium.launch({ executablePath: CHROMIUM, args: ['--disable-quic', '--disable-gpu'] });
  });
  afterAll(async () => {
    proxy.close();
    await browser.close();
  });

  const blank = async () => {
    const context = await browser.newContext({ reducedMotion: 'reduce', ignoreHTTPSErrors: true });
    context.setDefaultTimeout(TEST_TIMEOUT);
    const errors: string[] = [];
    context.on('weberror', (error) => errors.push(error.error().message));
    context.on('console', (message) => {
      if (message.text().includes('Content Security Policy')) errors.push(message.text());
    });
    onTestFinished(async () => {
      await context.close();
      expect(errors).toEqual([]);
    });
    return context.newPage();
  };
  const open = async (secret: string, view = '', url = proxy.url) => {
    const page = await blank();
    await page.goto(`${url}/console/#/${view}`);
    await logIn(page, secret);
    return page;
  };
  return { url: () => proxy.url, blank, open };
}

export const secretField = (page: Page): Locator => page.getByLabel('API key or admin token');

export async function logIn(page: Page, secret: string): Promise<void> {
  await secretField(page).fill(secret);
  await page.keyboard.press('Enter');
  await connection(page, 'Live').waitFor();
}

export const connection = (page: Page, state: string): Locator =>
  page.getByRole('status', { name: 'Connection' }).filter({ hasText: state });

export const button = (within: Page | Locator, name: string): Locator => within.getByRole('button', { name });

/** Returns the badge beside the title of a page. */
export const status = (page: Page, text: string): Locator =>
  page.locator('.page-title .badge').filter({ hasText: text });

/** Returns the notice of an outage. */
export const outage = (page: Page, text: string | RegExp = ''): Locator =>
  page.locator('.outage').filter({ hasText: text });

export const stat = (page: Page, label: string): Locator => page.locator('.stat').filter({ hasText: label });

export const table = (page: Page, name: string): Locator => page.getByRole('table', { name, exact: true });

/** Returns the rows of a table that contain `text`. */
export const rows = (page: Page, name: string, text: string | RegExp = ''): Locator =>
  table(page, name).locator('tbody tr').filter({ hasText: text });

/** Returns the lane of an owner on a lock's timeline, if it is in this state. */
export const lane = (page: Page, owner: string, state: string): Locator =>
  page
    .getByRole('list', { name: 'Timeline' })
    .getByRole('listitem')
    .filter({ hasText: owner })
    .filter({ hasText: state });

/** Shows the view `#/VIEW`, and waits until it has this heading and all its data. */
export async function show(page: Page, view: string, heading: string): Promise<void> {
  await page.evaluate((hash) => (location.hash = hash), `#/${view}`);
  await page.getByRole('heading', { level: 1, name: heading, exact: true }).waitFor();
  await page.getByText('Loading', { exact: true }).first().waitFor({ state: 'detached' });
}

/** Opens the dialog that force-releases the grant of `owner`, and types a reason. */
export async function startRelease(
  page: Page,
  owner: string,
  reason: string,
  immediate = true,
): Promise<Locator> {
  await button(rows(page, 'Holders', owner), 'Force release').click();
  const dialog = page.getByRole('dialog', { name: 'Force release' });
  await dialog.getByLabel('Reason').fill(reason);
  await dialog.getByLabel('I have stopped the holder').setChecked(immediate);
  return dialog;
}

/** Submits the open dialog, and waits until it has closed. */
export async function submit(page: Page, name: string): Promise<void> {
  await button(page.getByRole('dialog'), name).click();
  await page.locator('dialog').waitFor({ state: 'detached' });
}
