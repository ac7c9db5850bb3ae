import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';

import { expect, onTestFinished, test } from 'vitest';

import type { Cluster } from '../tests/harness/cluster.ts';
import { outcomes, start, startCluster } from './support.mts';

/** Four of pytest, and two in each shard. */
const WORKERS = 8;
const LOGIN_MS = 500;

type Login = Record<'account' | 'runner' | 'pid', string>;

/**
 * Starts a site that counts concurrent logins. A login lasts as long as its request. `/ready` responds
 * once all workers have asked, so that their tests overlap.
 */
async function startSite(onLogin?: (login: Login) => void) {
  const site = { url: '', logins: [] as Login[], mostOfOneAccount: 0, mostInAll: 0 };
  const active = new Set<Login>();
  const ready: ServerResponse[] = [];
  const server = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? '', site.url);
    if (pathname === '/ready') {
      if (ready.push(response) >= WORKERS) for (const each of ready) each.end();
      return;
    }
    const login = Object.fromEntries(searchParams) as Login;
    site.logins.push(login);
    const same = [...active.add(login)].filter(({ account }) => account === login.account);
    site.mostOfOneAccount = Math.max(site.mostOfOneAccount, same.length);
    site.mostInAll = Math.max(site.mostInAll, active.size);
    setTimeout(() => {
      active.delete(login);
      response.end();
    }, LOGIN_MS);
    onLogin?.(login);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  site.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return site;
}

/** Runs pytest and both shards at once. The shards use the key prefix `SHARD_PREFIX`. */
async function runSuites(cluster: Cluster, variables: { SITE: string; SHARD_PREFIX?: string }) {
  const tasks = join(import.meta.dirname, '../../python/tasks.sh');
  // The first line is the interpreter of an environment with the Python client and its tools.
  const [python = ''] = execFileSync(tasks, ['counter'], { encoding: 'utf8' }).split('\n');
  const pytest = start(
    cluster,
    [python, ...'-m pytest -n 4 -p no:cacheprovider accounts'.split(' ')],
    variables,
  );
  const playwright = 'node_modules/.bin/playwright test -c accounts --fully-parallel --workers 2 --retries 1';
  const shards = [1, 2].map((nth) =>
    start(cluster, `${playwright} --shard ${nth}/2 --output test-results/${nth}`.split(' '), variables),
  );
  const exitCodes = await Promise.all([pytest, ...shards].map(({ exitCode }) => exitCode));
  return { exitCodes, pytestSummary: pytest.lines.at(-1) };
}

test('pytest and two Playwright shards share three accounts, while workers and the leader are killed', async () => {
  const cluster = await startCluster();
  const victims = new Set(['pytest', 'shard1']);
  let leader: Promise<unknown> | undefined;
  const site = await startSite(({ runner, pid }) => {
    if (site.logins.length < 6) return;
    leader ??= cluster.leader().then((node) => process.kill(node.pid, 'SIGKILL'));
    if (victims.delete(runner)) process.kill(Number(pid), 'SIGKILL');
  });
  const { exitCodes, pytestSummary } = await runSuites(cluster, { SITE: site.url });

  expect(site).toMatchObject({ mostOfOneAccount: 1, mostInAll: 3 });
  expect([await leader, victims.size]).toEqual([true, 0]);
  // Only Playwright repeats the test of a killed worker.
  expect(site.logins).toHaveLength(16 + 17);
  expect(exitCodes).toEqual([1, 0, 0]);
  expect(pytestSummary).toContain('1 failed, 15 passed in');
  const recorded = await Promise.all(['ann', 'bob', 'cat'].map((key) => outcomes(cluster, key)));
  expect(recorded.flat()).toEqual(expect.arrayContaining(['success', 'failure TestFailed']));
});

test('the site sees two logins to one account if the runners do not share their locks', async () => {
  const site = await startSite();
  await runSuites(await startCluster(), { SITE: site.url, SHARD_PREFIX: 'other/' });
  expect(site.mostOfOneAccount).toBe(2);
});
