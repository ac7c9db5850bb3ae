import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { constants } from 'node:os';
import { isatty } from 'node:tty';

/** The optional dependency with the server's binary. `cargo xtask dist` builds these packages. */
export const PLATFORM_PACKAGE = `@evermind-sh/server-${process.platform}-${process.arch}`;

const FORWARDED = ['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM', 'SIGUSR1', 'SIGUSR2'] as const;

/** Returns the path of the server's binary, or undefined if none is installed for this platform. */
export function findBinary(): string | undefined {
  try {
    return createRequire(import.meta.url).resolve(`${PLATFORM_PACKAGE}/evermind`);
  } catch {
    return undefined;
  }
}

/** Runs the binary, forwards signals to it, and exits with its exit code or its signal. */
export async function runBinary(path: string, words: readonly string[]): Promise<void> {
  // A terminal sends Ctrl-C and Ctrl-\ to the binary too, and a second signal means "stop at once".
  const fromTerminal = isatty(0) ? ['SIGINT', 'SIGQUIT'] : [];
  const forward = (signal: NodeJS.Signals) => {
    if (!fromTerminal.includes(signal)) child.kill(signal);
  };
  for (const signal of FORWARDED) process.on(signal, forward);
  const child = spawn(path, words, { stdio: 'inherit' });
  const [code, signal] = (await once(child, 'exit')) as [number, null] | [null, NodeJS.Signals];
  // The exit code is for a signal that Node ignores, such as SIGPIPE.
  process.exitCode = code ?? 128 + constants.signals[signal];
  if (signal === null) return;
  process.off(signal, forward);
  process.kill(process.pid, signal);
}
