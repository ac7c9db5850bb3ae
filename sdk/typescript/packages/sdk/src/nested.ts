import type { Lock } from './lock.js';

/** The subset of Node's `AsyncLocalStorage` that is used. */
interface Storage {
  getStore(): readonly Lock[] | undefined;
  run<T>(store: readonly Lock[], routine: () => T): T;
}

interface Process {
  getBuiltinModule?: (name: string) => { AsyncLocalStorage?: new () => Storage } | undefined;
}

let storage: Storage | null | undefined;

/** Returns the async context that tracks the enclosing locks, or null if the runtime has none. */
function context(): Storage | null {
  if (storage === undefined) {
    const { process } = globalThis as unknown as { process?: Process };
    const Store = process?.getBuiltinModule?.('node:async_hooks')?.AsyncLocalStorage;
    storage = Store ? new Store() : null;
  }
  return storage;
}

/** Returns the lock on any of `keys` that the client `owner` holds in an enclosing `withLock`. */
export function around(owner: object, keys: readonly unknown[]): Lock | undefined {
  return context()
    ?.getStore()
    ?.find((lock) => lock.isHeldBy(owner) && lock.keys.some((key) => keys.includes(key)));
}

/** Runs `routine` with `lock` in its async context, so that re-entrant acquires are detected. */
export function under<T>(lock: Lock, routine: () => T): T {
  const store = context();
  return store ? store.run([...(store.getStore() ?? []), lock], routine) : routine();
}
