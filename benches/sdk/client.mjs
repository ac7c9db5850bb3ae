// The client process of one system. Each has its own, because a library can slow down a whole
// process: in Node 20, the async context of our SDK makes every promise more expensive.
// languages.mjs describes the arguments, the input and the output.
import { createRequire } from 'node:module';
import { createInterface } from 'node:readline';

const LEASE_MS = 10_000;
const routine = async () => {};

/** Each returns a function that runs an empty routine under the lock `key`. */
const CLIENTS = {
  evermind() {
    // Through the package's name, so that its export conditions apply.
    const require = createRequire(new URL('../../sdk/typescript/packages/sdk/package.json', import.meta.url));
    const { Evermind } = require('@evermind-sh/sdk');
    const evermind = new Evermind();
    return (key) => evermind.withLock({ key, lease: LEASE_MS }, routine);
  },

  async redlock(addresses) {
    const { default: Redis } = await import('ioredis');
    const { default: Redlock } = await import('redlock');
    const redlock = new Redlock(addresses.map((address) => new Redis(address)));
    return (key) => redlock.using([key], LEASE_MS, routine);
  },

  async etcd(hosts) {
    const { Etcd3 } = await import('etcd3');
    const etcd = new Etcd3({ hosts });
    return (key) =>
      etcd
        .lock(key)
        .ttl(LEASE_MS / 1000)
        .do(routine);
  },
};

const [system, ...addresses] = process.argv.slice(2);
const cycle = await CLIENTS[system](addresses);

for await (const line of createInterface(process.stdin)) {
  const [callers, ms] = line.split(' ').map(Number);
  const [start, before] = [performance.now(), process.cpuUsage()];
  let cycles = 0;
  const caller = async (_, nth) => {
    for (; performance.now() - start < ms; cycles++) await cycle(`bench/${nth}`);
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const cpu = process.cpuUsage(before);
  console.log(`${cycles} ${(performance.now() - start) / 1000} ${(cpu.user + cpu.system) / 1e6}`);
}
process.exit();
