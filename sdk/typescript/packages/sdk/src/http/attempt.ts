import { moment, monotonic } from '../clock.js';
import {
  type HttpRequest,
  type HttpResponse,
  type Outcome,
  type Send,
  read,
  unanswered,
  unreachable,
} from './exchange.js';
import type { Scope } from './scope.js';

/** One request of a call, sent once. Wakes the call's scope when it has an outcome. */
export class Attempt {
  /** The moment before the request was sent. */
  readonly sent = moment();
  /** Undefined while the request is in progress, and after {@link stop}. */
  outcome: Outcome | undefined;
  readonly #scope: Scope;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #cancel: (() => void) | undefined;

  constructor(send: Send, request: HttpRequest, scope: Scope) {
    this.#scope = scope;
    scope.attempts.add(this);
    const done = (response: HttpResponse | undefined, cause?: unknown) => {
      if (!scope.attempts.has(this)) return;
      this.#cancel = undefined;
      const reply = response && read(request, response, this.sent);
      this.#settle(
        reply
          ? { reply, error: reply.error, broken: false }
          : { error: unreachable(request.base, cause), broken: true },
      );
    };
    this.#cancel = send(request, done);
  }

  /** Gives up `limit` ms after the request was sent, if it is still in progress. */
  expireAfter(limit: number): void {
    if (!this.#scope.attempts.has(this)) return;
    this.#timer ??= setTimeout(
      () => {
        this.#settle({ error: unanswered(), broken: false });
      },
      Math.max(0, this.sent.monotonic + limit - monotonic()),
    );
  }

  /** Cancels the request, if it is still in progress. */
  stop(): void {
    if (!this.#scope.attempts.delete(this)) return;
    clearTimeout(this.#timer);
    this.#cancel?.();
  }

  #settle(outcome: Outcome): void {
    this.stop();
    this.outcome = outcome;
    this.#scope.wake();
  }
}
