import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

import { EXIT, Failure } from './exit.js';
import { find, hasProc, list, type Process, processesOf, signalAll } from './processes.js';
import { FORWARDED } from './signals.js';

/** The hidden command that starts the watchdog. */
export const WATCH = 'lock-run-watch';
/** Time in ms for the command to exit after `lock run` has died. The lease also limits it. */
const ORPHAN_GRACE = 5_000;
/** Interval between checks for remaining processes, in ms. */
const POLL_INTERVAL = 50;
/** Timeouts for the watchdog to start, even on a busy machine, and to respond, in ms. */
const START_MAX = 30_000;
const ANSWER_MAX = 1_000;
/** Maximum number of restarts of a watchdog that died. */
const REPLACED_MAX = 5;
/** Job-control signals that the watchdog catches, so that it is never suspended. */
const STOPPING: readonly NodeJS.Signals[] = ['SIGTSTP', 'SIGTTIN', 'SIGTTOU'];

/** A message from `lock run` to its watchdog. Times are ms of the system's monotonic clock. */
interface Order {
  /** The pid of the command. */
  readonly command?: number;
  /** The time at which the command gets SIGKILL. */
  readonly until?: number;
  /** The time at which the command gets SIGTERM, unless a later message postpones it. */
  readonly terminate?: number;
  /** A ping id. The watchdog first reports the signals it has received, then echoes the id. */
  readonly ping?: number;
}

/** Returns the time in ms on the monotonic clock that all processes share. */
export function now(): number {
  return Number(process.hrtime.bigint() / 1_000n) / 1_000;
}

/**
 * The handle to the watchdog: a process that terminates the command if the `lock run` process (the
 * guard) is killed, stopped or blocked in a write. The pipe to the watchdog closes when the guard
 * dies.
 *
 * The watchdog is in the guard's process group, so it also shows which signals the whole group
 * received (Ctrl-C). Those signals must not be forwarded to the command.
 */
export class Watch {
  readonly #mark: string;
  #child!: ChildProcess;
  #ready!: Promise<void>;
  #order: Order = {};
  #pings = 0;
  #replaced = 0;
  #over = false;
  readonly #answers = new Map<number, (group: boolean) => void>();
  /** Signals that the watchdog has reported, and that `reachedGroup` has not yet consumed. */
  readonly #seen: string[] = [];
  /** Called when the watchdog cannot be restarted any more. */
  onLost: () => void = () => undefined;

  constructor(mark: string) {
    this.#mark = mark;
    this.#start();
  }

  /** Resolves when the watchdog is running. */
  get ready(): Promise<void> {
    return this.#ready;
  }

  #start(): void {
    const child = spawn(process.execPath, [fileURLToPath(import.meta.url), WATCH, this.#mark], {
      // It writes to stderr only after the guard's death.
      stdio: ['pipe', 'pipe', 'inherit'],
      // Without NODE_OPTIONS, for example.
      env: {},
      detached: !hasProc,
    });
    this.#child = child;
    child.stdin.on('error', () => undefined);
    const started = new Promise<void>((resolve, reject) => {
      const fail = (): void => {
        reject(new Failure('the watchdog process did not start', EXIT.other));
      };
      setTimeout(fail, START_MAX).unref();
      child.once('error', fail);
      child.once('exit', fail);
      createInterface(child.stdout).on('line', (line) => {
        if (line === 'ready') resolve();
        else this.#receive(line);
      });
    });
    this.#ready = started;
    // The caller awaits `ready` before it starts the command.
    started.catch(() => undefined);
    child.once('exit', () => {
      if (this.#over || this.#child !== child) return;
      for (const answer of this.#answers.values()) answer(false);
      this.#replaced += 1;
      if (this.#replaced > REPLACED_MAX) this.onLost();
      else this.#start();
      this.#write(this.#order);
    });
  }

  /** Sends the command's pid or new deadlines. */
  send(order: Order): void {
    this.#order = { ...this.#order, ...order };
    this.#write(this.#order);
  }

  #write(order: Order): void {
    this.#child.stdin?.write(`${JSON.stringify(order)}\n`, () => undefined);
  }

  /** Resolves to true if `signal` was sent to the whole process group, not just this process. */
  async reachedGroup(signal: NodeJS.Signals): Promise<boolean> {
    if (!hasProc) return false;
    const ping = ++this.#pings;
    const answered = new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, ANSWER_MAX);
      this.#answers.set(ping, () => {
        clearTimeout(timer);
        resolve();
      });
    });
    this.#write({ ping });
    await answered;
    this.#answers.delete(ping);
    const at = this.#seen.indexOf(signal);
    if (at < 0) return false;
    this.#seen.splice(at, 1);
    return true;
  }

  #receive(line: string): void {
    const [word, ping] = line.split(' ');
    if (word === 'pong') this.#answers.get(Number(ping))?.(true);
    else if (word) {
      this.#seen.push(word);
      // Only the watchdog received the signal, so the guard will never check it.
      setTimeout(() => {
        const at = this.#seen.indexOf(word);
        if (at >= 0) this.#seen.splice(at, 1);
      }, ANSWER_MAX).unref();
    }
  }

  /** Stops the watchdog after the command has exited. */
  async end(): Promise<void> {
    this.#over = true;
    const child = this.#child;
    if (child.exitCode !== null || child.signalCode !== null || child.pid === undefined) return;
    const gone = new Promise((resolve) => child.once('exit', resolve));
    child.kill('SIGKILL');
    await gone;
  }
}

