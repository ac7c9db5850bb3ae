import { setTimeout as sleep } from 'node:timers/promises';

import { type Lock, LockLostError } from '@evermind-sh/sdk';

import { EXIT, Failure } from './exit.js';
import type { End, Group, Leftovers } from './group.js';
import { escape } from './output.js';
import { find, hasProc, list } from './processes.js';
import { restore } from './signals.js';
import { now, type Watch } from './watch.js';

/** The maximum time in ms by which the command's SIGTERM precedes the expiry of the lease. */
const TERM_GRACE_MAX = 5_000;
/** The maximum time in ms by which the command's SIGKILL precedes the expiry of the lease. */
const KILL_GRACE_MAX = 250;
/** The maximum timer delay in ms. Timers pause during system suspend, but leases keep running. */
const TICK = 200;
/** The polling interval and timeout, in ms, for detecting that Ctrl-Z has suspended the command. */
const STOP_TICK = 10;
const STOP_MAX = 1_000;
/** A sudden drop in the remaining lease by more than this many ms indicates a wall-clock jump. */
const STEP = 100;
/** The minimum change of the deadline, in ms, that is sent to the watchdog. */
const DEADLINE_STEP = 20;
/** After a wall-clock jump, the time in ms for the cluster to confirm that the lock is held. */
const DOUBT_MAX = 1_200;

/** Keeps the lock while a command runs, and terminates the command if the lock is lost. */
export class Guard {
  readonly #group: Group;
  readonly #lock: Lock;
  readonly #watcher: Watch;
  readonly #termGrace: number;
  readonly #killGrace: number;
  #timer: NodeJS.Timeout | undefined;
  /** The lease's last known deadline, in ms of the monotonic clock. */
  #until = -Infinity;
  /** The last deadline sent to the watchdog, on the watchdog's clock. */
  #sentUntil = -Infinity;
  /** After a wall-clock jump, the deadline for the cluster to confirm that the lock is held. */
  #doubtUntil: number | undefined;
  /** Set once the lock is lost: the reason, and the monotonic time in ms to send SIGKILL. */
  #lost: { why: string; killAt: number } | undefined;
  #trouble = 'no response in time';
  /** Deadline for the command to stop after a Ctrl-Z. */
  #stopsUntil = -Infinity;
  /** The time until which a still-suspended command is ignored, because SIGCONT just arrived. */
  #resumesUntil = -Infinity;
  /** Messages for stderr. They are written at the end, because a write can block or stop this process. */
  readonly #messages: string[] = [];

  constructor(group: Group, lock: Lock, watch: Watch, lease: number) {
    this.#group = group;
    this.#lock = lock;
    this.#watcher = watch;
    this.#termGrace = termGrace(lease);
    this.#killGrace = killGrace(lease);
    watch.send({ command: group.pid });
    watch.onLost = () => {
      this.#trouble = 'the watchdog process has died';
      this.#lose(0);
    };
    this.#remaining();
  }

