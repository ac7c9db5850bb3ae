import { join } from 'node:path';

import cron from 'node-cron';
import { expect, onTestFinished, test } from 'vitest';

import { createApiKey, deleteApiKey, runCoordinator } from '@evermind-sh/sdk';

import { until } from '../tests/harness/until.ts';
import { PERIOD } from './schedulers/job.mts';
import { outcomes, start, startCluster } from './support.mts';

const SKEWS = [1_000, 0, -1_000];

test.for(['node-cron', 'nestjs'])(
  'three processes with %s and skewed clocks run each tick once, while the leader is killed',
  async (host) => {
    const cluster = await startCluster();
    const command = ['node', '--import=./schedulers/skew.mjs', '--import=tsx', `schedulers/${host}.mts`];
    const apps = SKEWS.map((SKEW_MS) => start(cluster, command, { SKEW_MS }));
    await until('all are ready', () => apps.every(({ lines }) => lines.includes('ready')));
    const leader = await cluster.leader();
    const first = Math.ceil((Date.now() + 1_000) / PERIOD);
    const ticks = [0, 1, 2, 3].map((nth) => first + nth);

    // The process with the fastest clock asks during the election.
    await until('the second tick is near', () => Date.now() > (first + 1) * PERIOD - 1_100);
    process.kill(leader.pid, 'SIGKILL');
    await until('the last tick is over', () => Date.now() > (first + 3.6) * PERIOD);

    const output = apps.flatMap(({ lines }) => lines);
    const runs = (name: string) =>
      ticks.map((tick) => output.filter((line) => line === `${name} ${tick}`).length);
    expect(runs('control')).toEqual([3, 3, 3, 3]);
    for (const name of ['first', 'second']) {
      expect(runs(name)).toEqual([1, 1, 1, 1]);
      expect(new Set(await outcomes(cluster, name))).toEqual(new Set(['success', 'failure RangeError']));
    }
  },
);

test('NestJS releases the lock of a running job at SIGTERM', async () => {
  const cluster = await startCluster();
  const app = start(cluster, ['node', '--import=tsx', 'schedulers/nestjs-shutdown.mts']);
  await until('the job runs', () => app.lines.includes('running'));
  app.child.kill('SIGTERM');
  await app.exitCode;
  // A lock that is left to expire gets no outcome.
  await expect.poll(() => outcomes(cluster, 'endless')).toEqual([expect.stringMatching(/^failure/)]);
});

test('node-cron releases the lock of a run that crashes, or is stopped during its random delay', async () => {
  const cluster = await startCluster();
  const options = {
    distributed: true,
    noOverlap: true,
    runCoordinator: runCoordinator(cluster.client(), cron),
  };
  const file = join(import.meta.dirname, 'schedulers/background.mjs');
  const background = cron.schedule('* * * * * *', file, {
    ...options,
    name: 'background',
    startTimeout: 60_000,
  });
  const delayed = cron.schedule('* * * * * *', () => 0, {
    ...options,
    name: 'delayed',
    maxRandomDelay: 2 ** 30,
  });
  delayed.once('execution:started', () => void setImmediate(() => delayed.stop()));
  onTestFinished(async () => void (await Promise.allSettled([background.destroy(), delayed.destroy()])));

  const sorted = (key: string) => async () => (await outcomes(cluster, key)).sort();
  const polling = { timeout: 60_000, interval: 500 };
  await expect
    .poll(sorted('background'), polling)
    .toEqual(['failure Error', 'failure RangeError', 'success']);
  await expect.poll(sorted('delayed'), polling).toEqual(['failure']);
});

test('only finished work is a success, and both schedulers log a deleted API key', async () => {
  const cluster = await startCluster();
  const licence = { licenceKey: cluster.announcement.licenceKey, endpoint: cluster.endpoints };
  const { apiKey } = await createApiKey(licence);
  const app = start(cluster, ['node', '--import=tsx', 'schedulers/failures.mts'], {
    EVERMIND_API_KEY: apiKey,
  });
  const expected = {
    'nest/observable': 'failure InvalidRequestError',
    'nest/awaited': 'success',
    'nest/transaction': 'failure CommitFailed',
    'nest/inner': 'failure LockNotAcquiredError',
    'cron/inner': 'failure LockNotAcquiredError',
    'cron/generator': 'failure InvalidRequestError',
  };
  const polling = { timeout: 60_000, interval: 500 };
  for (const [key, outcome] of Object.entries(expected)) {
    await expect.poll(async () => [...new Set(await outcomes(cluster, key))], polling).toEqual([outcome]);
  }
  const output = () => app.lines.join('\n');
  await expect.poll(output, polling).toMatch(/Scheduler.*would run after the release/);
  await expect.poll(output, polling).toMatch(/"cron\/generator".*would run after the release/);

  await deleteApiKey({ ...licence, apiKey });
  await expect.poll(output, polling).toMatch(/Scheduler.*AuthError/);
  await expect.poll(output, polling).toMatch(/Run coordinator failed.*AuthError/);
});
