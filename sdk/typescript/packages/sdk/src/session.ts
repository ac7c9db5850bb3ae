import { type Moment, deadline, left, monotonic } from './clock.js';
import type { ForceReleasedLock, Reliance, SessionResponse } from './contract.js';
import { EvermindError, LockLostError } from './errors.js';
import { type Reply, hasNumbers, notUnderstood } from './http/exchange.js';
import { DOUBT_MAX, TICK } from './lock.js';
import { later } from './timers.js';
import type { Transport } from './http/transport.js';

/** Delay after a failed keep-alive, in ms. */
const AGAIN = 500;

/**
 * A session, which keeps many locks alive together: `acquire({ key, session: session.id })`. The
 * client sends keep-alives until the session is closed. Created by {@link Evermind.session}.
 */
export class Session implements Reliance {
  /** The session id. Keep it secret: it authorizes use of the session. */
  readonly id: string;
  /** The public name, such as `ses_7`, under which `evermind session list` shows the session. */
  readonly name: string | undefined;
  /**
   * The session's locks that were force-released, as of the last keep-alive: the newest 64, each for
   * at least 10 minutes. A forced release does not abort `signal`.
   */
  forceReleased: readonly ForceReleasedLock[] = [];
  readonly #transport: Transport;
  readonly #end = new AbortController();
  readonly #ttl: number;
  #deadline!: Moment;
  /** The monotonic time at which the wall clock was first seen to be past the deadline. */
  #doubted: number | undefined;
  #keeping = false;
  #stopTicking: () => void = () => undefined;

  /** @internal */
  constructor(transport: Transport, reply: Reply) {
    const { id, name, expiresIn } = reply.body as SessionResponse;
    this.id = id;
    this.name = name;
    this.#ttl = expiresIn;
    this.#transport = transport;
    this.#renew(reply);
    this.#tick();
  }

  /** Aborted with a {@link LockLostError} when the session is closed or may have expired. */
  get signal(): AbortSignal {
    return this.#end.signal;
  }

  /** Returns the time in ms for which the session is guaranteed to last; 0 once it is lost or closed. */
  readonly remaining = (): number => (this.signal.aborted ? 0 : left(this.#deadline));

  /**
   * Closes the session and releases all its locks.
   *
   * @throws an {@link EvermindError} if the request fails. The locks then expire after the `ttl`.
   */
  async close(): Promise<void> {
    this.#lose('it was closed');
    const reply = await this.#transport.call({
      method: 'POST',
      path: '/v1/sessions/close',
      body: { session: this.id },
    });
    if (reply.error && reply.error.code !== 'session_not_found') throw reply.error;
  }

  #renew({ sent, body }: Reply): void {
    const { expiresIn, forceReleased = [] } = body as SessionResponse;
    this.#deadline = deadline(sent, 0, expiresIn);
    this.forceReleased = forceReleased;
    this.#doubted = undefined;
  }

  readonly #tick = (): void => {
    if (this.signal.aborted) return;
    const remaining = this.remaining();
    if (remaining <= 0) this.#doubted ??= monotonic();
    if (this.#deadline.monotonic <= monotonic() || monotonic() - (this.#doubted ?? Infinity) >= DOUBT_MAX) {
      this.#lose('it was not kept alive in time');
      return;
    }
    // Send a keep-alive when two thirds of the ttl remain, which leaves time for retries.
    if (remaining < (this.#ttl * 2) / 3 && !this.#keeping) void this.#keep();
    this.#stopTicking = later(remaining > 0 ? Math.min(remaining, TICK) : TICK, this.#tick);
  };

  /** Sends a keep-alive. Never rejects. */
  async #keep(): Promise<void> {
    this.#keeping = true;
    try {
      const reply = await this.#transport.call({
        method: 'POST',
        path: '/v1/sessions/keepalive',
        body: { session: this.id },
        // A node that hangs must leave time for the others.
        hedge: Math.min(this.#ttl / 10, 1_000),
        signal: this.signal,
      });
      if (reply.error) throw reply.error;
      if (!hasNumbers(reply, 'expiresIn')) throw notUnderstood();
      if ((reply.body as SessionResponse).preferOtherNode) this.#transport.moveOn();
      this.#renew(reply);
      this.#keeping = false;
    } catch (error) {
      if (EvermindError.is(error) && error.code === 'session_not_found') this.#lose(error.message);
      later(AGAIN, () => {
        this.#keeping = false;
      });
    }
  }

  #lose(why: string): void {
    this.#stopTicking();
    this.#end.abort(new LockLostError(`the session has ended: ${why}`, { code: 'lock_lost' }));
  }
}
