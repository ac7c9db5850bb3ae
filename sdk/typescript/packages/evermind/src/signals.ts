import { constants } from 'node:os';

/** The signals forwarded to the command: SIGWINCH, and catchable signals that end a process. */
const NAMES = [
  'SIGHUP',
  'SIGINT',
  'SIGQUIT',
  'SIGUSR1',
  'SIGUSR2',
  'SIGALRM',
  'SIGTERM',
  'SIGSTKFLT',
  'SIGXCPU',
  'SIGXFSZ',
  'SIGVTALRM',
  'SIGPROF',
  'SIGIO',
  'SIGPWR',
  'SIGSYS',
  'SIGWINCH',
] as const;

/** The forwarded signals that this system supports. */
export const FORWARDED: readonly NodeJS.Signals[] = NAMES.filter((name) => name in constants.signals);

/** Signals whose default action is a core dump, which this process must avoid. */
const CORE_SIGNALS: readonly string[] = [
  'SIGQUIT',
  'SIGILL',
  'SIGTRAP',
  'SIGABRT',
  'SIGBUS',
  'SIGFPE',
  'SIGSEGV',
  'SIGXCPU',
  'SIGXFSZ',
  'SIGSYS',
];

/** The exit code that a shell reports for a process killed by this signal. */
export function exitCode(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}

/**
 * Kills this process with `signal`, because a shell aborts a script on Ctrl-C only if its command
 * died of SIGINT. For a signal that dumps core, only sets the exit code.
 */
export function killBy(signal: NodeJS.Signals): void {
  process.exitCode = exitCode(signal);
  if (CORE_SIGNALS.includes(signal)) return;
  restore(signal);
  process.kill(process.pid, signal);
}

/** Restores the default action of a signal, even if Node ignores that signal by default. */
export function restore(signal: NodeJS.Signals): void {
  process.removeAllListeners(signal);
  if (signal === 'SIGKILL') return;
  const nothing = (): void => undefined;
  process.on(signal, nothing);
  process.off(signal, nothing);
}

/**
 * Returns the signals that were ignored at startup and must stay ignored. Node resets signal
 * handlers before any script runs, so only `nohup` can be detected, through the shell's `_`
 * variable.
 */
export function ignoredAtStart(): NodeJS.Signals[] {
  return /(^|\/)nohup$/.test(process.env['_'] ?? '') ? ['SIGHUP'] : [];
}
