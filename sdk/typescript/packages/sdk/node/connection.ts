import type { OnReadOpts, Socket } from 'node:net';

import type { Done, HttpRequest } from '../src/http/exchange.js';
import { ResponseParser } from './response-parser.js';

/**
 * Idle time in ms after which a connection is closed. Shorter than the idle timeouts of nodes and
 * proxies (5 s or more), so that a request is rarely sent on a connection that they are closing.
 */
const IDLE_TIMEOUT = 4_000;
/** The most idle connections of the process. */
const IDLE_MAX = 128;
/**
 * The time in ms that TCP gets to connect without a request: its first retransmission timeout. Short,
 * because Node does not exit while a socket connects, even after `unref`.
 */
const SPARE_CONNECT_MAX = 1_000;

/** The idle connections, oldest first. Clients share them, as a program may create one for each job. */
const idle: Connection[] = [];
/** The connection of each pool that finishes its handshake although its request was cancelled. */
const spares = new Map<string, Connection>();
/** Serves all sockets, because each read is consumed before the next. */
const buffer = Buffer.allocUnsafeSlow(64 * 1024);

interface Exchange {
  readonly message: string;
  readonly response: ResponseParser;
  onHead: HttpRequest['onHead'];
  readonly done: Done;
}

/** A keep-alive connection that carries one request at a time. While idle, it lets the process exit. */
export class Connection {
  readonly #pool: string;
  readonly #socket: Socket;
  /** In ms of the wall clock, which also runs during system suspend. */
  #idleSince = Date.now();
  #isOpen = false;
  #exchange: Exchange | undefined;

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
    this.#socket.once('encrypted' in this.#socket ? 'secureConnect' : 'connect', this.#onOpen);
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

  /** Writes a request once the connection is open. Returns a function that cancels the request. */
  send(message: string, { isProbe, onHead }: HttpRequest, done: Done): () => void {
    const exchange = { message, response: new ResponseParser(), onHead, done };
    this.#exchange = exchange;
    if (isProbe) this.#socket.unref();
    else this.#socket.ref();
    if (this.#isOpen) this.#socket.write(message);
    return () => {
      if (this.#exchange !== exchange) return;
      if (this.#isOpen || isProbe || spares.has(this.#pool)) this.#close();
      else this.#keepAsSpare();
    };
  }

  /** Lets the handshake finish. Otherwise calls that are shorter than a handshake would never succeed. */
  #keepAsSpare(): void {
    this.#exchange = undefined;
    spares.set(this.#pool, this);
    const socket = this.#socket.unref().setTimeout(IDLE_TIMEOUT);
    if (!socket.connecting) return;
    socket.setTimeout(Math.max(1, SPARE_CONNECT_MAX - Math.abs(Date.now() - this.#idleSince)));
    socket.once('connect', () => socket.setTimeout(IDLE_TIMEOUT));
  }

  readonly #onOpen = (): void => {
    this.#isOpen = true;
    if (this.#exchange) this.#socket.write(this.#exchange.message);
    else {
      spares.delete(this.#pool);
      this.#addToPool();
    }
  };

  readonly #read = (length: number): boolean => {
    let isComplete = false;
    try {
      if (!this.#exchange) throw new Error('the server sent a response without a request');
      isComplete = this.#exchange.response.push(buffer.toString('latin1', 0, length));
    } catch (error) {
      this.#fail(error);
    }
    const exchange = this.#exchange;
    if (exchange?.onHead && exchange.response.hasHead) {
      exchange.onHead(exchange.response);
      exchange.onHead = undefined;
    }
    if (isComplete) this.#complete();
    return true;
  };

  #complete(): void {
    const exchange = this.#exchange;
    this.#exchange = undefined;
    // A server may respond before it has read the whole request.
    if (exchange?.response.isReusable && this.#socket.writableLength === 0) this.#addToPool();
    else this.#close();
    exchange?.done(exchange.response);
  }

  #addToPool(): void {
    if (idle.length < IDLE_MAX) {
      this.#socket.unref();
      this.#idleSince = Date.now();
      idle.push(this);
    } else this.#close();
  }

  readonly #fail = (cause: unknown): void => {
    const exchange = this.#exchange;
    this.#close();
    exchange?.done(undefined, cause);
  };

  #close(): void {
    this.#exchange = undefined;
    this.#socket.destroy();
    if (spares.get(this.#pool) === this) spares.delete(this.#pool);
    const index = idle.indexOf(this);
    if (index >= 0) idle.splice(index, 1);
  }
}
