import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, openSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { constants } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';

import { EXIT, Failure } from './exit.js';
import { find, hasProc, MARKS, type Process, processesOf, signalAll } from './processes.js';

/** Time between SIGTERM and SIGKILL for processes that the command left running, in ms. */
const LEFTOVER_GRACE = 2_000;
/** Maximum time to wait for killed processes to disappear, in ms. */
const KILLED_MAX = 2_000;
/** The child command inherits only file descriptors with a number below this limit. */
const DESCRIPTORS_MAX = 256;
/** The interval in ms for polling until all of the child command's processes have exited. */
const POLL_INTERVAL = 20;

/**
 * The file descriptors that this process inherited, by number. They are passed on to the command
 * (for `9<file` and process substitution), because by default Node passes on only 0 to 2.
 */
const OPEN_AT_START = openAtStart();

function openAtStart(): boolean[] {
  const open = [true, true, true];
  if (!hasProc) return open;
  const links = new Map<number, string>();
  for (const name of readdirSync('/proc/self/fd')) {
    try {
      links.set(Number(name), readlinkSync(`/proc/self/fd/${name}`));
    } catch {
      // The descriptor that reads this directory.
    }
  }
  const all = [...links.values()];
  for (const [descriptor, link] of links) {
    const isAlone = /^(pipe|socket):/.test(link) && all.indexOf(link) === all.lastIndexOf(link);
    const isFile = link.startsWith('/');
    if (descriptor > 2 && descriptor < DESCRIPTORS_MAX && (isAlone || isFile)) open[descriptor] = true;
  }
  return Array.from(open, Boolean);
}

/** The exit code or signal of a command. */
export interface End {
  readonly code: number;
  readonly signal: NodeJS.Signals | null;
}

/** Processes that a command left running. */
export interface Leftovers {
  /** Processes that were terminated. */
  readonly ended: readonly Process[];
  /** Daemons in their own session, which are not terminated. */
  readonly escaped: readonly Process[];
  /** Processes of another user, which cannot be terminated. */
  readonly denied: readonly Process[];
}

/**
 * A command and all processes that it starts.
 *
 * On Linux the command stays in this process's group, so that Ctrl-C, job control, pipelines and
 * /dev/tty work as usual, and its processes are found in /proc. On other systems it gets its own
 * process group and session, because Node cannot create a group without a session.
 */
export class Group {
  readonly #child: ChildProcess;
  readonly #id: number;
  readonly #mark: string;
  readonly #command: Process | undefined;
  /** Resolves when the command exits. */
  readonly ended: Promise<End>;

  private constructor(child: ChildProcess, id: number, mark: string, ended: Promise<End>) {
    this.#child = child;
    this.#id = id;
    this.#mark = mark;
    this.#command = hasProc ? find(id) : undefined;
    this.ended = ended;
  }

  /**
   * Starts a command that ignores the signals in `ignored`. `mark` is a unique id, put in its
   * environment to find its descendants. Throws a {@link Failure} if the command cannot start.
   */
  static async start(
    words: readonly string[],
    env: NodeJS.ProcessEnv,
    mark: string,
    ignored: readonly NodeJS.Signals[] = [],
  ): Promise<Group> {
    const [program, ...args] = words;
    if (program === undefined) throw Failure.usage('no command given', 'add it after --');
    const marks = [env[MARKS], mark].filter(Boolean).join(' ');
    let child: ChildProcess;
    try {
      // Node resets all signals of a child. A shell can ignore some and then execute the command.
      const names = ignored.map((signal) => signal.slice(3)).join(' ');
      const [file, rest] = names
        ? ['/bin/sh', ['-c', `trap '' ${names}; exec "$0" "$@"`, program, ...args]]
        : [program, args];
      const stdio = OPEN_AT_START.map((open, index) => (open ? index : 'ignore'));
      child = spawn(file, rest, { detached: !hasProc, stdio, env: { ...env, [MARKS]: marks } });
    } catch (error) {
      // Node throws unexpected errors, for example for arguments that are too long.
      throw cannotRun(program, error as NodeJS.ErrnoException);
    }
    const ended = new Promise<End>((resolve) => {
      child.once('exit', (code, signal) => {
        resolve({ code: code ?? 128 + (signal === null ? 0 : constants.signals[signal]), signal });
      });
    });
    await new Promise<void>((resolve, reject) => {
      child.once('spawn', resolve);
      child.once('error', (error: NodeJS.ErrnoException) => {
        reject(cannotRun(program, error));
      });
    });
    if (child.pid === undefined) throw new Failure(`cannot run ${program}`, EXIT.notStarted);
    return new Group(child, child.pid, mark, ended);
  }

