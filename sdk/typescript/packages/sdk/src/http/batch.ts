import { monotonic } from '../clock.js';
import {
  type Done,
  type HttpRequest,
  type HttpResponse,
  QUEUED,
  type Send,
  type Sender,
  parse,
} from './exchange.js';

/** The server's limits for one batch: the number of operations, and the size in bytes. */
const OPERATIONS_MAX = 256;
const BYTES_MAX = 65_536;
/** An upper bound of the bytes that an operation needs besides its body and its operation header. */
const FRAMING = 100;
/** The time in ms for which an endpoint that has refused a batch gets only single requests. */
const SINGLES_FOR = 60_000;

/** The operations that a batch can contain, by the path of their single request. */
const OPERATIONS: Record<string, string | undefined> = {
  '/lock/acquire': 'acquire',
  '/lock/extend': 'extend',
  '/lock/release': 'release',
  '/v1/sessions/keepalive': 'keepAlive',
};

/** A request that may become part of a batch. */
interface Entry {
  readonly request: HttpRequest;
  readonly done: Done;
  isCancelled?: true;
  /** Set once the request is sent. */
  cancel?: () => void;
}

/** The result of one operation in the response to a batch. */
interface Result {
  readonly status?: unknown;
  readonly body?: Record<string, unknown>;
  /** In seconds. */
  readonly retryAfter?: number;
}

/**
 * Sends the requests of one turn of the event loop together, with `POST /v1/batch`. Each request
 * still gets a response of its own, so retries, hedging and failover work for each operation.
 *
 * - No request waits for a timer or for another response, so a stalled batch delays no later call.
 * - A batch has one kind of operation, because it is answered with its slowest operation.
 * - A lone request is sent unchanged.
 */
export class Batcher {
  readonly #sender: Sender;
  readonly #headers: Record<string, string>;
  /** The requests of this turn, by URL. */
  readonly #lanes = new Map<string, Entry[]>();
  /** The monotonic time in ms at which each endpoint last refused a batch. */
  readonly #refused = new Map<string, number>();

  /** `headers` are the headers of a batch. */
  constructor(sender: Sender, headers: Record<string, string>) {
    this.#sender = sender;
    this.#headers = headers;
  }

  readonly send: Send = (request, done) => {
    const { base, path } = request;
    const entry: Entry = { request, done };
    const refused = this.#refused.get(base) ?? -Infinity;
    if (request.alone || !OPERATIONS[path] || monotonic() - refused < SINGLES_FOR) {
      this.#sendSingle(entry);
    } else {
      if (this.#lanes.size === 0) this.#sender.defer(this.#flush);
      const url = base + path;
      if (!this.#lanes.get(url)?.push(entry)) this.#lanes.set(url, [entry]);
    }
    return () => {
      entry.isCancelled = true;
      entry.cancel?.();
    };
  };

  readonly #flush = (): void => {
    for (const [url, lane] of this.#lanes) {
      this.#lanes.delete(url);
      let entries: Entry[] = [];
      let bytes = 0;
      for (const entry of lane) {
        if (entry.isCancelled) continue;
        const size = sizeOf(entry.request);
        if (entries.length === OPERATIONS_MAX || bytes + size > BYTES_MAX) {
          this.#sendBatch(entries);
          entries = [];
          bytes = 0;
        }
        entries.push(entry);
        bytes += size;
      }
      this.#sendBatch(entries);
    }
  };

  #sendSingle(entry: Entry): void {
    const { request, done } = entry;
    // A single acquire may wait at the server, which needs a slot.
    if (request.claimSlot?.() === false) done(responseOf({ status: QUEUED, body: { queued: true } }));
    else entry.cancel = this.#sender.send(request, done);
  }

  #sendBatch(entries: Entry[]): void {
    const [first] = entries;
    if (!first) return;
    if (entries.length === 1) {
      this.#sendSingle(first);
      return;
    }
    const { base } = first.request;
    const body = `[${entries.map(encode).join()}]`;
    let open = entries.length;
    const batch = { base, path: '/v1/batch', method: 'POST', headers: this.#headers, body };
    const cancel = this.#sender.send(batch, (response, cause) => {
      if (open <= 0) return;
      open = 0;
      const status = response?.status ?? 0;
      // An older node has no batches (404), and a proxy may refuse their path or their size.
      const isRefused = [403, 404, 405, 413].includes(status);
      if (isRefused) this.#refused.set(base, monotonic());
      const results = response && status === 200 ? split(response, entries.length) : undefined;
      entries.forEach((entry, at) => {
        const result = results?.[at] ?? response;
        if (entry.isCancelled) {
          if (result?.status === 200) entry.request.onLate?.();
        } else if (isRefused) this.#sendSingle(entry);
        else entry.done(result, cause);
      });
    });
    // A cancelled operation stays in the batch. The last cancellation closes the connection.
    const leave = () => {
      if (--open === 0) cancel();
    };
    for (const entry of entries) entry.cancel = leave;
  }
}

/** Returns an upper bound of the bytes of a request in a batch. */
function sizeOf({ body, headers }: HttpRequest): number {
  // A UTF-16 code unit is at most 3 bytes of UTF-8.
  const bytes = body ? body.length * (/[^ -~]/.test(body) ? 3 : 1) : 0;
  return bytes + FRAMING + (headers['Evermind-Operation']?.length ?? 0);
}

/** Returns the JSON of an operation. The values of its headers need no escaping. */
function encode({ request: { path, body, headers } }: Entry): string {
  const { 'Evermind-Client': client, 'Evermind-Operation': operation } = headers;
  const number = client ? `,"client":"${client}","operation":"${operation}"` : '';
  return `{"op":"${OPERATIONS[path]}","body":${body}${number}}`;
}

/** Splits the response to a batch. Unless it has `count` results, each operation gets an empty body. */
function split(response: HttpResponse, count: number): HttpResponse[] {
  const results = parse(response.text) as unknown as (Result | null)[] | undefined;
  const isValid =
    Array.isArray(results) &&
    results.length === count &&
    results.every((result) => typeof result?.status === 'number');
  return isValid
    ? (results as Result[]).map(responseOf)
    : Array<HttpResponse>(count).fill({ ...response, text: '' });
}

function responseOf({ status, body, retryAfter }: Result): HttpResponse {
  return {
    status: status as number,
    text: '',
    json: body,
    header: (name) => (name === 'retry-after' ? retryAfter?.toString() : undefined),
  };
}
