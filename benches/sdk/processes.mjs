import { execFileSync, spawn } from 'node:child_process';
import { resolve } from 'node:path';
import { createInterface } from 'node:readline';

/** Resolves a path relative to the benchmark's directory. */
export const path = (...parts) => resolve(import.meta.dirname, ...parts);

/** The environment of servers and clients, without the user's own settings for Evermind. */
export const ENVIRONMENT = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('EVERMIND_'))),
  // The user's commands must not find these clusters.
  XDG_CONFIG_HOME: '/dev/null',
  XDG_RUNTIME_DIR: '/dev/null',
};

/** Runs a command to its end. Its output goes to stderr, because stdout is for the results. */
export function run(directory, program, ...args) {
  execFileSync(program, args, { cwd: path(directory), stdio: ['ignore', 2, 2] });
}

/** Starts a server, and resolves to the first line of its output that matches `ready`. */
export function startServer(program, args, env, ready) {
  const child = spawn(program, args, { env: { ...ENVIRONMENT, ...env }, stdio: ['ignore', 'pipe', 'pipe'] });
  return new Promise((resolve, reject) => {
    let last = '';
    for (const stream of [child.stdout, child.stderr]) {
      createInterface(stream).on('line', (line) => ready.test((last = line)) && resolve(line));
    }
    child.on('error', reject);
    child.on('close', () => reject(new Error(`${program} exited: ${last}`)));
    setTimeout(() => reject(new Error(`${program} was not ready after 60 s: ${last}`)), 60_000).unref();
  });
}
