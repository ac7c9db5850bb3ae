import type { OnReadOpts, Socket } from 'node:net';

import type { Done } from '../src/http/exchange.js';
import { ResponseParser } from './response-parser.js';

/**
 * Idle time in ms after which a connection is closed. Shorter than the idle timeouts of nodes and
 * proxies (5 s or more), so that a request is rarely sent on a connection that they are closing.
 */
const IDLE_TIMEOUT = 4_000;
/** The most idle connections of the process. */
const IDLE_MAX = 128;

/** The idle connections, oldest first. Clients share them, as a program may create one for each job. */
const idle: Connection[] = [];
/** Serves all sockets, because each read is consumed before the next. */
const buffer = Buffer.allocUnsafeSlow(64 * 1024);

/** A keep-alive connection that carries one request at a time. While idle, it lets the process exit. */
export class Connection {
  readonly #pool: string;
  readonly #socket: Socket;
  /** In ms of the wall clock, which also runs during system suspend. */
  #idleSince = 0;
  #exchange: { readonly response: ResponseParser; readonly done: Done } | undefined;

  /** Opens a connection. Connections with the same `pool` are interchangeable. */
  constructor(pool: string, connect: (onread: OnReadOpts) => Socket) {
    this.#pool = pool;
    this.#socket = connect({ buffer, callback: this.#read })
      .setNoDelay()
      .setTimeout(IDLE_TIMEOUT)
      .on('timeout', () => {
        if (!this.#exchange) this.#close();
      })
      .on('error', this.#fail)
      .on('end', () => {
        if (this.#exchange?.response.endsAtClose) this.#complete();
        else this.#fail(Object.assign(new Error('the connection was closed'), { code: 'ECONNRESET' }));
      });
  }

  /**
   * Takes the most recently used idle connection of `pool`, if there is one. It is closed instead if a
   * NAT may have dropped it: while the process was frozen, or together with the connection of a late
   * request that was sent at the wall-clock time `lateSince`.
   */
  static reuse(pool: string, lateSince = 0): Connection | undefined {
    const index = idle.findLastIndex((connection) => connection.#pool === pool);
    const connection = index < 0 ? undefined : idle.splice(index, 1)[0];
    if (!connection) return undefined;
    const now = Date.now();
    // `lateSince` is in the future if the clock was set back.
    const isSuspect = connection.#idleSince <= lateSince && lateSince <= now;
    if (!isSuspect && now - connection.#idleSince < IDLE_TIMEOUT) return connection;
    connection.#close();
    return undefined;
  }

  /** Writes a request. Returns a function that cancels it by closing the connection. */
  send(message: string, done: Done): () => void {
    const exchange = { response: new ResponseParser(), done };
    this.#exchange = exchange;
    this.#socket.ref().write(message);
    return () => {
      if (this.#exchange === exchange) this.#close();
    };
  }

  readonly #read = (length: number): boolean => {
    let isComplete = false;
    try {
      if (!this.#exchange) throw new Error('the server sent a response without a request');
      isComplete = this.#exchange.response.push(buffer.toString('latin1', 0, length));
    } catch (error) {
      this.#fail(error);
    }
    if (isComplete) this.#complete();
    return true;
  };

  #complete(): void {
    const exchange = this.#exchange;
    this.#exchange = undefined;
    // A server may respond before it has read the whole request.
    if (exchange?.response.isReusable && this.#socket.writableLength === 0 && idle.length < IDLE_MAX) {
      this.#socket.unref();
      this.#idleSince = Date.now();
      idle.push(this);
    } else this.#close();
    exchange?.done(exchange.response);
  }

  readonly #fail = (cause: unknown): void => {
    const exchange = this.#exchange;
    this.#close();
    exchange?.done(undefined, cause);
  };

  #close(): void {
    this.#exchange = undefined;
    this.#socket.destroy();
    const index = idle.indexOf(this);
    if (index >= 0) idle.splice(index, 1);
  }
}
