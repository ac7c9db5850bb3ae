// Jest fakes all timers before it loads this file: see `fakeTimers` in package.json.
const { Evermind, LockLostError } = require('@evermind-sh/sdk');
const { startServer } = require('@evermind-sh/sdk/testing');

let server;
let evermind;

beforeAll(async () => {
  server = await startServer();
});
afterAll(() => server.stop());
beforeEach(() => {
  evermind = new Evermind(server);
});
afterEach(() => evermind.close());

test('a lone call needs no timer', async () => {
  expect(setImmediate).toHaveProperty('clock');
  expect(await evermind.withLock('lone', () => 'granted')).toBe('granted');
});

test('batched and contended calls need no timer', async () => {
  const calls = Array.from({ length: 40 }, (_, n) =>
    evermind.withLock(`${n % 8}`, { wait: 50_000 }, () => n),
  );
  expect(await Promise.all(calls)).toEqual([...calls.keys()]);
});

test('closing waits for releases and closes sessions without a timer', async () => {
  for (const lock of [await evermind.lock('leased'), await (await evermind.session()).lock('in a session')]) {
    lock.signal.addEventListener('abort', () => lock.release().catch(() => undefined));
  }
  await evermind.close();
  expect((await new Evermind(server).listLocks()).locks).toEqual([]);
});

test('advancing the clock past the lease loses the lock', async () => {
  const call = evermind.withLock('lost', ({ signal }) => {
    jest.advanceTimersByTime(30_000);
    expect(signal.aborted).toBe(true);
  });
  await expect(call).rejects.toThrow(LockLostError);
});

test('a client survives the return to real timers', async () => {
  await evermind.withLock('before', () => undefined);
  jest.useRealTimers();
  await evermind.withLock('after', { lease: 3_000 }, () => new Promise((done) => setTimeout(done, 4_000)));
});
