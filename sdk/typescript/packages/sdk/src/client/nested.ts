import { InvalidRequestError } from '../errors.js';
import type { AcquireBody } from './acquire.js';
import type { Core, Holding } from './core.js';
import { builtin } from './environment.js';

/** The lock of a running routine, and the client that holds it. */
interface Frame {
  readonly core: Core;
  readonly holding: Holding;
}

/** The subset of Node's `AsyncLocalStorage` that is used. */
interface Storage {
  getStore(): readonly Frame[] | undefined;
  run<A, T>(store: readonly Frame[], routine: (argument: A) => T, argument: A): T;
}

/** The async context that tracks the enclosing locks. Created for the first routine, if the runtime has one. */
let storage: Storage | undefined;

function isHeld({ core, holding }: Frame): boolean {
  return core.holdings.has(holding.lock);
}

/** Throws `reentrant` if the request cannot be granted before an enclosing routine has returned. */
export function refuseReentry(core: Core, asked: AcquireBody): void {
  const frames = storage?.getStore();
  if (!frames) return;
  let permits = asked.permits ?? 1;
  for (const frame of frames) {
    const { lock, config } = frame.holding;
    const key = lock.keys.find((key) => key === asked.key || asked.keys?.includes(key));
    if (key === undefined || frame.core !== core || !isHeld(frame)) continue;
    if (config.mode === 'shared' && asked.mode === 'shared') continue;
    if (config.limit && asked.limit) {
      permits += config.permits ?? 1;
      if (permits <= config.limit) continue;
    }
    throw new InvalidRequestError(
      `the calling routine already holds the lock ${JSON.stringify(key)}: pass that lock on instead`,
      { code: 'reentrant' },
    );
  }
}

/** Runs `routine` with the lock in its async context, so that re-entrant acquires are detected. */
export function under<T>(core: Core, holding: Holding, routine: (lock: Holding['lock']) => T): T {
  if (!storage) {
    const hooks = builtin('node:async_hooks') as { AsyncLocalStorage?: new () => Storage } | undefined;
    storage = hooks?.AsyncLocalStorage && new hooks.AsyncLocalStorage();
  }
  if (!storage) return routine(holding.lock);
  // Tasks that start each other would otherwise accumulate the frames of all their ancestors.
  const frames = storage.getStore()?.filter(isHeld) ?? [];
  frames.push({ core, holding });
  return storage.run(frames, routine, holding.lock);
}
