import { onTestFinished, vi } from 'vitest';

import { Evermind, type EvermindOptions } from '@evermind-sh/sdk';

/** An operation, from a single request or from a batch. */
export interface Operation {
  readonly op: string;
  readonly body: Record<string, unknown>;
  readonly client?: string | undefined;
  readonly operation?: string | undefined;
}

/** A request to the faked cluster. It stays open until the test or the script responds. */
export interface Exchange {
  readonly host: string;
  readonly isBatch: boolean;
  readonly bytes: number;
  readonly operations: Operation[];
  readonly signal: AbortSignal;
  /** Responds with the result of each operation. */
  answer(resultOf?: (operation: Operation) => Result): void;
  respond(response: Response): void;
}

/** The result of an operation, as in the response to a batch. */
export interface Result {
  readonly status: number;
  readonly body: object;
  readonly retryAfter?: number;
}

export const QUEUED: Result = { status: 202, body: { queued: true } };

/** The result of a successful operation. The default lease is 10 s. */
export function success({ op, body }: Operation): Result {
  if (op === 'release') return { status: 200, body: { released: true } };
  const lease = { fencingToken: 7, expiresIn: body['atLeast'] ?? body['lease'] ?? 10_000, waited: 0 };
  return { status: 200, body: { ...lease, acquired: op === 'acquire', config: body } };
}

export function failure(status: number, code: string): Result {
  return { status, body: { status, code, message: code } };
}

/** Creates a client of a faked cluster with batches, and fakes the clocks for the rest of the test. */
export function batching(script?: (exchange: Exchange) => void, options?: EvermindOptions) {
  vi.useFakeTimers();
  const seen: Exchange[] = [];
  const evermind = new Evermind({
    apiKey: 'evk_test',
    endpoint: 'http://a',
    fetch: (url, { body, headers, signal }) =>
      new Promise((respond) => {
        const { host, pathname } = new URL(url);
        if (pathname === '/readyz') {
          respond(new Response());
          return;
        }
        const isBatch = pathname === '/v1/batch';
        const json: unknown = JSON.parse(body ?? '');
        const { 'Evermind-Client': client, 'Evermind-Operation': operation } = headers;
        const single = { op: pathname.replace(/.*\//, ''), body: json, client, operation };
        const operations = (isBatch ? json : [single]) as Operation[];
        const answer = (resultOf = success) => {
          const results = operations.map(resultOf);
          const [first] = results;
          respond(
            isBatch ? Response.json(results) : Response.json(first?.body, { status: first?.status ?? 0 }),
          );
        };
        const exchange = {
          host,
          isBatch,
          bytes: Buffer.byteLength(body ?? ''),
          operations,
          signal,
          answer,
          respond,
        };
        seen.push(exchange);
        script?.(exchange);
      }),
    ...options,
  });
  onTestFinished(async () => {
    // The wait slots belong to the process.
    void evermind.close();
    await vi.advanceTimersByTimeAsync(5_000);
    vi.useRealTimers();
  });
  /** Returns the requests so far, such as `acquire a` and `[release a, release b]`. */
  const requests = () =>
    seen.map(({ isBatch, operations }) => {
      const list = operations
        .map(({ op, body }) => `${op} ${String(body['key'] ?? body['session'])}`)
        .join(', ');
      return isBatch ? `[${list}]` : list;
    });
  return { evermind, seen, requests };
}
