import { text } from 'node:stream/consumers';

import { Evermind, LockLostError } from '@evermind-sh/sdk';
import pg from 'pg';

const WRITE = "UPDATE reports SET body = $1, fence = $2 WHERE name = 'daily' AND fence <= $2";

const evermind = new Evermind();
const db = new pg.Pool();
const lock = await evermind.lock('reports/daily', { lease: 3_000 });
try {
  console.log(`locked with token ${lock.fencingToken}`);
  const body = (await text(process.stdin)).trim();
  const { rowCount } = await db.query(WRITE, [body, lock.fencingToken]);
  console.log(rowCount === 1 ? 'written' : 'rejected');
} finally {
  // The database has decided, so a lost lock is no longer an error.
  await lock.release().catch((error: unknown) => {
    if (!LockLostError.is(error)) throw error;
  });
  await Promise.all([evermind.close(), db.end()]);
}
