// Uses a lock through openapi-fetch, with the types that openapi-typescript has generated.
import createClient from 'openapi-fetch';

import type { components, paths } from './generated.js';

declare const process: { env: Record<string, string> };

// openapi-fetch drops a property whose only value is null, such as the `message` of a grant.
type Grant = Omit<components['schemas']['AcquireResponse'], 'message'>;

const key = 'report';
const MINUTE_MS = 60_000;

const client = createClient<paths>({
  baseUrl: process.env['EVERMIND_BASE_URL'],
  headers: { Authorization: `Bearer ${process.env['EVERMIND_API_KEY']}` },
});

function expect(condition: unknown, response: unknown): asserts condition {
  if (!condition) throw new Error(`unexpected response: ${JSON.stringify(response)}`);
}

const acquire = (wait: number) => client.POST('/lock/acquire', { body: { key, lease: MINUTE_MS, wait } });
const read = () => client.GET('/v1/locks', { params: { query: { key } } });

async function granted(wait: number): Promise<Grant> {
  const { data, error } = await acquire(wait);
  expect(data && 'fencingToken' in data, error);
  return data;
}

async function waiting(): Promise<number> {
  const { data, error } = await read();
  expect(data && 'waiting' in data, error);
  return data.waiting;
}

async function release({ config }: Grant): Promise<void> {
  const { data, error } = await client.POST('/lock/release', { body: { key, uuid: config.uuid } });
  expect(data?.released, error);
}

const first = await granted(0);
const refusal = await acquire(0);
expect(refusal.error?.code === 'lock_held', refusal);

const waiter = granted(MINUTE_MS);
while ((await waiting()) === 0) await new Promise((resolve) => setTimeout(resolve, 50));
await release(first);
const second = await waiter;
expect(second.fencingToken > first.fencingToken, second);

const body = { key, uuid: second.config.uuid, extendBy: 10 * MINUTE_MS };
const extended = await client.POST('/lock/extend', { body });
expect((extended.data?.expiresIn ?? 0) > MINUTE_MS, extended);
await release(second);
const free = await read();
expect(free.error?.code === 'lock_not_found', free);
