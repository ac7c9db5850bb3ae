import net from 'node:net';
import tls from 'node:tls';

import { Parser } from './parser.js';

/**
 * Idle time in ms after which a connection is closed. Shorter than the idle timeouts of nodes and
 * proxies (5 s or more), so that a request is rarely sent on a connection that they are closing.
 */
const IDLE_MAX = 4_000;
/** The maximum number of idle connections to one origin. */
const POOL_MAX = 256;

/** The idle connections of all clients by origin, the most recently used last. */
const pools = new Map<string, Connection[]>();

/** A request that awaits its response. */
interface Exchange {
  readonly parser: Parser;
  readonly done: (response: Parser | undefined, cause?: unknown) => void;
}

/** An HTTP/1.1 connection with one request at a time. While idle, it does not keep the process alive. */
export class Connection {
  readonly #socket: net.Socket;
  readonly #pool: Connection[];
  #exchange: Exchange | undefined;

  /** Returns an idle connection to the origin of `url`, or else opens a connection. */
  static to(url: URL): Connection {
    return pools.get(url.origin)?.pop() ?? new Connection(url);
  }

  /** Opens a connection to the origin of `url`. */
  constructor({ origin, protocol, hostname, port }: URL) {
    this.#pool = pools.get(origin) ?? [];
    pools.set(origin, this.#pool);
    // A URL has an IPv6 address in brackets.
    const host = hostname.replace(/^\[|\]$/g, '');
    const socket =
      protocol === 'https:'
        ? tls.connect({ host, port: Number(port || 443), servername: net.isIP(host) ? '' : host })
        : net.connect({ host, port: Number(port || 80) });
    this.#socket = socket.setNoDelay().setTimeout(IDLE_MAX);
    socket.on('data', (bytes: Buffer) => {
      this.#receive(bytes);
    });
    socket.on('end', () => {
      if (this.#exchange?.parser.endsWithConnection) this.#finish(this.#exchange);
      else this.#close(new Error('the connection was closed'));
    });
    socket.on('error', (cause) => {
      this.#close(cause);
    });
    socket.on('timeout', () => {
      if (!this.#exchange) this.#close();
    });
  }

  /** Sends a whole request, and calls `done` once. Returns a function that cancels the request. */
  send(message: string, done: Exchange['done']): () => void {
    const exchange = (this.#exchange = { parser: new Parser(), done });
    this.#socket.ref().write(message);
    return () => {
      // The connection may already carry another request.
      if (this.#exchange === exchange) this.#close(new Error('the request was cancelled'));
    };
  }

  #receive(bytes: Buffer): void {
    const exchange = this.#exchange;
    try {
      if (!exchange) throw new Error('a response without a request');
      if (!exchange.parser.push(bytes)) return;
    } catch (cause) {
      this.#close(cause);
      return;
    }
    this.#finish(exchange);
  }

  #finish({ parser, done }: Exchange): void {
    this.#exchange = undefined;
    // A server may respond before it has read the whole request.
    if (parser.isReusable && this.#socket.writableLength === 0 && this.#pool.length < POOL_MAX) {
      this.#socket.unref();
      this.#pool.push(this);
    } else this.#close();
    done(parser);
  }

  /** Closes the connection, and fails its request with `cause`. */
  #close(cause?: unknown): void {
    const exchange = this.#exchange;
    this.#exchange = undefined;
    this.#socket.destroy();
    const at = this.#pool.indexOf(this);
    if (at >= 0) this.#pool.splice(at, 1);
    exchange?.done(undefined, cause);
  }
}
