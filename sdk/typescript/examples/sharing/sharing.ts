// Owners, shared locks, semaphores, multi-key locks, sessions, elections and events.
import type { Evermind, HeldLock } from 'evermind';

type Work = () => Promise<void>;

/** Other clients see who deploys, and what. */
export const deploy = (evermind: Evermind, owner: string, version: string, work: Work) =>
  evermind.withLock('deploy', { owner, metadata: { version } }, work);

/** Many readers at once. A writer takes the same key without `mode`, and waits for them. */
export const read = (evermind: Evermind, work: Work) =>
  evermind.withLock('catalogue', { mode: 'shared' }, work);

/** A store's fencing check: accepts all current readers, and rejects every earlier holder. */
export function fence(): (lock: Pick<HeldLock, 'fencingToken' | 'fenceFrom'>) => boolean {
  let mark = 0;
  return ({ fencingToken, fenceFrom }) => {
    mark = Math.max(mark, fenceFrom);
    return fencingToken >= mark;
  };
}

/** Each export uses two of four database connections. */
export const exportTable = (evermind: Evermind, work: Work) =>
  evermind.withLock('connections', { permits: 2, limit: 4 }, work);

/** Both accounts or neither, so opposite transfers cannot deadlock. */
export const transfer = (evermind: Evermind, from: string, to: string, work: Work) =>
  evermind.withLock([`account/${from}`, `account/${to}`], work);

/** One session keeps any number of shard locks alive. */
export async function serveShards(evermind: Evermind, shards: string[], work: Work): Promise<void> {
  const session = await evermind.session({ ttl: 15_000 });
  try {
    for (const shard of shards) await session.lock(`shard/${shard}`);
    await work();
  } finally {
    await session.close();
  }
}

/** One of all candidates schedules at a time. */
export const schedule = (evermind: Evermind, host: string, work: Work) =>
  evermind.elect('scheduler', { value: host }, work);

/** Resolves as soon as no deployment is running. */
export async function deployed(evermind: Evermind): Promise<void> {
  let isHeld = false;
  for await (const { type } of evermind.events({ key: 'deploy', snapshot: true })) {
    if (type === 'held' || type === 'granted') isHeld = true;
    // `lagged` is followed by a new snapshot.
    else if (['released', 'expired', 'force_released', 'lagged'].includes(type)) isHeld = false;
    if (!isHeld && type !== 'lagged') return;
  }
}
