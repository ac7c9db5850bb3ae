// Runs the example for tests/interop/counter, whose README has the protocol.
import { createInterface } from 'node:readline';

import { Evermind, EvermindError } from '@evermind-sh/sdk';
import pg from 'pg';

import { RejectedError, update } from './counter.ts';

const evermind = new Evermind();
const pool = new pg.Pool();
const commands = createInterface(process.stdin)[Symbol.asyncIterator]();

while (!(await commands.next()).done) {
  try {
    await update(evermind, pool, 'counter', 1_000, async (value) => {
      console.log(`value ${value}`);
      await commands.next();
      return value + 1n;
    });
    console.log('written');
  } catch (error) {
    if (error instanceof RejectedError) console.log('rejected');
    else if (error instanceof EvermindError) console.log(`failed ${error.code}`);
    else throw error;
  }
}
await Promise.all([evermind.close(), pool.end()]);
