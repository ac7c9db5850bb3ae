import { createServer, type AddressInfo, type Socket } from 'node:net';

import { describe, test } from 'vitest';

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
function recording(sent: Sent[], apiKey: string, endpoint: readonly string[] = shared().endpoints) {
  return client({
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
}

// Long waits take long, so these tests run at the same time.
describe.concurrent('a wait longer than a minute', () => {
  test('keeps its position over several requests, and costs as much as polling', async ({ expect }) => {
    const { apiKey, used } = await licence('long/granted');
    const evermind = client({ apiKey });
    const key = 'long/granted';
    const holder = await evermind.acquire({ key, lease: 600_000 });
    const start = performance.now();
    const wait = { key, lease: 30_000, retryAttempts: 180, retryDelay: 500, fifo: true };
    const [firstSent, secondSent]: [Sent[], Sent[]] = [[], []];

    const first = recording(firstSent, apiKey).acquire(wait);
    await until('the first client is waiting', async () => (await evermind.getLock({ key }))?.waiting === 1);
    const second = recording(secondSent, apiKey).acquire(wait);
    await until('the second client is waiting', async () => (await evermind.getLock({ key }))?.waiting === 2);

    // Each wait always has a request, also between two slices: otherwise it would be skipped.
    let looks = 0;
    await until(
      'more than a minute has passed',
      async () => {
        expect((await evermind.getLock({ key }))?.waiting).toBe(2);
        looks += 1;
        return performance.now() - start > 62_000;
      },
      70_000,
    );
    expect(looks).toBeGreaterThan(100);

    const waited = performance.now() - start;
    await evermind.release({ key, uuid: holder.config.uuid });
    const granted = await first;
    const tolerance = 8;
    expect(granted.lockAcquisitionAttempts).toBeGreaterThan(1 + waited / 500 - tolerance);
    expect(granted.lockAcquisitionAttempts).toBeLessThan(1 + waited / 500 + tolerance);
    expect(granted.expiresIn).toBe(30_000);
    // Counted from the request that was answered, as the deadline is.
    expect(granted.waited).toBeLessThan(25_000);
    expect(granted.remaining()).toBeGreaterThan(20_000);
    expect(granted.remaining()).toBeLessThan(30_000);

    await evermind.release({ key, uuid: granted.config.uuid });
    const next = await second;
    // Not by 1: the cluster has one counter for all keys.
    expect(next.fencingToken).toBeGreaterThan(granted.fencingToken);
    await evermind.release({ key, uuid: next.config.uuid });

    // The reported retries were charged once: a slice costs nothing.
    expect(await used()).toBe(1 + granted.lockAcquisitionAttempts + next.lockAcquisitionAttempts);
    for (const sent of [firstSent, secondSent]) {
      expect(sent).toHaveLength(7);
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
    const sent: Sent[] = [];
    const call = recording(sent, shared().apiKey).acquire({ key, retryAttempts: 62, retryDelay: 1_000 });
    await expect(call).rejects.toMatchObject({
      name: 'LockNotAcquiredError',
      body: { lockAcquisitionAttempts: 63, holder: { waiting: 0 } },
    });
    const took = performance.now() - start;
    expect(took).toBeGreaterThan(61_500);
    expect(took).toBeLessThan(65_000);
    expect(sent).toHaveLength(7);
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
    const call = recording(sent, apiKey, [first, off, second]).acquire({ key, retryAttempts: 180 });
    await until('it is waiting', async () => (await evermind.getLock({ key }))?.waiting === 1);
    await until(
      'the silent node has received two requests',
      async () => {
        expect((await evermind.getLock({ key }))?.waiting).toBe(1);
        return performance.now() - start > 52_000;
      },
      60_000,
    );
    const waited = performance.now() - start;
    await evermind.release({ key, uuid: holder.config.uuid });
    const granted = await call;
    expect(sent.map(({ status }) => status)).toContain(undefined);
    expect(Math.abs(granted.lockAcquisitionAttempts - 1 - waited / 500)).toBeLessThan(8);
    expect(await used()).toBe(1 + granted.lockAcquisitionAttempts);
    await evermind.release({ key, uuid: granted.config.uuid });
  });
});
