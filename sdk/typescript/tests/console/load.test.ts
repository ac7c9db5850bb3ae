import { setTimeout as sleep } from 'node:timers/promises';

import type { Page } from 'playwright-core';
import { describe, expect, onTestFinished, test } from 'vitest';

import type { Evermind } from '@evermind-sh/sdk';

import { Cluster } from '../harness/cluster.ts';
import { until } from '../harness/until.ts';
import { button, connection, lane, rows, show, startRelease, useChromium } from './support/browser.ts';
import { roundRobin } from './support/proxy.ts';
import { IS_FULL_SIZE, measured, timed } from './support/size.ts';
import { LONG } from './support/tenant.ts';

const [LOCKS, OPERATIONS_PER_SECOND, WATCH_MS] = IS_FULL_SIZE ? [10_000, 200, 10_000] : [200, 20, 1_000];
/** Leaves some of the list's 50 rows to other locks, however slow the machine is. */
const SHORT_LOCKS_MAX = 40;
const KEY = 'billing/invoices';
const OWNER = 'ann@zeppelin-7';

async function holdMany(client: Evermind): Promise<void> {
  for (let first = 0; first < LOCKS; first += 200) {
    const hold = (n: number) =>
      client.acquire({ key: `jobs/${n}`, owner: `worker@host-${n % 97}`, lease: LONG });
    await Promise.all(Array.from({ length: 200 }, (_, n) => hold(first + n)));
  }
}

/** Acquires and releases locks that sort before all others, at a fixed rate, until `signal` is aborted. */
function churn(client: Evermind, signal: AbortSignal): { operations: number } {
  const done = { operations: 0 };
  const cycle = async (key: string) => {
    const { config } = await client.acquire({ key, owner: 'short', signal });
    done.operations++;
    await sleep(200);
    await client.release({ key, uuid: config.uuid, signal });
    done.operations++;
  };
  const start = performance.now();
  let [started, running] = [0, 0];
  const timer = setInterval(() => {
    const due = ((performance.now() - start) / 1_000) * (OPERATIONS_PER_SECOND / 2);
    // Operations may fail while there is no leader. The test checks the number that succeed.
    for (; started < due && running < SHORT_LOCKS_MAX; running++) {
      void cycle(`a-short/${started++}`)
        .catch(() => undefined)
        .finally(() => running--);
    }
    if (signal.aborted) clearInterval(timer);
  }, 10);
  return done;
}

/** Records the page's longest task, and the longest time from an input to the next painted frame. */
async function observe(page: Page): Promise<() => Promise<{ taskMs: number; inputMs: number }>> {
  const longest = await page.evaluateHandle(() => {
    // The browser reports tasks from 50 ms on.
    const longest = { taskMs: 0, inputMs: 0 };
    new PerformanceObserver((list) => {
      for (const { duration } of list.getEntries()) longest.taskMs = Math.max(longest.taskMs, duration);
    }).observe({ type: 'longtask' });
    addEventListener('input', ({ timeStamp }) => {
      const painted = () => (longest.inputMs = Math.max(longest.inputMs, performance.now() - timeStamp));
      requestAnimationFrame(() => setTimeout(painted));
    });
    return longest;
  });
  return () => longest.jsonValue();
}

/** Returns the key and the position of each row of the list. */
const layout = (page: Page) =>
  rows(page, 'Locks').evaluateAll((all) =>
    all.map((row) => [row.querySelector('a')?.textContent, row.getBoundingClientRect().top]),
  );

