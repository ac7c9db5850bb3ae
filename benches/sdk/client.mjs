// The Node client of one system: `client.mjs SDK_DIRECTORY SYSTEM [ADDRESS...]`. Each system has its own
// process. program.mjs describes the input and the output.
import { createRequire } from 'node:module';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

const LEASE_MS = 10_000;
const [sdk, system, ...addresses] = process.argv.slice(2);

/** Resolves to a function that runs a routine under the lock of a key. */
async function connect() {
  if (system === 'redis') {
    const { default: Redis } = await import('ioredis');
    const { default: Redlock } = await import('redlock');
    const servers = addresses.map((address) => new Redis(`redis://${address}`));
    // By default, a contended acquire fails after about 2 s.
    const redlock = new Redlock(servers, { retryCount: -1 });
    return (key, routine) => redlock.using([key], LEASE_MS, routine);
  }
  // Through the package's name, so that its export conditions apply.
  const { Evermind } = createRequire(`${sdk}/package.json`)('@evermind-sh/sdk');
  const evermind = new Evermind(system === 'evermind-sync' ? { asyncRelease: false } : {});
  return (key, routine) => evermind.withLock({ key, lease: LEASE_MS }, routine);
}

const withLock = await connect();
const { timeOrigin } = performance;
const nowMicros = () => Math.round((timeOrigin + performance.now()) * 1000);

async function cycle(key, workMs) {
  const times = [nowMicros()];
  await withLock(key, async () => {
    times.push(nowMicros());
    if (workMs > 0) await sleep(workMs);
    times.push(nowMicros());
  });
  times.push(nowMicros());
  return times;
}

for await (const line of createInterface(process.stdin)) {
  const [callers, ms, workMs, key, keys] = line.split(' ');
  const [deadline, before] = [performance.now() + Number(ms), process.cpuUsage()];
  const cycles = [];
  const repeat = async (_, caller) => {
    for (let nth = 0; nth === 0 || performance.now() < deadline; nth++) {
      cycles.push(await cycle(`${key}/${caller}/${keys === 'fresh' ? nth : 0}`, Number(workMs)));
    }
  };
  await Promise.all(Array.from({ length: Number(callers) }, repeat));
  const cpu = process.cpuUsage(before);
  console.log(JSON.stringify([cpu.user + cpu.system, cycles]));
}
process.exit();
