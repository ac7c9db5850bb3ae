import type { CallOptions, Reliance } from '../contract.js';
import { EvermindError, InvalidRequestError } from '../errors.js';
import type { Grant, GrantOwner, HeldLock } from '../grant.js';
import type { CallSpec } from '../http/call-spec.js';
import type { Reply } from '../http/sender.js';
import { checkOptions } from '../http/options.js';
import { Transport } from '../http/transport.js';
import { expiryOf } from '../jwt.js';
import { WaitGroup } from '../wait-group.js';
import type { AcquireBody } from './acquire.js';
import { apiKeyOf } from './api-key.js';
import { ClockWatch } from './clock-watch.js';
import { defaultOwner, isWorkerd, warn } from './environment.js';
import { CLIENT_OPTIONS, type EvermindOptions, type TelemetryEvent, type Trouble } from './options.js';
import { Releases } from './releases.js';

/** The longest time in ms for which closing waits for routines. */
const DRAIN_MAX = 2_000;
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
  /** The lock's entry in {@link Core.adopted}, if any. */
  readonly adopted: string | undefined;
  hasRoutine: boolean;
}

/** The state that all calls of one client share. */
export class Core implements GrantOwner {
  readonly transport: Transport;
  readonly prefix: string;
  readonly asyncRelease: boolean;
  readonly owner: string | undefined;
  readonly holdings = new Map<HeldLock, Holding>();
  /** The keys and uuids of the locks that the client holds or is acquiring with `adopt`. */
  readonly adopted = new Set<string>();
  /** The open sessions, by id. */
  readonly sessions = new Map<string, ManagedSession>();
  /** The running acquires and routines. Closing waits for them. */
  readonly tasks = new WaitGroup();
  readonly releases: Releases;
  readonly clockWatch = new ClockWatch();
  readonly onEvent: ((event: TelemetryEvent) => void) | undefined;
  readonly #onTrouble: ((trouble: Trouble) => void) | undefined;

  /** @throws TypeError for invalid options. */
  constructor(options: EvermindOptions) {
    checkOptions(options, CLIENT_OPTIONS);
    this.prefix = options.prefix ?? '';
    this.asyncRelease = options.asyncRelease ?? !isWorkerd();
    if (typeof this.asyncRelease !== 'boolean') throw new TypeError('asyncRelease must be true or false');
    const apiKey = apiKeyOf(options);
    this.transport = new Transport(options, {
      apiKey,
      prefix: this.prefix,
      region: options.region,
      traceparent: options.traceparent,
      onRetry: (retry) => {
        this.report({ type: 'retry', ...retry });
      },
    });
    this.releases = new Releases(this.transport, (signal) => {
      for (const session of this.sessions.values()) if (session.signal === signal) session.stop();
    });
    // The server then uses the subject of the token.
    const hasToken = typeof options.apiKey === 'function' || expiryOf(apiKey.get()) < Infinity;
    this.owner = options.owner === undefined && !hasToken ? defaultOwner() : (options.owner ?? undefined);
    this.onEvent = options.onEvent && isolated(options.onEvent);
    this.#onTrouble = options.onTrouble && isolated(options.onTrouble);
  }

  /** Returns the held locks that a request names. Its keys do not have the client's prefix yet. */
  find({ key, keys, uuid }: AcquireBody): Grant[] {
    return [...this.holdings.values()]
      .map(({ lock }) => lock)
      .filter((lock) => lock.uuid === uuid && lock.keys.some((each) => each === key || keys?.includes(each)));
  }

  /** Forgets a lock that was released or lost. A second call has no effect. */
  forget(lock: HeldLock): void {
    const adopted = this.holdings.get(lock)?.adopted;
    if (adopted !== undefined) this.adopted.delete(adopted);
    this.holdings.delete(lock);
  }

  /** Reports a retry or a loss to the hooks, and logs a loss. */
  report(trouble: Trouble): void {
    if (this.transport.isClosing) return;
    if (trouble.type === 'lost') warn(trouble.error.message);
    this.onEvent?.(trouble);
    this.#onTrouble?.(trouble);
  }

  /** Sends a GET request. */
  get(
    path: string,
    query: Record<string, string>,
    signal: Signal,
    timing?: Partial<CallSpec>,
  ): Promise<Reply> {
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
    for (const { lock, hasRoutine } of holdings) {
      lock.lose(reason);
      // A routine may still use the resource. It releases its lock when it returns.
      if (!hasRoutine) lock.release().catch(() => undefined);
    }
    if (await this.tasks.idle(Math.min(DRAIN_MAX, this.transport.timeout))) {
      for (const session of sessions) void session.close();
    }
  };
}

/** Wraps a hook, so that it runs outside the client's own code and its errors are ignored. */
function isolated<T>(hook: (event: T) => unknown): (event: T) => void {
  return (event) => {
    Promise.resolve(event)
      .then(hook)
      .catch(() => undefined);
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