describe('the console behind a round-robin proxy', () => {
  const { open } = useChromium();

  test(`works with ${LOCKS} held locks and ${OPERATIONS_PER_SECOND} operations a second, and without the leader`, async () => {
    const cluster = await Cluster.start();
    const proxy = await roundRobin(cluster.endpoints);
    const end = new AbortController();
    const { signal } = end;
    onTestFinished(async () => {
      end.abort();
      proxy.close();
      await cluster.stop();
    });
    const client = cluster.client();
    const queue = (owner: string) =>
      client.acquire({ key: KEY, owner, lease: LONG, wait: LONG, signal }).catch((error: unknown) => error);
    await holdMany(client);
    await client.acquire({ key: KEY, owner: OWNER, lease: LONG });
    const load = churn(cluster.client(), signal);

    // 1. The list has all locks, and its rows stay in place while short locks come and go.
    const page = await open(cluster.announcement.adminToken, 'locks?q=jobs/', proxy.url);
    await button(page, `Active ${LOCKS.toLocaleString('en')}`).waitFor();
    const search = page.getByRole('searchbox', { name: 'Search locks' });
    const longest = await observe(page);
    await search.fill('');
    await rows(page, 'Locks', KEY).waitFor();
    const [before, operations] = [await layout(page), load.operations];
    expect(before).toHaveLength(50);
    // The row of a lock that has been free for some seconds is used again, so only held locks count.
    const held = (all: typeof before) => all.filter(([key]) => !String(key).startsWith('a-short/'));
    const expected = operations + (OPERATIONS_PER_SECOND * WATCH_MS) / 1_000;
    const watchedMs = await timed(() =>
      until('the load has run', async () => {
        expect(await layout(page)).toEqual(expect.arrayContaining(held(before)));
        await sleep(200);
        return load.operations >= expected;
      }),
    );
    measured(`${expected - operations} operations of the load`, watchedMs, WATCH_MS * 1.1);

    // 2. A part of the owner finds the lock.
    await search.pressSequentially('host-4', { delay: 50 });
    await search.fill('');
    await search.pressSequentially('eppel', { delay: 50 });
    await until('one lock is found', async () => (await rows(page, 'Locks').count()) === 1);
    const { taskMs, inputMs } = await longest();
    expect(inputMs).toBeGreaterThan(0);
    measured('the slowest keystroke, until its result is painted', inputMs);
    measured('the longest task of the list (0: below 50 ms)', taskMs);
    await rows(page, 'Locks').getByRole('link', { name: KEY }).click();
    await lane(page, OWNER, 'holding').waitFor();

    // 3. New waiters appear on the timeline, and the first gets the lock after a forced release.
    const appears = async (owner: string) => {
      const start = performance.now();
      const outcome = queue(owner);
      // A locator would poll too rarely for a measurement.
      await page.waitForFunction(
        (owner) => document.querySelector('[aria-label=Timeline]')?.textContent.includes(owner),
        owner,
      );
      const ms = performance.now() - start;
      await lane(page, owner, 'waiting').waitFor();
      return { outcome, ms };
    };
    const ben = await appears('ben');
    const times = [ben.ms];
    for (let n = 0; n < (IS_FULL_SIZE ? 9 : 0); n++) times.push((await appears(`waiter-${n}`)).ms);
    measured(`the slowest of ${times.length} new waiters on the timeline`, Math.max(...times));
    await button(await startRelease(page, OWNER, 'it hangs'), 'Release lock').click();
    expect(await ben.outcome).toMatchObject({ acquired: true });
    await lane(page, 'ben', 'holding').waitFor();

    // 4. The page stays live without the leader, although the proxy still sends requests to it.
    const leader = await cluster.leader();
    process.kill(leader.pid, 'SIGKILL');
    measured('a new waiter after the leader was killed', (await appears('cat')).ms, 10_000);
    proxy.remove(leader.http);
    await cluster.leader();
    await button(await startRelease(page, 'ben', 'it hangs too'), 'Release lock').click();
    await lane(page, 'ben', 'force released').waitFor();
    await client.acquire({ key: 'after', owner: 'dan', lease: LONG });
    await show(page, 'locks?q=dan', 'Locks');
    await rows(page, 'Locks', 'after').waitFor();
    await show(page, '', 'Overview');
    await rows(page, 'Members', 'Leader')
      .filter({ hasText: /id \d+Leader/ })
      .filter({ hasNotText: leader.http })
      .waitFor();
    await connection(page, 'Live').waitFor();

    // 5. If no node responds at this address, the page links to other nodes, which accept the login.
    end.abort();
    proxy.close();
    await connection(page, 'Reconnecting').waitFor();
    const others = cluster.endpoints.filter((endpoint) => endpoint !== leader.http);
    await page
      .getByRole('link', { name: new RegExp(others.join('|')) })
      .first()
      .click();
    await page.waitForURL(({ origin }) => others.includes(origin));
    await connection(page, 'Live').waitFor();
  });
});
