import { once } from 'node:events';
import { Evermind, type HeldLock, LockLostError, LockNotAcquiredError } from '@evermind-sh/sdk';
import { startServer } from '@evermind-sh/sdk/testing';
import { afterAll, expect, test, vi } from 'vitest';

type Send = (page: number, lock: HeldLock) => unknown;

// The code under test.
async function sendReport(evermind: Evermind, customer: string, send: Send): Promise<void> {
  try {
    await evermind.withLock(`report/${customer}`, { wait: 0, lease: 3000 }, async (lock) => {
      for (const page of [1, 2, 3]) {
        lock.signal.throwIfAborted();
        await send(page, lock);
      }
    });
  } catch (error) {
    if (!(error instanceof LockNotAcquiredError)) throw error;
  }
}

vi.setConfig({ hookTimeout: 60_000, testTimeout: 60_000 });
const server = await startServer();
const evermind = new Evermind(server);
afterAll(async () => {
  await evermind.close();
  await server.stop();
});

test('skips the report while another worker sends it', async () => {
  const sent: number[] = [];
  const rival = await evermind.lock('report/acme');
  await sendReport(evermind, 'acme', (page) => sent.push(page));
  expect(sent).toEqual([]);

  await rival.release();
  await sendReport(evermind, 'acme', (page) => sent.push(page));
  expect(sent).toEqual([1, 2, 3]);
});

test('stops when the lock is lost', async () => {
  const sent: number[] = [];
  const sendAndLoseLock: Send = async (page, { key, uuid, signal }) => {
    sent.push(page);
    await Promise.all([once(signal, 'abort'), evermind.release({ key, uuid })]);
  };
  await expect(sendReport(evermind, 'globex', sendAndLoseLock)).rejects.toThrow(LockLostError);
  expect(sent).toEqual([1]);
});
