import { warn } from './client/environment.js';
import { monotonic } from './clock.js';
import { type EvermindError, errorOf } from './errors.js';
import { redact } from './http/secrets.js';
import { expiryOf } from './jwt.js';
import type { Setting } from './setting.js';
import { later } from './timers.js';

/** The least time in ms between two calls of a provider. */
const CALL_INTERVAL = 1_000;
/** The time in ms after which a call of a provider is given up. */
const CALL_MAX = 30_000;
const LATE = 'it did not return in time';

/** The latest result of a token provider. Only requests start a call, so an idle client makes none. */
export class ProvidedToken implements Setting<string> {
  readonly #provide: () => Promise<string>;
  readonly #waiters = new Set<() => void>();
  #token = '';
  /** The times of the wall clock from which a request starts a call, and from which it waits for it. */
  #refreshAt = 0;
  #usableUntil = 0;
  #calledAt = -Infinity;
  /** A monotonic time, not a flag: workerd drops a call and its timer at the end of their event. */
  #busyUntil = -Infinity;
  #isRunning = false;
  #failure: { readonly cause: unknown } | undefined;

  constructor(provide: () => Promise<string>) {
    this.#provide = provide;
  }

  get(): string {
    return this.#token;
  }

  reload(rejected?: string): void {
    if (rejected === this.#token) this.#refreshAt = this.#usableUntil = 0;
  }

  whenReady(task: () => void): void {
    if (Date.now() >= this.#refreshAt && monotonic() >= this.#busyUntil) void this.#refresh();
    if (Date.now() < this.#usableUntil) task();
    else this.#waiters.add(task);
  }

  error(): EvermindError | undefined {
    if (Date.now() < this.#usableUntil || !(this.#failure ?? this.#isRunning)) return undefined;
    return failed(this.#failure ? this.#failure.cause : new Error(LATE));
  }

  async #refresh(): Promise<void> {
    const delay = Math.max(0, this.#calledAt + CALL_INTERVAL - monotonic());
    this.#busyUntil = monotonic() + delay + CALL_MAX;
    if (delay > 0) await new Promise<void>((resolve) => later(delay, resolve));
    this.#calledAt = monotonic();
    this.#isRunning = true;
    try {
      this.#store(await this.#call());
    } catch (cause) {
      // While the old token works, no call reports the failure.
      if (this.#token && !this.#failure) warn(failed(cause).message);
      this.#failure = { cause };
    }
    this.#isRunning = false;
    this.#busyUntil = -Infinity;
    const waiters = [...this.#waiters];
    this.#waiters.clear();
    for (const task of waiters) task();
  }

  #call(): Promise<string> {
    return new Promise((resolve, reject) => {
      const stopTimer = later(CALL_MAX, () => {
        reject(new Error(LATE));
      });
      void this.#provide().then(resolve, reject).then(stopTimer);
    });
  }

  #store(token: string): void {
    const now = Date.now();
    const expiry = expiryOf(token);
    this.#token = token;
    this.#failure = undefined;
    this.#refreshAt = (now + expiry) / 2;
    // A token that arrives expired suggests a wrong clock, so the cluster decides.
    this.#usableUntil = expiry > now ? expiry : Infinity;
  }
}

/** The error has no status, so watchers and candidates outlast it. */
function failed(cause: unknown): EvermindError {
  const reason = cause instanceof Error ? `: ${redact(cause.message, '')}` : '';
  return errorOf(`the token provider has failed${reason}`, { code: 'unauthorized', cause });
}
