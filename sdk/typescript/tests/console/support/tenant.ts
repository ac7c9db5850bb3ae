import { randomUUID } from 'node:crypto';
import { createServer } from 'node:http';

import { onTestFinished } from 'vitest';

import { type ApiKeyTerms, type Evermind, createApiKey } from '@evermind-sh/sdk';

import type { Announcement } from '../../harness/cluster.ts';
import { listen } from '../../harness/servers.ts';
import { client, shared } from '../../harness/shared.ts';
import { until } from '../../harness/until.ts';

/** A lease or a wait that outlasts every test, in ms. */
export const LONG = 600_000;

/** A tenant that only one test uses. */
export class Tenant {
  readonly identity: string;
  readonly licenceId: string;
  readonly licenceKey: string;
  /** An API key with all permissions. */
  readonly apiKey: string;
  readonly client: Evermind;
  readonly #cluster: Announcement;
  readonly #end = new AbortController();

  private constructor(cluster: Announcement, licence: Licence, apiKey: string) {
    this.#cluster = cluster;
    this.identity = licence.identity;
    this.licenceId = licence.id;
    this.licenceKey = licence.licenceKey;
    this.apiKey = apiKey;
    this.client = client({ apiKey, endpoint: cluster.endpoints });
    onTestFinished(async () => {
      this.#end.abort();
      await this.client.close();
    });
  }

  /** Creates a licence with a new tenant. Its waits and sessions end with the current test. */
  static async create(name = 'console', cluster = shared()): Promise<Tenant> {
    const identity = `console-${randomUUID().slice(0, 8)}`;
    const licence = await send<Licence>(cluster, cluster.adminToken, 'POST', '/admin/licences', {
      name,
      identity,
    });
    const { apiKey } = await createApiKey({
      licenceKey: licence.licenceKey,
      endpoint: cluster.endpoints,
      permissions: ['acquire', 'read', 'force', 'long_lease', 'freeze'],
    });
    return new Tenant(cluster, licence, apiKey);
  }

  async createKey(terms: ApiKeyTerms): Promise<string> {
    const endpoint = this.#cluster.endpoints;
    return (await createApiKey({ ...terms, licenceKey: this.licenceKey, endpoint })).apiKey;
  }

  hold(key: string, owner: string, metadata: Record<string, unknown> | null = null) {
    return this.client.acquire({ key, owner, metadata, lease: LONG });
  }

  /** Sends a request with the tenant's API key. */
  post<T>(path: string, body: object): Promise<T> {
    return send(this.#cluster, this.apiKey, 'POST', path, body);
  }

  /** Adds a freeze of `ann`, by default without an end. */
  async freeze(terms: object): Promise<void> {
    await this.post('/v1/freezes', { owner: 'ann', reason: 'the sale', ...terms });
  }

  async freezes(): Promise<Record<string, unknown>[]> {
    return (
      await send<{ freezes: Record<string, unknown>[] }>(this.#cluster, this.apiKey, 'GET', '/v1/freezes')
    ).freezes;
  }

  /** Acquires a lock, and releases it with these fields. */
  async run(key: string, owner: string, release: object = {}): Promise<void> {
    const { config } = await this.hold(key, owner);
    await this.post('/lock/release', { key, uuid: config.uuid, ...release });
  }

  /** Holds the locks `PREFIX0` and so on, or completes a run of each. */
  async fill(prefix: string, count: number, state: 'held' | 'released'): Promise<void> {
    const one = async (key: string) => {
      const { config } = await this.hold(key, 'filler');
      if (state === 'released') await this.client.release({ key, uuid: config.uuid });
    };
    for (let first = 0; first < count; first += 100) {
      await Promise.all(
        Array.from({ length: Math.min(100, count - first) }, (_, n) => one(`${prefix}${first + n}`)),
      );
    }
  }

  /** Releases a grant by force. The lock stays closed for the rest of the lease. */
  async force(key: string, fencingToken: number): Promise<void> {
    const query = new URLSearchParams({ key, fencingToken: `${fencingToken}`, reason: 'it hangs' });
    await send(this.#cluster, this.apiKey, 'DELETE', `/v1/locks?${query.toString()}`);
  }

  /** Returns the fragment of a login link. */
  async ticket(): Promise<string> {
    return `#ticket=${(await this.post<{ ticket: string }>('/console/ticket', {})).ticket}`;
  }

  /** Returns once the request is in the queue. `outcome` is its later response or error. */
  async queue(
    key: string,
    owner: string,
    terms: object = { lease: LONG },
  ): Promise<{ outcome: Promise<unknown> }> {
    const path = `/v1/waiters?key=${encodeURIComponent(key)}`;
    const waiting = async () =>
      (await send<{ waiters: unknown[] }>(this.#cluster, this.apiKey, 'GET', path)).waiters.length;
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
    // The client would wait 30 s for the release of its own lock when it closes.
    await this.post('/lock/acquire', { key, owner, session: id });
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

/** Starts a server that fails every request, and returns its URL. */
export async function failingIssuer(): Promise<string> {
  return (await listen(createServer((_, response) => response.writeHead(500).end()))).endpoint;
}

interface Licence {
  readonly id: string;
  readonly identity: string;
  readonly licenceKey: string;
}

/** Sends a request with the admin token to the shared cluster. */
export const admin = <T>(method: string, path: string, body?: object): Promise<T> =>
  send(shared(), shared().adminToken, method, path, body);

async function send<T>(
  cluster: Announcement,
  secret: string,
  method: string,
  path: string,
  body?: object,
): Promise<T> {
  const response = await fetch(`${cluster.endpoints[0] ?? ''}${path}`, {
    method,
    headers: { Authorization: `Bearer ${secret}`, 'Content-Type': 'application/json' },
    body: body ? JSON.stringify(body) : null,
  });
  const text = await response.text();
  // A busy machine can cost the cluster its leader for a moment.
  if (method === 'GET' && response.status === 503) return send(cluster, secret, method, path);
  if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
  return JSON.parse(text || '{}') as T;
}
