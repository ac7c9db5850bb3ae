import { readdirSync, readFileSync } from 'node:fs';

/** A process, as listed in Linux's /proc. */
export interface Process {
  readonly pid: number;
  readonly name: string;
  readonly parent: number;
  readonly session: number;
  /** The process state from /proc, for example `T` (stopped). */
  readonly state: string;
  /**
   * Start time in ticks since boot. Together with `pid` it identifies a process, also after the pid is
   * reused.
   */
  readonly startTime: number;
}

/** True on Linux, where processes can be inspected through /proc. */
export const hasProc = process.platform === 'linux';

/** Finds a running process. A zombie does not count. */
export function find(pid: number | string): Process | undefined {
  let stat: string;
  try {
    stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  } catch {
    return undefined;
  }
  // The name is in parentheses and can have any character. Then: state, parent, group, session, …
  const [open, close] = [stat.indexOf('('), stat.lastIndexOf(')')];
  const fields = stat.slice(close + 2).split(' ');
  const [state = 'X', parent, , session] = fields;
  if (state === 'Z' || state === 'X') return undefined;
  return {
    pid: Number(pid),
    name: stat.slice(open + 1, close),
    parent: Number(parent),
    session: Number(session),
    state,
    startTime: Number(fields[19]),
  };
}

/** The environment variable that lists the unique ids (marks) of all enclosing `lock run` commands. */
export const MARKS = 'EVERMIND_LOCK_RUNS';

/**
 * Returns a command's running processes: its descendants, and every process whose environment
 * contains the unique id `mark`. Misses an orphan that has cleared its environment.
 */
export function processesOf(command: Process | undefined, mark: string): Process[] {
  const all: Process[] = [];
  for (const pid of readdirSync('/proc')) {
    const found = /^\d+$/.test(pid) ? find(pid) : undefined;
    if (found && found.startTime >= (command?.startTime ?? 0)) all.push(found);
  }
  const members = new Set<number>();
  for (const { pid, startTime } of all) {
    if ((pid === command?.pid && startTime === command.startTime) || isMarked(pid, mark)) members.add(pid);
  }
  for (let count = -1; count !== members.size;) {
    count = members.size;
    for (const { pid, parent } of all) if (members.has(parent)) members.add(pid);
  }
  return all.filter(({ pid }) => members.has(pid));
}

function isMarked(pid: number, mark: string): boolean {
  try {
    return readFileSync(`/proc/${pid}/environ`, 'latin1').includes(mark);
  } catch {
    // The process belongs to another user, or has exited.
    return false;
  }
}

/** Sends a signal to each process. Returns the processes of other users, which cannot be signalled. */
export function signalAll(processes: readonly Process[], signal: NodeJS.Signals): Process[] {
  return processes.filter(({ pid }) => {
    try {
      process.kill(pid, signal);
    } catch (error) {
      return (error as NodeJS.ErrnoException).code === 'EPERM';
    }
    return false;
  });
}

/** Formats processes for a message: `sleep (4711), sh (4712)`. */
export function list(processes: readonly Process[]): string {
  const shown = processes.slice(0, 5).map(({ name, pid }) => `${name} (${pid})`);
  if (processes.length > shown.length) shown.push(`${processes.length - shown.length} more`);
  return shown.join(', ');
}
