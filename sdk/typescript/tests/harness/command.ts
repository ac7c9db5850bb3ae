import { type ChildProcess, spawn } from 'node:child_process';
import { constants } from 'node:os';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';

import { binary } from './binary.ts';
import { shared } from './shared.ts';

const BIN = fileURLToPath(new URL('../../packages/evermind/dist/bin.js', import.meta.url));

/** The exit code and the output of a command. */
export interface Said {
  /** As in a shell: 128 + the signal that killed it. */
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** A running command. */
export interface Running {
  readonly child: ChildProcess;
  readonly ended: Promise<Said>;
}

/** Starts the npm command. Its environment has the shared cluster, unless `env` replaces it. */
export function start(
  words: string[],
  env: NodeJS.ProcessEnv = {},
  stdin: 'empty' | 'open' = 'empty',
): Running {
  return launch(process.execPath, [BIN, ...words], env, stdin);
}

/** Runs the npm command. */
export function evermind(words: string[], env: NodeJS.ProcessEnv = {}): Promise<Said> {
  return start(words, env).ended;
}

/** Runs the server's own command, for comparison. */
export function rust(words: string[], env: NodeJS.ProcessEnv = {}): Promise<Said> {
  return launch(binary(), words, env, 'empty').ended;
}

/** For a test that closed the command's stdout. */
function closed(): string {
  return '';
}

function launch(program: string, words: string[], env: NodeJS.ProcessEnv, stdin: 'empty' | 'open'): Running {
  const { apiKey, endpoints } = shared();
  const cluster = { EVERMIND_API_KEY: apiKey, EVERMIND_BASE_URL: endpoints.join(',') };
  const child = spawn(program, words, {
    env: { PATH: process.env['PATH'], ...cluster, ...env },
  });
  if (stdin === 'empty') child.stdin.end();
  const code = new Promise<number | null>((resolve) => {
    child.once('exit', (code, signal) => {
      resolve(signal === null ? code : 128 + constants.signals[signal]);
    });
  });
  const ended = Promise.all([code, text(child.stdout).catch(closed), text(child.stderr)]).then(
    ([code, stdout, stderr]) => ({
      code,
      stdout,
      stderr,
    }),
  );
  return { child, ended };
}
