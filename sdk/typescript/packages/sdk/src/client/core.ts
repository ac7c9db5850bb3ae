import { monotonic } from '../clock.js';
import type { AcquireResponse, CallOptions, Reliance } from '../contract.js';
import { EvermindError, InvalidRequestError, type LockLostError } from '../errors.js';
import type { Grant, HeldLock } from '../grant.js';
import type { Reply } from '../http/exchange.js';
import { type Call, Transport } from '../http/transport.js';
import { defaultEndpoints, defaultOwner, variable } from './environment.js';
import type { EvermindOptions, Trouble } from './options.js';

/** The time in ms for which closing waits for routines and releases, and its polling interval. */
const DRAIN_MAX = 2_000;
const DRAIN_STEP = 10;
/** The mean delay in ms before a candidate or watcher repeats a call that has failed. */
const REPEAT_AFTER = 1_000;

type Signal = CallOptions['signal'];

/** A session that the client keeps alive. */
export interface ManagedSession {
  readonly signal: AbortSignal;
  /** Called before an acquire. The result computes the remaining time of its grant. */
  track(): (reply: Reply, ours: boolean) => Reliance;
  /** Stops the keep-alives and aborts all signals, without releasing anything. */
  stop(): void;
  close(): Promise<boolean>;
}

/** The client's record of a lock that is neither released nor lost. */
export interface Holding {
  readonly lock: Grant;
  readonly config: AcquireResponse['config'];
  /** The lock's entry in {@link Core.adopted}, if any. */
  readonly adopted: string | undefined;
  hasRoutine: boolean;
}

/** The state that all calls of one client share. */
export class Core {
  readonly transport: Transport;
  readonly prefix: string;
  readonly owner: string | undefined;
  readonly holdings = new Map<HeldLock, Holding>();
  /** The keys and uuids of the locks that the client holds or is acquiring with `adopt`. */
  readonly adopted = new Set<string>();
  /** The open sessions, by id. */
  readonly sessions = new Map<string, ManagedSession>();
  /** The number of running acquires, routines and background releases. Closing waits for them. */
  busy = 0;
  readonly #onTrouble: EvermindOptions['onTrouble'];

  /** @throws TypeError for invalid options. */
  constructor(options: EvermindOptions) {
    const apiKey = options.apiKey ?? variable('EVERMIND_API_KEY');
    if (typeof apiKey !== 'string' || !/^[!-~]+$/.test(apiKey)) {
      throw new TypeError(
        'apiKey is missing, or has characters that are not allowed in an HTTP header: set the option or EVERMIND_API_KEY',
      );
    }
    this.transport = new Transport({
      endpoint: options.endpoint ?? defaultEndpoints(),
      headers: { Authorization: `Bearer ${apiKey}` },
      fetch: options.fetch,
      region: options.region,
      onRetry: (retry) => {
        this.report({ type: 'retry', ...retry });
      },
    });
    this.prefix = options.prefix ?? '';
    this.owner = options.owner === undefined ? defaultOwner() : (options.owner ?? undefined);
    this.#onTrouble = options.onTrouble;
  }

  /** Forgets a lock that was released or lost. A second call has no effect. */
  readonly over = (lock: HeldLock): void => {
    const adopted = this.holdings.get(lock)?.adopted;
    if (adopted !== undefined) this.adopted.delete(adopted);
    this.holdings.delete(lock);
  };

  readonly onLost = (error: LockLostError, { key }: HeldLock): void => {
    this.report({ type: 'lost', error, key });
  };

  /** Calls the `onTrouble` hook outside the client's own code, and ignores its errors. */
  report(trouble: Trouble): void {
    if (!this.#onTrouble || this.transport.isClosing) return;
    Promise.resolve(trouble)
      .then(this.#onTrouble)
      .catch(() => undefined);
  }

  /** Sends a GET request. */
  get(path: string, query: Record<string, string>, signal: Signal, timing?: Partial<Call>): Promise<Reply> {
    const search = new URLSearchParams(query).toString();
    return this.transport.call({
      ...timing,
      method: 'GET',
      path: search ? `${path}?${search}` : path,
      signal,
    });
  }

  /** Repeats `attempt` after temporary errors, without a time limit. */
  async persist<T>(signal: Signal, attempt: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await attempt();
      } catch (error) {
        // The reason of an abort can look like a temporary error, for example after a lost lock.
        this.transport.throwIfEnded(signal);
        if (!isTemporary(error)) throw error;
        const delay = REPEAT_AFTER * (0.5 + Math.random());
        this.report({ type: 'retry', error, delay });
        await this.transport.pause(delay, signal);
      }
    }
  }

  /** Ends all locks and sessions of a closing client, and releases them unless a routine still runs. */
  readonly drain = async (reason: EvermindError): Promise<void> => {
    const [holdings, sessions] = [[...this.holdings.values()], [...this.sessions.values()]];
    for (const session of sessions) session.stop();
    const releases = holdings.map(async ({ lock, hasRoutine }) => {
      lock.lose(reason);
      // A routine may still use the resource. It releases its lock when it returns.
      if (!hasRoutine) await lock.release().catch(() => undefined);
    });
    const end = monotonic() + DRAIN_MAX;
    while (this.busy > 0 && monotonic() < end)
      await new Promise((resolve) => setTimeout(resolve, DRAIN_STEP));
    await Promise.all([...releases, ...(this.busy > 0 ? [] : sessions.map((session) => session.close()))]);
  };
}

/** Returns the response body, or throws its error unless `softFail` applies. */
export function bodyOf({ body, error, softened }: Reply): unknown {
  if (error && !softened) throw error;
  return body;
}

/** Returns true if a candidate or watcher should repeat its call after this error. */
function isTemporary(error: unknown): error is EvermindError {
  if (!EvermindError.is(error) || InvalidRequestError.is(error)) return false;
  const { code, status = 500 } = error as EvermindError;
  return status >= 429 || status === 421 || status === 408 || code === 'lock_held' || code === 'grant_ended';
}
