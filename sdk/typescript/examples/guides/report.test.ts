import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { Evermind, type HeldLock, LockLostError, LockNotAcquiredError } from '@evermind-sh/sdk';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';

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
const server = spawn('evermind', ['dev', '--port', '0', '--nodes', '1', '--json'], {
  stdio: ['ignore', 'pipe', 'inherit'],
});
let evermind: Evermind;

beforeAll(async () => {
  const [line] = (await once(createInterface(server.stdout), 'line')) as [string];
  const { endpoints, apiKey } = JSON.parse(line) as { endpoints: string[]; apiKey: string };
  evermind = new Evermind({ endpoint: endpoints, apiKey });
  return () => evermind.close();
});
afterAll(() => {
  server.kill();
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
