import { randomUUID } from 'node:crypto';

import { onTestFinished } from 'vitest';

import { type ApiKeyTerms, type Evermind, createApiKey } from '@evermind-sh/sdk';

import { client, shared } from '../../harness/shared.ts';
import { until } from '../../harness/until.ts';

/** A lease or a wait that outlasts every test, in ms. */
export const LONG = 600_000;

/** A tenant of the shared cluster that only one test uses. */
export class Tenant {
  readonly identity: string;
  readonly licenceId: string;
  readonly licenceKey: string;
  /** An API key with all permissions. */
  readonly apiKey: string;
  readonly client: Evermind;
  readonly #end = new AbortController();

  private constructor(licence: Licence, apiKey: string) {
    this.identity = licence.identity;
    this.licenceId = licence.id;
    this.licenceKey = licence.licenceKey;
    this.apiKey = apiKey;
    this.client = client({ apiKey });
    onTestFinished(async () => {
      this.#end.abort();
      await this.client.close();
    });
  }

  /** Creates a licence with a new tenant. Its waits and sessions end with the current test. */
  static async create(name = 'console'): Promise<Tenant> {
    const identity = `console-${randomUUID().slice(0, 8)}`;
    const licence = await admin<Licence>('POST', '/admin/licences', { name, identity });
    const { apiKey } = await createApiKey({
      licenceKey: licence.licenceKey,
      endpoint: shared().endpoints,
      permissions: ['acquire', 'read', 'force', 'long_lease', 'freeze'],
    });
    return new Tenant(licence, apiKey);
  }

  async createKey(terms: ApiKeyTerms): Promise<string> {
    const endpoint = shared().endpoints;
    return (await createApiKey({ ...terms, licenceKey: this.licenceKey, endpoint })).apiKey;
  }

  hold(key: string, owner: string, metadata: Record<string, unknown> | null = null) {
    return this.client.acquire({ key, owner, metadata, lease: LONG });
  }

  /** Sends a request with the tenant's API key. */
  post<T>(path: string, body: object): Promise<T> {
    return send(this.apiKey, 'POST', path, body);
  }

  /** Adds a freeze of `ann`, by default without an end. */
  async freeze(terms: object): Promise<void> {
    await this.post('/v1/freezes', { owner: 'ann', reason: 'the sale', ...terms });
  }

  async freezes(): Promise<Record<string, unknown>[]> {
    return (await send<{ freezes: Record<string, unknown>[] }>(this.apiKey, 'GET', '/v1/freezes')).freezes;
  }

  /** Acquires a lock, and releases it with these fields. */
  async run(key: string, owner: string, release: object = {}): Promise<void> {
    const { config } = await this.hold(key, owner);
    await this.post('/lock/release', { key, uuid: config.uuid, ...release });
  }

  /** Returns once the request is in the queue. `outcome` is its later response or error. */
  async queue(
    key: string,
    owner: string,
    terms: object = { lease: LONG },
  ): Promise<{ outcome: Promise<unknown> }> {
    const path = `/v1/waiters?key=${encodeURIComponent(key)}`;
    const waiting = async () => (await send<{ waiters: unknown[] }>(this.apiKey, 'GET', path)).waiters.length;
    const before = await waiting();
    const outcome = this.client
      .acquire({
        ...('keys' in terms ? { keys: terms.keys as string[] } : { key }),
        owner,
        ...terms,
        wait: LONG,
        signal: this.#end.signal,
      })
      .catch((error: unknown) => error);
    await until(`${owner} waits`, async () => (await waiting()) > before);
    return { outcome };
  }

  /** Opens a session that holds a lock, and returns its id. */
  async holdInSession(key: string, owner: string): Promise<string> {
    const { id } = await this.client.session({ owner, ttl: 120_000 });
    await this.client.acquire({ key, owner, session: id });
    return id;
  }

  /** Makes two sessions, each given as a lock and its owner, wait for each other. */
  async deadlock(one: [string, string], other: [string, string]): Promise<void> {
    const sessions = await Promise.all([this.holdInSession(...one), this.holdInSession(...other)]);
    await Promise.all([
      this.queue(other[0], one[1], { session: sessions[0] }),
      this.queue(one[0], other[1], { session: sessions[1] }),
    ]);
  }
}

interface Licence {
  readonly id: string;
  readonly identity: string;
  readonly licenceKey: string;
}

/** Sends a request with the admin token to the shared cluster. */
export const admin = <T>(method: string, path: string, body?: object): Promise<T> =>
  send(shared().adminToken, method, path, body);

async function send<T>(secret: string, method: string, path: string, body?: object): Promise<T> {
  const { endpoints } = shared();
  const response = await fetch(`${endpoints[0] ?? ''}${path}`, {
    method,
    headers: { Authorization: `Bearer ${secret}`, 'Content-Type': 'application/json' },
    body: body ? JSON.stringify(body) : null,
  });
  const text = await response.text();
  // A busy machine can cost the cluster its leader for a moment.
  if (method === 'GET' && response.status === 503) return send(secret, method, path);
  if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
  return JSON.parse(text || '{}') as T;
}