/** The main function of the watchdog process: see {@link Watch}. */
export async function watch(mark: string): Promise<void> {
  const report = (line: string): void => {
    process.stdout.write(`${line}\n`, () => undefined);
  };
  process.stdout.on('error', () => undefined);
  for (const signal of [...FORWARDED, ...STOPPING]) {
    process.on(signal, () => {
      report(signal);
    });
  }
  const guard = process.ppid;
  let order: Order = {};
  let command: Process | undefined;
  let timer: NodeJS.Timeout | undefined;
  let isTerminated = false;

  const members = (): Process[] => (hasProc ? processesOf(command, mark) : []);
  const send = (signal: NodeJS.Signals): void => {
    if (hasProc) signalAll(members(), signal);
    else if (order.command !== undefined) {
      try {
        process.kill(-order.command, signal);
      } catch {
        // The process has exited.
      }
    }
  };
  const terminate = (): void => {
    send('SIGTERM');
    send('SIGCONT');
    isTerminated = true;
  };
  /**
   * Returns true if `lock run` and all of the command's processes are suspended. Suspended
   * processes do no work, so they are terminated only when they resume.
   */
  const isStopped = (): boolean =>
    hasProc && find(guard)?.state === 'T' && members().every(({ state }) => state === 'T');
  const enforce = (): void => {
    clearTimeout(timer);
    const { until, terminate: terminateAt = Infinity, command: pid } = order;
    // With /proc the command is found by its mark, before its pid is known.
    if (until === undefined || (!hasProc && pid === undefined)) return;
    const time = now();
    let next = Math.min(until, isTerminated ? Infinity : terminateAt) - time;
    if (time >= until || (time >= terminateAt && !isTerminated)) {
      next = POLL_INTERVAL;
      if (!isStopped()) {
        if (time >= until) send('SIGKILL');
        else terminate();
      }
    }
    timer = setTimeout(enforce, Math.max(1, next));
  };

  const lines = createInterface(process.stdin);
  lines.on('line', (line) => {
    const { ping, ...more } = JSON.parse(line) as Order;
    if (ping !== undefined) {
      // A signal that arrived before the ping is reported before the reply.
      setImmediate(() => {
        setImmediate(report, `pong ${ping}`);
      });
      return;
    }
    if (more.until !== order.until) isTerminated = false;
    // Only once: later the pid may belong to another process.
    if (more.command !== undefined && order.command === undefined && hasProc) command = find(more.command);
    order = { ...order, ...more };
    enforce();
  });
  await new Promise((resolve) => {
    lines.once('close', resolve);
    report('ready');
  });
  clearTimeout(timer);

  // The guard is gone.
  const until = Math.min(now() + ORPHAN_GRACE, order.until ?? Infinity);
  terminate();
  const killedUntil = until + ORPHAN_GRACE;
  while (now() < killedUntil && (hasProc ? members().length > 0 : now() < until + POLL_INTERVAL)) {
    if (now() >= until) send('SIGKILL');
    await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL));
  }
  const remaining = members();
  if (remaining.length > 0) {
    process.stderr.on('error', () => undefined);
    process.stderr.write(
      `warning: cannot terminate processes; they keep running without the lock: ${list(remaining)}\n`,
    );
  }
  process.exit(0);
}
