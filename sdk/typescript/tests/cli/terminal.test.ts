import { execFile } from 'node:child_process';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

import { expect, test } from 'vitest';

import { binary } from '../harness/binary.ts';
import { shared } from '../harness/shared.ts';

const BIN = fileURLToPath(new URL('../../packages/evermind/dist/bin.js', import.meta.url));
/** Runs the table of cases that the server's own command is tested with too. */
const TABLE = join(dirname(binary()), 'examples', 'terminal-table');

const RESET = 'Node makes all ignored signals default before any program runs; nohup alone is recognised';

/** Cases that Node cannot support, with the reason. */
const REASONS = {
  'signals ignored by the launcher stay ignored': RESET,
  'the command inherits which signals are ignored': RESET,
  'the command inherits which signals are blocked': RESET,
};

/**
 * Runs the cases whose names contain `filter`. Returns those that differ from `env` without a reason. Some cases
 * kill the command, and its lock stays until its lease ends: the next one waits for it, and `run` gives the next
 * run other locks.
 */
async function differing(filter: string, run: number): Promise<string[]> {
  const { apiKey, endpoints } = shared();
  const prefix = `${process.execPath} ${BIN} lock run terminal/${run}/{key} --lease 10s --wait 1m --`;
  const reasons = Object.entries(REASONS).map((row) => row.join('='));
  const env = { ...process.env, EVERMIND_API_KEY: apiKey, EVERMIND_BASE_URL: endpoints.join(',') };
  const played = await promisify(execFile)(TABLE, [prefix, filter, ...reasons], { env }).catch(
    (error: unknown) => error as { stdout: string; stderr: string },
  );
  if (!/^(as env|DIFFERS) /m.test(played.stdout)) throw new Error(`${TABLE} failed: ${played.stderr}`);
  // A mark, the name in 58 columns, and the expected result.
  const lines = played.stdout.split('\n').filter((line) => line.startsWith('DIFFERS'));
  return lines.map((line) => line.slice(9, 67).trim());
}

test('lock run behaves at a terminal and under signals as env does', { timeout: 900_000 }, async () => {
  let rows = await differing('', 0);
  // The order of a shell's own output can vary: repeat the differing cases alone.
  for (let run = 1; run <= 3 && rows.length > 0; run++) {
    const again: string[] = [];
    for (const row of rows) again.push(...(await differing(row, run)));
    rows = again;
  }
  expect(rows).toEqual([]);
});
