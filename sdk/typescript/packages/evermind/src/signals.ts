import { constants } from 'node:os';

/** The signals that are forwarded to the command: all catchable signals that terminate a process. */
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
 * Kills this process with the signal. After a Ctrl-C, a shell aborts a script or loop only if its
 * command was killed by SIGINT.
 */
export function killBy(signal: NodeJS.Signals): void {
  process.exitCode = exitCode(signal);
  if (CORE_SIGNALS.includes(signal)) return;
  restore(signal);
  process.kill(process.pid, signal);
}

/** Restores the default action of a signal, also of one that Node ignores. */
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