  /** Waits for the command to exit. Throws if the lock was lost. */
  async end(): Promise<End> {
    process.on('SIGTSTP', this.#onStop);
    process.on('SIGCONT', this.#onContinue);
    this.#check();
    this.#lock.signal.addEventListener('abort', this.#check);
    const end = await this.#group.ended;
    this.#lock.signal.removeEventListener('abort', this.#check);
    const lost = this.#lost;
    const leftovers = await this.#group.finish(lost !== undefined);
    clearTimeout(this.#timer);
    process.off('SIGTSTP', this.#onStop);
    process.off('SIGCONT', this.#onContinue);
    const gone = await this.#release(lost === undefined);
    this.#report(leftovers);
    for (const line of this.#messages) process.stderr.write(`${escape(line)}\n`);
    const why = lost?.why ?? gone;
    if (why !== undefined) {
      const hint = "the command's last changes may be incomplete, and another client may hold the lock now";
      throw new Failure(`the lock was lost: ${why}`, EXIT.lost, hint);
    }
    return end;
  }

  /** Forwards a signal to the command, unless the whole process group received it. */
  async forward(signal: NodeJS.Signals): Promise<void> {
    if (!(await this.#watcher.reachedGroup(signal))) this.#group.forward(signal);
  }

  /** Handles SIGTSTP (Ctrl-Z): suspends this process once the command is suspended. */
  readonly #onStop = (): void => {
    void (async () => {
      // SIGTSTP has no effect on a process group without a terminal.
      if (!hasProc) {
        this.#group.forward('SIGSTOP');
        this.#stop('SIGSTOP');
        return;
      }
      this.#stopsUntil = performance.now() + STOP_MAX;
      this.#resumesUntil = -Infinity;
      await this.forward('SIGTSTP');
      while (performance.now() < this.#stopsUntil) {
        this.#followStop();
        await sleep(STOP_TICK);
      }
    })();
  };

  /** Handles SIGCONT, from a shell or another process. */
  readonly #onContinue = (): void => {
    this.#trouble = 'the process was stopped, or got no response, for too long';
    this.#resumesUntil = performance.now() + STOP_MAX;
    // The command resumes only if the lock is still held.
    this.#check();
    if (this.#lost) return;
    void sleep(STOP_TICK).then(() => {
      // A shell resumes the whole group.
      if (!hasProc || this.#group.stopped()) this.#group.forward('SIGCONT');
    });
  };

  /** Suspends this process if the command is suspended, so that the shell regains the terminal. */
  #followStop(): void {
    const stopped = this.#group.stopped();
    // Without a shell to resume this process, it would stay stopped.
    if (!stopped || this.#lost || performance.now() < this.#resumesUntil || !hasShell()) return;
    const asked = performance.now() < this.#stopsUntil;
    this.#stopsUntil = -Infinity;
    const signal = asked && !stopped.handles ? 'SIGTSTP' : 'SIGSTOP';
    this.#stop(signal);
  }

  #stop(signal: 'SIGTSTP' | 'SIGSTOP'): void {
    if (signal === 'SIGTSTP') restore(signal);
    process.kill(process.pid, signal);
    // Resumed.
    if (signal === 'SIGTSTP') process.on('SIGTSTP', this.#onStop);
  }

  /** Terminates the command if the lock cannot be kept. */
  readonly #check = (): void => {
    clearTimeout(this.#timer);
    const remaining = this.#remaining();
    if (!this.#lost && this.#isEnding(remaining)) {
      const { signal } = this.#lock;
      if (LockLostError.is(signal.reason)) this.#trouble = reasonOf(signal.reason);
      // If the cluster reports that the grant has ended, only the grace period is left.
      this.#lose(Math.min(remaining - this.#killGrace, signal.aborted ? this.#termGrace : Infinity));
    }
    const time = performance.now();
    // Repeated, because a kill can miss a process that is just being started.
    if (this.#lost && time >= this.#lost.killAt) this.#group.kill();
    // After a Ctrl-Z the command may be stopped before this process has handled its own SIGTSTP. Node handles
    // all signals that have arrived between the first task and the second one.
    if (!this.#lost) {
      setImmediate(() => {
        setImmediate(() => {
          this.#followStop();
        });
      });
    }
    const next = this.#lost ? this.#lost.killAt - time : remaining - this.#termGrace;
    this.#timer = setTimeout(this.#check, next > 0 ? Math.max(1, Math.min(next, TICK)) : TICK);
  };

  /** Marks the lock as lost, sends SIGTERM to the command, and schedules SIGKILL in `grace` ms. */
  #lose(grace: number): void {
    if (this.#lost) return;
    this.#lost = { why: this.#trouble, killAt: performance.now() + grace };
    this.#group.terminate();
    const until = now() + Math.max(0, grace);
    this.#watcher.send({ until, terminate: until });
    this.#messages.push(`warning: cannot extend the lock, terminating the command: ${this.#trouble}`);
  }

  #isEnding(remaining: number): boolean {
    return this.#lock.signal.aborted || remaining <= this.#termGrace;
  }

  /**
   * Returns the remaining lease in ms. For a lost lock, returns the time until its last known
   * deadline, which is the time that the command has to exit.
   *
   * After a wall-clock jump or a system suspend, the last known deadline also applies for up to
   * 1.2 s, while the cluster confirms the lock.
   */
  #remaining(): number {
    const time = performance.now();
    const before = this.#until - time;
    if (this.#lock.signal.aborted) return before;
    const remaining = this.#lock.remaining();
    if (remaining < before - STEP) {
      this.#doubtUntil ??= time + DOUBT_MAX;
      if (time < this.#doubtUntil) return before;
    } else this.#doubtUntil = undefined;
    this.#until = time + remaining;
    const until = now() + remaining;
    if (Math.abs(until - this.#sentUntil) > DEADLINE_STEP) {
      this.#sentUntil = until;
      this.#watcher.send({ until: until - this.#killGrace, terminate: until - this.#termGrace / 2 });
    }
    return remaining;
  }

  /**
   * Releases the lock. If it was already lost, resolves to the reason. If the release fails and
   * `must` is set, adds a warning.
   */
  async #release(must: boolean): Promise<string | undefined> {
    let why = 'no response within 2 s';
    try {
      if (await this.#lock.release()) return undefined;
    } catch (error) {
      why = reasonOf(error);
      if (LockLostError.is(error)) return why;
    }
    if (!must) return undefined;
    this.#messages.push(`warning: the lock ${JSON.stringify(this.#lock.key)} was not released: ${why}`);
    this.#messages.push('hint: it expires with its lease');
    return undefined;
  }

  #report({ ended, escaped, denied }: Leftovers): void {
    if (ended.length > 0 && !this.#lost) {
      this.#messages.push(`warning: terminated processes that the command left running: ${list(ended)}`);
    }
    if (escaped.length > 0) {
      this.#messages.push(
        `warning: daemons started by the command keep running without the lock: ${list(escaped)}`,
      );
    }
    if (denied.length > 0) {
      this.#messages.push(
        `warning: cannot terminate processes; they keep running without the lock: ${list(denied)}`,
      );
      this.#messages.push(
        'hint: only root can terminate a process that `sudo` started: use `sudo evermind lock run` instead',
      );
    }
  }
}

/** Returns the time between SIGTERM and the lease's expiry, in ms. */
export function termGrace(lease: number): number {
  return Math.min(TERM_GRACE_MAX, lease / 4);
}

/** Returns the time between SIGKILL and the lease's expiry, in ms. */
export function killGrace(lease: number): number {
  return Math.min(KILL_GRACE_MAX, lease / 20);
}

/** Returns true if the parent process is in the same session, and so is probably a shell. */
function hasShell(): boolean {
  const [self, parent] = [find(process.pid), find(process.ppid)];
  return self !== undefined && self.session === parent?.session;
}

function reasonOf(error: unknown): string {
  const { message, cause } = error as Error;
  return cause instanceof Error ? cause.message : message;
}
