import { createServer, type AddressInfo, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

import { describe, test, vi } from 'vitest';

import type { Evermind } from '@evermind-sh/sdk';

import { licence } from './harness/licence.ts';
import { client, shared } from './harness/shared.ts';
import { until } from './harness/until.ts';

/** A request and its status. */
interface Sent {
  readonly body: string;
  readonly name: string | undefined;
  status?: number;
}

/** A client that records its acquires. */
function recording(sent: Sent[], apiKey: string, endpoint = shared().endpoints) {
  // The client starts at the first endpoint.
  const random = vi.spyOn(Math, 'random').mockReturnValue(0);
  const evermind = client({
    apiKey,
    endpoint,
    fetch: async (url, init) => {
      const note: Sent = { body: init.body ?? '', name: init.headers['Evermind-Operation'] };
      if (url.endsWith('/lock/acquire')) sent.push(note);
      const response = await fetch(url, init);
      note.status = response.status;
      return response;
    },
  });
  random.mockRestore();
  return evermind;
}

/**
 * Waits for `ms` while `key` is held, and returns the ms that have passed on the cluster's clock. That
 * clock determines the charge, and stops while a busy machine has no leader.
 */
async function passClusterTime(evermind: Evermind, key: string, ms: number): Promise<number> {
  const heldFor = async () => {
    // Only a write records the time in the log.
    await evermind.release({ key, uuid: 'nobody', softFail: true });
    return (await evermind.getLock(key))?.heldFor ?? NaN;
  };
  const before = await heldFor();
  await sleep(ms);
  return (await heldFor()) - before;
}

// These tests take long, so they run at the same time. unit/long-wait.test.ts has the exact schedule.
describe.concurrent('a wait longer than a minute', () => {
  test('keeps its position, and costs as much as polling', async ({ expect }) => {
    const { apiKey, used } = await licence('long/granted');
    const evermind = client({ apiKey });
    const key = 'long/granted';
    const holder = await evermind.acquire({ key, lease: 600_000 });
    const start = performance.now();
    const wait = { key, lease: 30_000, retryAttempts: 360, retryDelay: 500, fifo: true };
    const [firstSent, secondSent]: [Sent[], Sent[]] = [[], []];

    const first = recording(firstSent, apiKey).acquire(wait);
    await until('the first client is waiting', async () => (await evermind.getLock({ key }))?.waiting === 1);
    const second = recording(secondSent, apiKey).acquire(wait);
    await until('the second client is waiting', async () => (await evermind.getLock({ key }))?.waiting === 2);

    const waited = await passClusterTime(evermind, key, 62_000);
    await evermind.release({ key, uuid: holder.config.uuid });
    const granted = await first;
    expect(granted.lockAcquisitionAttempts).toBeGreaterThanOrEqual(waited / 500);
    expect(granted.lockAcquisitionAttempts).toBeLessThan(3 + (performance.now() - start) / 500);
    expect(granted.remaining()).toBeGreaterThan(15_000);
    expect(granted.remaining()).toBeLessThan(30_000);

    await evermind.release({ key, uuid: granted.config.uuid });
    const next = await second;
    // Not by 1: the cluster has one counter for all keys.
    expect(next.fencingToken).toBeGreaterThan(granted.fencingToken);
    await evermind.release({ key, uuid: next.config.uuid });

    // The reported retries were charged once: a slice costs nothing.
    expect(await used()).toBe(1 + granted.lockAcquisitionAttempts + next.lockAcquisitionAttempts);
    for (const sent of [firstSent, secondSent]) {
      expect(new Set(sent.map(({ body }) => body)).size).toBe(1);
      expect(new Set(sent.map(({ name }) => name)).size).toBe(1);
    }
    await until('the lock is free', async () => (await evermind.getLock({ key })) === null);
  });

  test('times out after its window', async ({ expect }) => {
    const evermind = client();
    const key = 'long/refused';
    await evermind.acquire({ key, lease: 600_000 });
    const start = performance.now();
    const call = evermind.acquire({ key, retryAttempts: 62, retryDelay: 1_000 });
    await expect(call).rejects.toMatchObject({
      name: 'LockNotAcquiredError',
      // If the cluster's clock is behind, a last attempt that does not wait gets the refusal.
      body: { lockAcquisitionAttempts: expect.toBeOneOf([63, 1]) as number },
    });
    expect(performance.now() - start).toBeGreaterThan(61_500);
  });

  test('keeps its position when a node is switched off', async ({ expect, onTestFinished }) => {
    const { apiKey, used } = await licence('long/silent');
    const evermind = client({ apiKey });
    const key = 'long/silent';
    // Like a machine without power, except that it accepts connections: it never responds.
    const sockets = new Set<Socket>();
    const silent = createServer((socket) => {
      sockets.add(socket);
      socket.on('error', () => undefined);
    });
    await new Promise<void>((resolve) => silent.listen(0, '127.0.0.1', resolve));
    onTestFinished(() => {
      for (const socket of sockets) socket.destroy();
      silent.close();
    });
    const off = `http://127.0.0.1:${(silent.address() as AddressInfo).port}`;
    const [first = '', second = ''] = shared().endpoints;

    const holder = await evermind.acquire({ key, lease: 600_000 });
    const start = performance.now();
    const sent: Sent[] = [];
    const call = recording(sent, apiKey, [off, first, second]).acquire({
      key,
      lease: 30_000,
      retryAttempts: 360,
    });
    await until('it is waiting', async () => (await evermind.getLock({ key }))?.waiting === 1);
    const waited = await passClusterTime(evermind, key, 52_000);
    await evermind.release({ key, uuid: holder.config.uuid });
    const granted = await call;
    expect(sent.map(({ status }) => status)).toContain(undefined);
    expect(granted.lockAcquisitionAttempts).toBeGreaterThanOrEqual(waited / 500);
    expect(granted.lockAcquisitionAttempts).toBeLessThan(3 + (performance.now() - start) / 500);
    expect(await used()).toBe(1 + granted.lockAcquisitionAttempts);
    await evermind.release({ key, uuid: granted.config.uuid });
  });
});
