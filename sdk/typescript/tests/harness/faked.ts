import { onTestFinished, vi } from 'vitest';

import { Evermind, type EvermindOptions, type Fetch, type Trouble } from '@evermind-sh/sdk';

/** A request to a faked cluster. `fields` is the JSON body, or the query. */
export interface Asked {
  readonly host: string;
  readonly path: string;
  readonly fields: Record<string, unknown>;
  readonly headers: Record<string, string>;
}

/** A JSON body, whose `status` is the HTTP status, or `hang` for no response. */
export type Faked = Record<string, unknown> | 'hang';

/** Wraps the `fetch` of a faked node, so that it refuses batches and probes. */
export function withoutBatches(fetch: Fetch): Fetch {
  return (url, init) =>
    url.endsWith('/v1/batch') || url.endsWith('/readyz')
      ? Promise.resolve(Response.json({ code: 'not_found' }, { status: 404 }))
      : fetch(url, init);
}

/** Creates a client of a faked cluster without batches, and fakes the clocks for the rest of the test. */
export function faked(answer: (asked: Asked) => Faked | Promise<Faked>, options?: EvermindOptions) {
  vi.useFakeTimers();
  onTestFinished(() => {
    vi.useRealTimers();
  });
  const seen: Asked[] = [];
  const troubles: Trouble[] = [];
  const evermind = new Evermind({
    apiKey: 'evk_test',
    // Below the 5 s after which a request is closed, so that the tests can tell the two apart.
    timeout: 3_000,
    onTrouble: (trouble) => troubles.push(trouble),
    fetch: withoutBatches(
      (url, { body, headers, signal }) =>
        new Promise((resolve, reject) => {
          signal.addEventListener('abort', () => {
            reject(new Error('stopped'));
          });
          const { host, pathname: path, searchParams } = new URL(url);
          const fields = (body ? JSON.parse(body) : Object.fromEntries(searchParams)) as Asked['fields'];
          seen.push({ host, path, fields, headers });
          Promise.resolve(answer({ host, path, fields, headers })).then((json) => {
            if (json === 'hang') return;
            const status = Number(json['status'] ?? 200);
            resolve(status === 204 ? new Response(null, { status }) : Response.json(json, { status }));
          }, reject);
        }),
    ),
    ...options,
  });
  /** Returns the fields of the requests to `path`. */
  const sent = (path: string) => seen.filter((asked) => asked.path === path).map(({ fields }) => fields);
  return { evermind, seen, sent, troubles };
}

let token = 0;

/** The response of a healthy cluster to a lock or session request. Sessions last for 9 s. */
export function healthy({ path, fields }: Asked): Record<string, unknown> {
  if (path === '/lock/release') return { released: true };
  if (path === '/v1/sessions/close') return { status: 204 };
  if (fields['atLeast']) return { expiresIn: fields['atLeast'], fencingToken: fields['fencingToken'] };
  if (path !== '/lock/acquire') return { id: 'evs_1', expiresIn: 9_000 };
  const expiresIn = Math.min(Number(fields['lease'] ?? 9_000), Number(fields['maxHold'] ?? Infinity));
  const config = { ...fields, key: fields['key'] ?? (fields['keys'] as string[])[0] };
  return { acquired: true, config, fencingToken: ++token, expiresIn, waited: 0 };
}

/** Resolves to the result or the error of `call`, after the faked clocks have advanced by `ms`. */
export async function after(ms: number, call: Promise<unknown>): Promise<unknown> {
  let outcome: unknown = 'pending';
  const settle = (value: unknown) => (outcome = value);
  call.then(settle, settle);
  await vi.advanceTimersByTimeAsync(ms);
  return outcome;
}
