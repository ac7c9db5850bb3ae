// A read-modify-write in PostgreSQL that stays correct if the holder is paused beyond its lease.
//
//   CREATE TABLE counters (name text PRIMARY KEY, value bigint NOT NULL, fence bigint NOT NULL DEFAULT 0);
//
// The fence is the highest token that the row has seen. Tokens outgrow `integer`.
import { type Evermind, LockLostError } from '@evermind-sh/sdk';
import type { Pool } from 'pg';

// The read raises the fence too. Otherwise an earlier holder could still write between this read and
// this write, and its update would be lost. `<=` lets one holder run several statements.
const READ = 'UPDATE counters SET fence = $1 WHERE name = $2 AND fence <= $1 RETURNING value';
const WRITE = 'UPDATE counters SET fence = $1, value = $3 WHERE name = $2 AND fence <= $1';

/** A later holder has used the row, or the row does not exist. The value was not changed. */
export class RejectedError extends Error {}

/** Replaces the value of an existing counter with `change(value)`. `lease` is in ms. */
export async function update(
  evermind: Evermind,
  pool: Pool,
  name: string,
  lease: number,
  change: (value: bigint) => Promise<bigint>,
): Promise<void> {
  const lock = await evermind.lock(`counters/${name}`, { lease });
  try {
    const [row] = (await pool.query<{ value: string }>(READ, [lock.fencingToken, name])).rows;
    if (row === undefined) throw new RejectedError(`the read of ${name} was rejected`);
    const value = await change(BigInt(row.value));
    const { rowCount } = await pool.query(WRITE, [lock.fencingToken, name, value]);
    if (rowCount === 0) throw new RejectedError(`the write to ${name} was rejected`);
  } finally {
    // The database has decided. An error after an accepted write would make the caller repeat it.
    await lock.release().catch((error: unknown) => {
      if (!(error instanceof LockLostError)) throw error;
    });
  }
}
