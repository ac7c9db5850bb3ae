// A queue worker with fencing in PostgreSQL: a worker that was paused for longer than its lease may resume
// while another one works. The token in the WHERE clause prevents it from overwriting newer results.
// Each holder writes once, and its result does not depend on the stored result. For a read-modify-write,
// see ../fencing/counter.ts.
import type { Evermind } from 'evermind';
import type { Pool } from 'pg';

export const SCHEMA = `
  CREATE TABLE jobs (
    id      text PRIMARY KEY,
    payload text NOT NULL,
    result  text,
    -- The fencing token of the last write.
    fence   bigint NOT NULL DEFAULT 0
  )`;

/** The write came too late: another worker has done the job since. */
export class StaleWorkerError extends Error {}

/** Does a job while holding its lock, and stores the result unless a later holder has stored one. */
export async function work(
  evermind: Evermind,
  pool: Pool,
  id: string,
  process: (payload: string, signal: AbortSignal) => Promise<string>,
): Promise<void> {
  await evermind.withLock(`jobs/${id}`, async ({ fencingToken, signal }) => {
    const { rows } = await pool.query<{ payload: string }>('SELECT payload FROM jobs WHERE id = $1', [id]);
    const [job] = rows;
    if (job === undefined) throw new Error(`no job ${id}`);
    const result = await process(job.payload, signal);
    await store(pool, id, result, fencingToken);
  });
}

/** Stores a result with a fencing token. */
export async function store(pool: Pool, id: string, result: string, fencingToken: number): Promise<void> {
  const { rowCount } = await pool.query(
    'UPDATE jobs SET result = $2, fence = $3 WHERE id = $1 AND fence < $3',
    [id, result, fencingToken],
  );
  if (rowCount === 0) throw new StaleWorkerError(`job ${id} has been done under a later lock`);
}