  get pid(): number {
    return this.#id;
  }

  /** If the command is suspended, reports whether it catches SIGTSTP. Otherwise undefined. */
  stopped(): { handles: boolean } | undefined {
    if (!hasProc || find(this.#id)?.state !== 'T') return undefined;
    let status = '';
    try {
      status = readFileSync(`/proc/${this.#id}/status`, 'utf8');
    } catch {
      // The process has exited.
    }
    const caught = BigInt(`0x${/^SigCgt:\s*([0-9a-f]+)$/m.exec(status)?.[1] ?? '0'}`);
    return { handles: ((caught >> BigInt(constants.signals.SIGTSTP - 1)) & 1n) === 1n };
  }

  /** Forwards a signal to the command, if it still runs. */
  forward(signal: NodeJS.Signals): void {
    try {
      process.kill(hasProc ? this.#id : -this.#id, signal);
    } catch {
      // The process has exited, or belongs to another user.
    }
  }

  /** Sends SIGTERM to every process, also to stopped ones. */
  terminate(): void {
    this.#signal('SIGTERM');
    this.#signal('SIGCONT');
  }

  kill(): void {
    this.#signal('SIGKILL');
  }

  #signal(signal: NodeJS.Signals): void {
    if (hasProc) signalAll(this.#members(), signal);
    else this.forward(signal);
  }

  #members(): Process[] {
    return hasProc ? processesOf(this.#command, this.#mark) : [];
  }

  /**
   * Terminates the processes that the command left running. With `all`, also kills daemons in their
   * own session. Resolves when the processes are gone, or 2 s after SIGKILL.
   */
  async finish(all: boolean): Promise<Leftovers> {
    // The command may have exited before it could be found, but it had this process's session.
    const own = hasProc ? find(process.pid)?.session : undefined;
    const due = (): Process[] => this.#members().filter(({ session }) => all || session === own);
    const ended = due();
    let denied: Process[] = [];
    if (!hasProc) await this.#finishGroup(all);
    else if (ended.length > 0) {
      if (!all) {
        signalAll(ended, 'SIGTERM');
        signalAll(ended, 'SIGCONT');
        await until(() => due().length === 0, LEFTOVER_GRACE);
      }
      await until(() => {
        denied = signalAll(due(), 'SIGKILL');
        return due().every(({ pid }) => denied.some((other) => other.pid === pid));
      }, KILLED_MAX);
    }
    this.#child.unref();
    const escaped = all ? [] : this.#members().filter(({ session }) => session !== own);
    return { ended: ended.filter(({ pid }) => !denied.some((other) => other.pid === pid)), escaped, denied };
  }

  /** Implements `finish` on systems without /proc, by signalling the process group. */
  async #finishGroup(all: boolean): Promise<void> {
    const isGone = (): boolean => {
      try {
        process.kill(-this.#id, 0);
      } catch (error) {
        return (error as NodeJS.ErrnoException).code === 'ESRCH';
      }
      return false;
    };
    if (!all && !isGone()) {
      this.terminate();
      await until(isGone, LEFTOVER_GRACE);
    }
    if (isGone()) return;
    this.kill();
    await until(isGone, KILLED_MAX);
  }
}

/**
 * Closes this process's stdin and stdout, so that the other end of a pipe sees EOF or EPIPE as soon
 * as the child command closes its copies.
 */
export function closeStdio(): void {
  for (const descriptor of [0, 1]) {
    try {
      closeSync(descriptor);
      // Reuses the lowest free number, which is the one just closed.
      openSync('/dev/null', descriptor === 0 ? 'r' : 'w');
    } catch {
      // It stays open.
    }
  }
}

async function until(condition: () => boolean, limit: number): Promise<void> {
  const end = performance.now() + limit;
  while (!condition() && performance.now() < end) await sleep(POLL_INTERVAL);
}

function cannotRun(program: string, error: NodeJS.ErrnoException): Failure {
  const message = `cannot run ${program}: ${error.message}`;
  return error.code === 'ENOENT'
    ? new Failure(message, EXIT.notFound, 'check that it is installed and in PATH', { cause: error })
    : new Failure(message, EXIT.notStarted, 'check that the file is executable by this user', {
        cause: error,
      });
}
