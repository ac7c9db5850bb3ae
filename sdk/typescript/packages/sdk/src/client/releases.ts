import { monotonic } from '../clock.js';
import { EvermindError, isUnsure } from '../errors.js';
import type { Call } from '../http/call.js';
import { type Reply, unanswered } from '../http/exchange.js';
import type { Transport } from '../http/transport.js';
import { later } from '../timers.js';
import { warn } from './environment.js';

/** The most releases that are repeated. Beyond it, the oldest is given up. */
const BACKLOG_MAX = 100_000;
/** The most releases in one round: four full batches. */
const ROUND_MAX = 1_024;
/** The pause in ms after a round with failures. */
const ROUND_PAUSE = 500;
/** The least time in ms for a release whose lease is ending: enough to reach five nodes. */
const TIMEOUT_MIN = 2_000;

/** A release of a lock, the clean-up of an acquire, or the close of a session. */
export interface Release extends Pick<Call, 'affinity'> {
  readonly path: string;
  readonly body: object;
  /** The monotonic time in ms at which the lease ends, and the release is no longer needed. */
  readonly until: number;
  /** Aborted when the session of the lock ends, which has the same effect. */
  readonly session?: AbortSignal | undefined;
  /** True to give up at the time limit, because the caller may use the uuid again. */
  readonly isForeground?: boolean;
  /** Called once, when the release is confirmed or given up. */
  readonly onEnd?: (error: EvermindError | undefined) => void;
}

export type ReleaseOutcome = Pick<Reply, 'error' | 'softened'>;

/**
 * Sends releases, and repeats the unconfirmed ones in the background. The repeats run in rounds,
 * between which no request is open, so that a process without other work exits.
 */
export class Releases {
  readonly #transport: Transport;
  readonly #endSession: (session: AbortSignal) => void;
  /** The unconfirmed releases, each with the earliest monotonic time of its next call. */
  readonly #backlog = new Map<Release, number>();
  #isRepeating = false;

  /** `endSession` is called with the session of a release that is given up, as its lock has no lease. */
  constructor(transport: Transport, endSession: (session: AbortSignal) => void) {
    this.#endSession = endSession;
    this.#transport = transport;
  }

  /** Resolves to the outcome of the first call, within the client's timeout. Never rejects. */
  send(release: Release): Promise<ReleaseOutcome> {
    this.#transport.releases.add();
    return this.#call(release);
  }

  async #call(release: Release): Promise<ReleaseOutcome> {
    const { path, body, affinity, until } = release;
    const timeout = Math.min(this.#transport.timeout, Math.max(TIMEOUT_MIN, until - monotonic()));
    let outcome: ReleaseOutcome;
    try {
      outcome = await this.#transport.call({ method: 'POST', path, body, affinity, timeout });
    } catch (error) {
      outcome = { error: EvermindError.is(error) ? error : unanswered(), softened: false };
    }
    const { error, softened } = outcome;
    if (isUnconfirmed(error) && this.#isNeeded(release)) {
      this.#postpone(release, error?.status === 429 ? (error.retryAfter ?? 0) : 0);
    } else this.#end(release, softened ? undefined : error);
    return outcome;
  }

  #isNeeded({ isForeground, session, until }: Release): boolean {
    return !isForeground && !session?.aborted && monotonic() < until && !this.#transport.isClosed;
  }

  #postpone(release: Release, ms: number): void {
    const [oldest] = this.#backlog.keys();
    if (oldest && this.#backlog.size >= BACKLOG_MAX) {
      warn(`a release was given up, because ${BACKLOG_MAX} others are unconfirmed`);
      this.#end(oldest, unanswered());
      if (oldest.session) this.#endSession(oldest.session);
    }
    this.#backlog.set(release, monotonic() + ms);
    if (!this.#isRepeating) void this.#repeat();
  }

  async #repeat(): Promise<void> {
    this.#isRepeating = true;
    for (let pause = ROUND_PAUSE; this.#backlog.size > 0;) {
      await new Promise<void>((resolve) => later(pause, resolve));
      const round: Promise<ReleaseOutcome>[] = [];
      for (const [release, notBefore] of this.#backlog) {
        if (!this.#isNeeded(release)) this.#end(release, unanswered());
        else if (round.length < ROUND_MAX && notBefore <= monotonic()) {
          this.#backlog.delete(release);
          round.push(this.#call(release));
        }
      }
      const confirmed = (await Promise.all(round)).filter(({ error }) => !isUnconfirmed(error));
      pause = confirmed.length === ROUND_MAX ? 0 : ROUND_PAUSE;
    }
    this.#isRepeating = false;
  }

  #end(release: Release, error: EvermindError | undefined): void {
    this.#backlog.delete(release);
    release.onEnd?.(error);
    this.#transport.releases.done();
  }
}

/** A 401 confirms nothing, because the API key file may get a new key. */
function isUnconfirmed(error: EvermindError | undefined): boolean {
  return isUnsure(error) || error?.status === 401;
}
