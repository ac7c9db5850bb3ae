import { spawn } from 'node:child_process';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';

import { expect, test } from 'vitest';

import { client, shared } from './harness/shared.ts';

/** A store that rejects a token below the highest it has seen. */
async function fencedStore() {
  let highest = 0;
  const server = createServer((request, response) => {
    void text(request).then((body) => {
      const token = Number(body);
      response.statusCode = token < highest ? 409 : 204;
      highest = Math.max(highest, token);
      // Node closes an idle connection after 6 s, just as the holder resumes and would use it again.
      response.setHeader('Connection', 'close');
      response.end();
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { url, close: () => server.close() };
}

test('a holder that is frozen past its lease gets an aborted signal, and its write is rejected', async () => {
  const key = 'frozen';
  const evermind = client();
  const { apiKey, endpoints } = shared();
  const store = await fencedStore();
  const script = fileURLToPath(new URL('fixtures/frozen-holder.mjs', import.meta.url));
  const child = spawn(process.execPath, [script, endpoints.join(','), apiKey, key, store.url], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const event = async () => JSON.parse(String((await lines.next()).value)) as Record<string, unknown>;
  try {
    const holds = await event();
    expect(holds).toMatchObject({ event: 'holds', status: 204 });

    child.kill('SIGSTOP');
    // The lease expires, and another client acquires the lock.
    const next = await evermind.acquire({ key, lease: 60_000, wait: 60_000 });
    expect(next.fencingToken).toBeGreaterThan(holds['fencingToken'] as number);
    const written = await fetch(store.url, { method: 'PUT', body: String(next.fencingToken) });
    expect(written.status).toBe(204);

    child.kill('SIGCONT');
    expect(await event()).toEqual({ event: 'aborted', lost: true, status: 409 });
    expect(await event()).toEqual({ event: 'rejected', lost: true });
    // It did not release the other client's lock.
    expect(await evermind.getLock({ key })).toMatchObject({ fencingToken: next.fencingToken });
  } finally {
    child.kill('SIGCONT');
    child.kill('SIGKILL');
    store.close();
  }
});
