import { Evermind } from '@evermind-sh/sdk';

const evermind = new Evermind();
const session = await evermind.session({ ttl: 15_000 });

try {
  const options = { wait: Infinity };
  const first = await session.lock('shards/1', options);
  const second = await session.lock('shards/2', options);
  for (const lock of [first, second]) {
    lock.signal.throwIfAborted(); // Stops the work if the lock or the session is lost.
    console.log('serving', lock.key, 'with fencing token', lock.fencingToken);
  }
} finally {
  await session.close(); // Releases both locks.
}
