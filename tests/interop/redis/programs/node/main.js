// Drives a lock library for Node.js: see ../../README.md.
import { randomUUID } from 'node:crypto';
import { createInterface } from 'node:readline';

import { Redis } from 'ioredis';

const { REDIS_URL, REDIS_SENTINELS } = process.env;

function ioredis() {
  const { password } = new URL(REDIS_URL);
  const sentinels = REDIS_SENTINELS?.split(',').map((address) => {
    const [host, port] = address.split(':');
    return { host, port: Number(port) };
  });
  const timeouts = { socketTimeout: 5000, sentinelCommandTimeout: 5000 };
  const client = sentinels
    ? new Redis({ name: 'evermind', sentinels, sentinelPassword: password, password, ...timeouts })
    : new Redis(REDIS_URL);
  return client.on('error', (error) => console.error(error.message));
}

/** Returns false if Redlock reports a refusal. Its error for an outage has the same class. */
async function redlockResult(call) {
  try {
    await call();
    return true;
  } catch (error) {
    if (error.name === 'LockError') return false;
    if (error.name !== 'ExecutionError') throw error;
    for (const attempt of await Promise.all(error.attempts)) {
      for (const cause of attempt.votesAgainst.values()) if (cause.name !== 'ResourceLockedError') throw cause;
    }
    return false;
  }
}

/** Redlock 5 and its fork. The second key tests their scripts for several keys. */
function redlock5(Redlock, settings) {
  const redlock = new Redlock([ioredis()], { retryCount: 0, ...settings });
  return {
    acquire: (own, key, ms) => redlockResult(async () => (own.lock = await redlock.acquire([key, `${key}:2`], ms))),
    extend: (own, _, ms) => redlockResult(async () => (own.lock = await own.lock.extend(ms))),
    release: (own) => redlockResult(() => own.lock.release()),
  };
}

const LIBRARIES = {
  'redlock-5': async () => redlock5((await import('redlock5')).default),
  'sesamecare-redlock': async () => redlock5((await import('@sesamecare-oss/redlock')).Redlock, { db: 2 }),

  async 'redlock-4'() {
    const { default: Redlock } = await import('redlock4');
    const redlock = new Redlock([ioredis()], { retryCount: 0 });
    redlock.on('clientError', (error) => console.error(error.message));
    return {
      acquire: (own, key, ms) => redlockResult(async () => (own.lock = await redlock.lock(key, ms))),
      extend: (own, _, ms) => redlockResult(() => own.lock.extend(ms)),
      release: (own) => redlockResult(() => own.lock.unlock()),
    };
  },

  async 'redis-semaphore'() {
    const { Mutex } = await import('redis-semaphore');
    const client = ioredis();
    const options = { refreshInterval: 0, acquireAttemptsLimit: 1 };
    return {
      acquire(own, key, lockTimeout) {
        own.mutex = new Mutex(client, key, { ...options, lockTimeout });
        return own.mutex.tryAcquire();
      },
      // This runs the script of the automatic refresh, at once.
      extend(own, key, lockTimeout) {
        const { identifier } = own.mutex;
        return new Mutex(client, key, { ...options, lockTimeout, identifier, acquiredExternally: true }).tryAcquire();
      },
      release: (own) => own.mutex.release().then(() => 'done'),
    };
  },

  async 'redlock-universal'() {
    const { createLock, IoredisAdapter, LockAcquisitionError } = await import('redlock-universal');
    const adapter = new IoredisAdapter(ioredis());
    function refusal(error) {
      if (error instanceof LockAcquisitionError && /already held/.test(error.cause?.message)) return false;
      throw error;
    }
    return {
      acquire(own, key, ttl) {
        const lock = createLock({ adapter, key, ttl, retryAttempts: 0 });
        return lock.acquire().then((handle) => {
          own.extend = (ms) => lock.extend(handle, ms);
          own.release = () => lock.release(handle);
          return true;
        }, refusal);
      },
      // `using` renews with another script than `extend`.
      keep: (own, key, ttl) =>
        new Promise((started, failed) => {
          const job = createLock({ adapter, key, ttl, retryAttempts: 0 }).using(async (signal) => {
            await new Promise((finish) => {
              own.release = () => (finish(), job);
              started(true);
            });
            return !signal.aborted;
          });
          job.catch(failed);
        }),
      extend: (own, _, ms) => own.extend(ms),
      release: (own) => own.release(),
    };
  },

  // node-redis has no lock, so its users write their own.
  async 'node-redis'() {
    const { createClient } = await import('redis');
    const client = await createClient({ url: REDIS_URL }).connect();
    async function ifOwn(change, key, ...args) {
      const script = `if ARGV[1] ~= redis.call('GET', KEYS[1]) then return 0 end return ${change}`;
      return (await client.eval(script, { keys: [key], arguments: args })) === 1;
    }
    return {
      async acquire(own, key, value) {
        own.token = randomUUID();
        return (await client.set(key, own.token, { condition: 'NX', expiration: { type: 'PX', value } })) === 'OK';
      },
      extend: (own, key, ms) => ifOwn("redis.call('PEXPIRE', KEYS[1], ARGV[2])", key, own.token, String(ms)),
      release: (own, key) => ifOwn("redis.call('DEL', KEYS[1])", key, own.token),
    };
  },
};

const library = await LIBRARIES[process.argv[2]]();
const holders = [{}, {}];
for await (const line of createInterface({ input: process.stdin })) {
  const [action, holder, key, leaseMs] = line.split(' ');
  const answer = library[action](holders[holder], key, Number(leaseMs));
  console.log(await answer.catch((error) => `error ${JSON.stringify(String(error))}`));
}
process.exit();
