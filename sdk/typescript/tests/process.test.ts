import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

import { expect, test } from 'vitest';

import { Evermind } from '@evermind-sh/sdk';
import { startServer } from '@evermind-sh/sdk/testing';

import { binary } from './harness/binary.ts';
import { TIMEOUT } from './harness/cluster.ts';
import { shared } from './harness/shared.ts';

/** Runs `setup`, loads the SDK, and runs `script` with the client `evermind`. Returns the output. */
async function run(setup: string, script: string): Promise<string> {
  const { apiKey, endpoints } = shared();
  const program = `${setup}
    const evermind = new (require('@evermind-sh/sdk').Evermind)({ timeout: ${TIMEOUT} });
    (async () => { ${script} })();`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--expose-gc', '--eval', program], {
    cwd: import.meta.dirname,
    env: { EVERMIND_API_KEY: apiKey, EVERMIND_BASE_URL: endpoints.join() },
    timeout: 2 * TIMEOUT,
  });
  return stdout.trim();
}

test('calls need no timer that a test can replace', async () => {
  const setup = `for (const host of [globalThis, require('node:timers')]) host.setImmediate = host.setTimeout = () => ({});`;
  const script = `
    const calls = [1, 2, 3].map((nth) => evermind.withLock('process/timers', { wait: Infinity }, () => nth));
    const results = await Promise.all(calls);
    await evermind.close();
    console.log(results.join());`;
  expect(await run(setup, script)).toBe('1,2,3');
});

test('processes with the same clock and the same random generator have different uuids', async () => {
  const setup = `
    Date.now = Math.random = () => 0;
    globalThis.crypto.getRandomValues = require('node:crypto').randomFillSync = (bytes) => bytes;`;
  const script = `await evermind.withLock('process/clone', ({ uuid }) => console.log(uuid));`;
  expect(await run(setup, script)).not.toBe(await run(setup, script));
});

test('a lock that is garbage-collected is a warning, and stays held', async () => {
  const script = `
    const signal = await evermind.lock('process/dropped').then((lock) => lock.signal);
    const timer = setInterval(gc, 20);
    const [warning] = await require('node:events').once(process, 'warning');
    clearInterval(timer);
    console.log(signal.aborted, String(warning));`;
  expect(await run('', script)).toMatch(/^false EvermindWarning: the lock "process\/dropped" was garbage/);
});

test('the fixture starts a server, and `await using` ends sessions and clients', async () => {
  await expect(startServer({ binary: '/missing' })).rejects.toThrow(/hint: install evermind/);
  await using server = await startServer({ binary: binary() });
  await using other = new Evermind({ ...server, timeout: TIMEOUT });
  {
    await using evermind = new Evermind({ ...server, timeout: TIMEOUT });
    await using session = await other.session();
    await session.lock('a');
    expect(await evermind.tryLock('a')).toBeNull();
    await using lock = await evermind.tryLock('b');
    expect(lock).toMatchObject({ key: 'b' });
  }
  expect((await other.listLocks()).locks).toEqual([]);
});

test('the fixture and the client work without the symbols of `using`, as in Jest 29', async () => {
  const setup = `
    const { dispose, asyncDispose, ...properties } = Object.getOwnPropertyDescriptors(Symbol);
    globalThis.Symbol = Object.defineProperties(Symbol.bind(), properties);`;
  const script = `
    const server = await require('@evermind-sh/sdk/testing').startServer({ binary: ${JSON.stringify(binary())} });
    const client = new evermind.constructor({ ...server, timeout: ${TIMEOUT} });
    const session = await client.session();
    const all = [server, client, session, await session.lock('k')];
    console.log(Symbol.asyncDispose, all.some((each) => 'undefined' in each));
    await session.close();
    await server.stop();`;
  expect(await run(setup, script)).toBe('undefined false');
});
