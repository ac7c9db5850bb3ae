import { onAbort } from '../timers.js';

/**
 * The maximum number of calls in this process that wait for a lock at once. Each keeps two or three
 * requests open, and Bun allows only 256 open requests, including extensions and other calls.
 */
const WAITS_MAX = 'Bun' in globalThis ? 80 : 1_000;

/** A semaphore. Callers beyond its size wait in order of arrival. */
export class Slots {
  #free: number;
  readonly #queue = new Set<() => void>();

  constructor(count: number) {
    this.#free = count;
  }

  /** Waits for a free slot or an abort. Returns a release function, to be called exactly once. */
  async take(signal: AbortSignal): Promise<() => void> {
    if (this.#free === 0 && !signal.aborted) {
      // A freed slot goes directly to the next caller.
      const received = await new Promise<boolean>((resolve) => {
        const take = () => {
          unlisten();
          resolve(true);
        };
        const unlisten = onAbort(signal, () => {
          this.#queue.delete(take);
          resolve(false);
        });
        this.#queue.add(take);
      });
      return received ? this.#release : () => undefined;
    }
    if (signal.aborted) return () => undefined;
    this.#free -= 1;
    return this.#release;
  }

  readonly #release = (): void => {
    const [next] = this.#queue;
    if (next) {
      this.#queue.delete(next);
      next();
    } else this.#free += 1;
  };
}

/** Limits the number of calls that wait for a lock at once, across all clients in this process. */
export const waitSlots = new Slots(WAITS_MAX);
