import { monotonic } from '../clock.js';
import { later } from '../timers.js';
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
/** The time in ms for which an endpoint gets only single requests after a batch has failed. */
const SINGLES_FOR = 10_000;
/** A batch without a response after this many ms has failed. A batch never waits for a lock. */
const STALLED_AFTER = 2_000;
/**
 * The most extends, releases and keep-alives in progress that avoid batches. Each needs a connection,
 * so while a node hangs, thousands of renewals would use up the file descriptors.
 */
const SINGLES_MAX = 64;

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
 * - No call fails because it was batched: without a usable result, it is repeated as a single request.
 */
export class Batcher {
  readonly #sender: Sender;
  readonly #headers: Record<string, string>;
  /** The requests of this turn, by URL. */
  readonly #lanes = new Map<string, Entry[]>();
  /** The monotonic time in ms until which each endpoint gets only single requests. */
  readonly #pausedUntil = new Map<string, number>();
  /** The requests that count against {@link SINGLES_MAX}. */
  readonly #singles = new Set<Entry>();

  /** `headers` are the headers of a batch. */
  constructor(sender: Sender, headers: Record<string, string>) {
    this.#sender = sender;
    this.#headers = headers;
  }

  readonly send: Send = (request, done) => {
    const { base, path } = request;
    const entry: Entry = { request, done };
    const avoidsBatch = monotonic() < (this.#pausedUntil.get(base) ?? 0) || request.alone;
    // An acquire may be waiting for its lock, and a batch cannot take its place.
    if (!OPERATIONS[path] || (avoidsBatch && path === '/lock/acquire')) this.#sendSingle(entry);
    else if (avoidsBatch && this.#singles.size < SINGLES_MAX) {
      this.#singles.add(entry);
      this.#sendSingle(entry);
    } else {
      if (this.#lanes.size === 0) this.#sender.defer(this.#flush);
      const url = base + path;
      if (!this.#lanes.get(url)?.push(entry)) this.#lanes.set(url, [entry]);
    }
    return () => {
      this.#singles.delete(entry);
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
    else {
      entry.cancel = this.#sender.send(request, (response, cause) => {
        this.#singles.delete(entry);
        done(response, cause);
      });
    }
  }

  #sendBatch(entries: Entry[]): void {
    // A batch has at least two operations.
    const base = entries[1]?.request.base;
    if (!base) {
      for (const entry of entries) this.#sendSingle(entry);
      return;
    }
    const body = `[${entries.map(encode).join()}]`;
    let open = entries.length;
    const batch = { base, path: '/v1/batch', method: 'POST', headers: this.#headers, body };
    const finish: Done = (response, cause = 'a batch failed') => {
      open = 0;
      stopTimer();
      const status = response?.status ?? 0;
      const results = response && status === 200 ? split(response, entries.length) : undefined;
      if (!results) this.#pausedUntil.set(base, monotonic() + SINGLES_FOR);
      for (const entry of entries) {
        const result = results?.shift();
        if (entry.isCancelled) {
          if (result?.status === 200) entry.request.onLate?.();
        } else if (result?.status === 429 || (status >= 400 && status < 500)) {
          // Nothing was applied, and the refusal may concern only batches.
          this.#sendSingle(entry);
        } else entry.done(result, cause);
      }
    };
    const cancel = this.#sender.send(batch, (response, cause) => {
      if (open > 0) finish(response, cause);
    });
    // Also runs if hedged requests have already replaced the batch.
    const stopTimer = later(STALLED_AFTER, () => {
      finish(undefined);
      cancel();
    });
    // A cancelled operation stays in the batch. The last cancellation closes the connection.
    for (const entry of entries) {
      entry.cancel = () => {
        if (--open === 0) cancel();
      };
    }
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

/** Splits the response to a batch. Returns undefined unless it has `count` results. */
function split(response: HttpResponse, count: number): HttpResponse[] | undefined {
  const results = parse(response.text) as unknown as (Result | null)[] | undefined;
  const isValid =
    Array.isArray(results) &&
    results.length === count &&
    results.every((result) => typeof result?.status === 'number');
  return isValid ? (results as Result[]).map(responseOf) : undefined;
}

function responseOf({ status, body, retryAfter }: Result): HttpResponse {
  return {
    status: status as number,
    text: '',
    json: body,
    header: (name) => (name === 'retry-after' ? retryAfter?.toString() : undefined),
  };
}
