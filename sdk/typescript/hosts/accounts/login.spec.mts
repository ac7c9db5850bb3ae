import { test as base, expect } from '@playwright/test';

import { Evermind, type HeldLock, poolFixture } from '@evermind-sh/sdk';

const { SITE, SHARD_PREFIX: prefix } = process.env;
const evermind = new Evermind({ prefix, timeout: 30_000 });
const test = base.extend<{ account: HeldLock }>({ account: poolFixture(evermind, ['ann', 'bob', 'cat']) });

for (let nth = 0; nth < 16; nth++) {
  test(`login ${nth}`, async ({ account, request }) => {
    const params = {
      account: account.key,
      runner: `shard${test.info().config.shard?.current}`,
      pid: process.pid,
    };
    await expect(await request.get(`${SITE}/login`, { params })).toBeOK();
  });
}

test('fails once', ({ account }, { retry }) => {
  expect(retry, account.key).toBe(1);
});

test.beforeAll(async () => {
  test.setTimeout(0);
  await fetch(`${SITE}/ready`);
});
