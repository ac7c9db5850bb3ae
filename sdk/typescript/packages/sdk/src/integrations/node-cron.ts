import { warn } from '../client/environment.js';
import { DEFAULT_RENEWED_LEASE_MS } from '../client/renewer.js';
import { LEASE_MAX } from '../clock.js';
import { InvalidRequestError } from '../errors.js';
import type { Evermind } from '../evermind.js';
import { Grant } from '../grant.js';
import { runOnce } from './run-once.js';

const EVENTS = [
  'execution:started',
  'execution:finished',
  'execution:failed',
  'task:stopped',
  'task:destroyed',
  'task:failed',
] as const;
type TaskEvent = (typeof EVENTS)[number];

interface TaskContext {
  readonly date: Date;
  readonly error?: Error;
  readonly execution?: { readonly error?: Error; readonly result?: unknown };
}

interface Task {
  readonly name?: string;
  /** The only sign that a stop has cancelled an execution during its `maxRandomDelay`. */
  isExecuting(): boolean;
  on(event: TaskEvent, listener: (context: TaskContext) => void): void;
  off(event: TaskEvent, listener: (context: TaskContext) => void): void;
}

/** The part of the package `node-cron` that {@link runCoordinator} uses. */
export interface NodeCronApi {
  getTasks(): ReadonlyMap<string, Task>;
}

/** Options of {@link runCoordinator}. */
export interface RunCoordinatorOptions {
  /** False to start a tick although a process still runs an earlier tick of the task. Default: true. */
  readonly noOverlap?: boolean | undefined;
}

/** The `RunCoordinator` of node-cron. */
export interface RunCoordinator {
  shouldRun(key: string, ttlMs: number): Promise<boolean>;
  onComplete(key: string): Promise<void>;
}

/**
 * Creates a coordinator for node-cron 4.7 or later, so that each tick of a `distributed` task runs in only
 * one process: `cron.setRunCoordinator(runCoordinator(evermind, cron))`.
 *
 * A run holds two locks. `NAME:TIME` stays closed for the task's `distributedLease` (30 s by default),
 * which must be at least twice the largest difference between the clocks. `NAME` keeps two runs from
 * overlapping, and has their outcomes: a tick that finds it held is skipped with a warning. If the cluster is
 * unavailable or a lock is frozen, node-cron logs the error and skips the tick.
 */
export function runCoordinator(
  evermind: Evermind,
  cron: NodeCronApi,
  { noOverlap = true }: RunCoordinatorOptions = {},
): RunCoordinator {
  const releases = new Map<string, Promise<unknown>>();
  return {
    shouldRun: (key, minHold) =>
      new Promise((resolve, reject) => {
        const [, name = key, time = ''] = /^(.*):(\d{4}-[\d-]+T[\d:.]+Z)$/s.exec(key) ?? [];
        const task = [...cron.getTasks().values()].find((each) => each.name === name);
        if (!task) throw new TypeError(`node-cron has no task with the name ${JSON.stringify(name)}`);
        const execution = new Execution(task, Date.parse(time));
        const run = () => {
          releases.set(key, released);
          resolve(!execution.hasEnded);
          return execution.result;
        };
        // A task that blocks the event loop cannot renew its leases.
        const lease = Math.min(Math.max(minHold, DEFAULT_RENEWED_LEASE_MS), LEASE_MAX);
        const released: Promise<unknown> = runOnce(evermind, key, { lease, minHold }, async (tick) => {
          await runOnce(evermind, name, noOverlap ? { lease } : { lease, mode: 'shared' }, run);
          if (releases.has(key)) return;
          warn(`the tick ${JSON.stringify(key)} is skipped, because the lock of its task is still held`);
          // The end of the scope would record a skipped tick as a success.
          if (tick instanceof Grant) void tick.release().catch(() => undefined);
        })
          .catch((error: unknown) => {
            // Once the run has begun, a rejection has no effect, and node-cron reports only the task's error.
            if (releases.has(key) && !execution.hasEnded && InvalidRequestError.is(error)) {
              warn(`the task ${JSON.stringify(name)} has failed: ${error.message}`);
            }
            throw error;
          })
          .catch(reject)
          .finally(() => {
            resolve(false);
            releases.delete(key);
            execution.stopListening();
          });
      }),
    async onComplete(key) {
      await releases.get(key);
    },
  };
}

/** Follows one tick through the task's events: `onComplete` has no outcome, and misses a crash or a stop. */
class Execution {
  hasEnded = false;
  readonly result: Promise<unknown>;
  readonly #task: Task;
  readonly #time: number;
  readonly #listeners = EVENTS.map((event) => [event, this.#onEvent.bind(this, event)] as const);
  #hasStarted = false;
  #resolve!: (result: unknown) => void;
  #reject!: (reason: unknown) => void;

  constructor(task: Task, time: number) {
    this.#task = task;
    this.#time = time;
    this.result = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    // Only the process with the lock awaits it.
    this.result.catch(() => undefined);
    for (const entry of this.#listeners) task.on(...entry);
  }

  stopListening(): void {
    for (const entry of this.#listeners) this.#task.off(...entry);
  }

  #isRunning(): boolean {
    return this.#hasStarted && this.#task.isExecuting();
  }

  #onEvent(event: TaskEvent, { date, error, execution }: TaskContext): void {
    if (event.startsWith('execution:') && date.getTime() !== this.#time) return;
    if (event === 'execution:started') this.#hasStarted = true;
    else if (event === 'execution:finished') this.#resolve(execution?.result);
    // A stopped task finishes the executions that have started.
    else if (event.endsWith(':failed') || !this.#isRunning()) {
      this.hasEnded = true;
      this.#reject(execution?.error ?? error);
    }
  }
}
