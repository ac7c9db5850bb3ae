import { warn } from '../client/environment.js';
import type { Routine } from '../client/hold.js';
import type { LockTerms } from '../contract.js';
import type { Evermind } from '../evermind.js';
import { runOnce } from './run-once.js';

/** Options of {@link RunOnce}. */
export interface RunOnceOptions extends Pick<LockTerms, 'lease' | 'maxHold' | 'owner' | 'metadata'> {
  /**
   * The time in ms from the start of a run during which no other run starts. Choose at least twice the
   * largest difference between the clocks, and about half the job's period at most.
   */
  readonly minHold: number;
}

/** The functions that the package `reflect-metadata` adds to `Reflect`. */
interface Metadata {
  getOwnMetadataKeys?(target: object): unknown[];
  getOwnMetadata(key: unknown, target: object): unknown;
  defineMetadata(key: unknown, value: unknown, target: object): void;
}

/**
 * Makes a `@Cron` method of `@nestjs/schedule` run in only one process for each tick. The class needs a
 * client in its property `evermind`. The method gets the held lock as its only argument, and is skipped
 * while the lock `key` is held, with a warning from the process that still runs an earlier tick. The lock's
 * history records whether the method has thrown. Put the decorator above one that starts a transaction.
 *
 * The decorated method rejects with the errors of {@link Evermind.withLock}, which NestJS logs. A frozen
 * lock is such an error.
 *
 * @throws TypeError without `minHold`.
 */
export function RunOnce(key: string, options: RunOnceOptions) {
  if (!(options.minHold >= 0)) throw new TypeError('@RunOnce needs minHold, as a number of ms');
  return <T extends Routine<unknown>>(
    _prototype: object,
    name: string | symbol,
    descriptor: TypedPropertyDescriptor<T>,
  ): void => {
    const method = descriptor.value;
    if (!method) throw new TypeError(`@RunOnce needs a method, which ${String(name)} is not`);
    // Instances with different clients may have different locks.
    const running = new WeakSet<Evermind>();
    async function run(this: { evermind?: Evermind }): Promise<unknown> {
      const { evermind } = this;
      if (!evermind) {
        throw new TypeError(
          `@RunOnce on ${String(name)} has no client; hint: inject it with constructor(readonly evermind: Evermind)`,
        );
      }
      // The other processes cannot tell this from a tick that has run elsewhere.
      if (running.has(evermind)) {
        warn(`a tick of ${JSON.stringify(key)} is skipped, because the lock of its task is still held`);
        return undefined;
      }
      return runOnce(evermind, key, options, async (lock) => {
        running.add(evermind);
        try {
          return await method?.call(this, lock);
        } finally {
          running.delete(evermind);
        }
      });
    }
    // NestJS stores the schedule on the function, so a `@Cron` below this decorator would be lost.
    const reflect = Reflect as unknown as Metadata;
    for (const entry of reflect.getOwnMetadataKeys?.(method) ?? []) {
      reflect.defineMetadata(entry, reflect.getOwnMetadata(entry, method), run);
    }
    // Stack traces and other decorators identify a job by the name of its function.
    Object.defineProperty(run, 'name', { value: method.name });
    descriptor.value = run as unknown as T;
  };
}
