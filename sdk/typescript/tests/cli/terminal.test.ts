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

test('lock run behaves at a terminal and under signals as env does', { timeout: 900_000 }, async () => {
  const { apiKey, endpoints } = shared();
  // Some cases kill the command, and its lock stays until its lease ends: the next command waits for it.
  const prefix = `${process.execPath} ${BIN} lock run terminal/{key} --lease 10s --wait 1m --`;
  const reasons = Object.entries(REASONS).map((row) => row.join('='));
  const env = { ...process.env, EVERMIND_API_KEY: apiKey, EVERMIND_BASE_URL: endpoints.join(',') };
  const played = await promisify(execFile)(TABLE, [prefix, '', ...reasons], { env }).catch(
    (error: unknown) => error as { stdout: string; stderr: string },
  );
  if (!/^(as env|DIFFERS) /m.test(played.stdout)) throw new Error(`${TABLE} failed: ${played.stderr}`);
  expect(played.stdout).not.toMatch(/^DIFFERS /m);
});
