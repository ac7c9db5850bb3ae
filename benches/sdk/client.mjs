// The client process of one system. Each has its own, because a library can slow down a whole
// process: in Node 20, the async context of our SDK makes every promise more expensive.
import { createRequire } from 'node:module';

const LEASE_MS = 10_000;
const routine = async () => {};

/** Each returns a function that runs an empty routine under the lock `key`. */
const CLIENTS = {
  evermind(options) {
    // Through the package's name, so that its export conditions apply.
    const require = createRequire(new URL('../../sdk/typescript/packages/sdk/package.json', import.meta.url));
    const { Evermind } = require('@evermind-sh/sdk');
    const evermind = new Evermind(options);
    return (key) => evermind.withLock({ key, lease: LEASE_MS }, routine);
  },

  async redlock({ ports }) {
    const { default: Redis } = await import('ioredis');
    const { default: Redlock } = await import('redlock');
    const redlock = new Redlock(ports.map((port) => new Redis(port, '127.0.0.1')));
    return (key) => redlock.using([key], LEASE_MS, routine);
  },

  async etcd({ hosts }) {
    const { Etcd3 } = await import('etcd3');
    const etcd = new Etcd3({ hosts });
    return (key) =>
      etcd
        .lock(key)
        .ttl(LEASE_MS / 1000)
        .do(routine);
  },
};

const cycle = await CLIENTS[process.argv[2]](JSON.parse(process.argv[3]));

process.on('disconnect', () => process.exit());
process.on('message', async ({ callers, ms }) => {
  const [start, before] = [performance.now(), process.cpuUsage()];
  let cycles = 0;
  const caller = async (_, nth) => {
    for (; performance.now() - start < ms; cycles++) await cycle(`bench/${nth}`);
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const { user, system } = process.cpuUsage(before);
  process.send({
    perSecond: (cycles * 1000) / (performance.now() - start),
    cpuMicros: (user + system) / cycles,
  });
});
process.send('ready');
