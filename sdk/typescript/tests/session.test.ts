import { describe, test } from 'vitest';

import { LockLostError, createApiKey } from '@evermind-sh/sdk';

import { TIMEOUT } from './harness/cluster.ts';
import { client, shared } from './harness/shared.ts';
import { until } from './harness/until.ts';

const evermind = client();

describe.concurrent('a session', () => {
  test('is opened once although a response is lost', async ({ expect }) => {
    let lost: unknown;
    const session = await client({
      fetch: async (url, init) => {
        const response = await fetch(url, init);
        if (lost) return response;
        lost = await response.json();
        throw new TypeError('fetch failed');
      },
    }).session();
    expect(lost).toMatchObject({ id: session.id });
    await session.close();
  });

  test('keeps its locks past its ttl, and releases them when it is closed', async ({ expect }) => {
    const session = await evermind.session({ ttl: 10_000, owner: 'ann' });
    for (const key of ['session/a', 'session/b']) await evermind.acquire({ key, session: session.id });
    const began = performance.now();
    await until('the ttl has passed', () => performance.now() - began > 11_000);
    expect(await evermind.getLock({ key: 'session/a' })).toMatchObject({ owner: 'ann' });
    expect(session.signal.aborted).toBe(false);
    expect(session.remaining()).toBeGreaterThan(0);

    await session.close();
    expect(session.signal.reason).toBeInstanceOf(LockLostError);
    expect(await evermind.getLock({ key: 'session/b' })).toBeNull();
    // A second time is no error.
    await session.close();
    const late = evermind.acquire({ key: 'session/a', session: session.id });
    await expect(late).rejects.toMatchObject({ code: 'session_not_found' });
  });

  test('aborts its signal when it was closed in the cluster', async ({ expect }) => {
    const session = await evermind.session({ ttl: 60_000 });
    const { apiKey, endpoints } = shared();
    const headers = { Authorization: `Bearer ${apiKey}`, 'Content-Type': 'application/json' };
    // Too long until the next keep-alive: the deadline has to show it as well.
    const short = await evermind.session({ ttl: 1_000 });
    for (const { id } of [session, short]) {
      const body = JSON.stringify({ session: id });
      await fetch(`${endpoints[0] ?? ''}/v1/sessions/close`, { method: 'POST', headers, body });
    }
    await until('its signal is aborted', () => short.signal.aborted);
    expect(short.remaining()).toBe(0);
    expect(session.signal.aborted).toBe(false);
    await session.close();
  });

  test('reports a lock that was force-released', async ({ expect }) => {
    const session = await evermind.session({ ttl: 20_000 });
    expect(session.name).toMatch(/^ses_\d+$/);
    const { fencingToken } = await evermind.acquire({ key: 'session-forced', session: session.id });
    const { adminToken, endpoints } = shared();
    const path = `/admin/locks/default?key=session-forced&fencingToken=${fencingToken}&reason=stuck`;
    const headers = { Authorization: `Bearer ${adminToken}` };
    expect((await fetch(`${endpoints[0] ?? ''}${path}`, { method: 'DELETE', headers })).status).toBe(200);
    await until('a keep-alive reports it', () => session.forceReleased.length > 0);
    expect(session.forceReleased).toEqual([{ key: 'session-forced', fencingToken, reason: 'stuck' }]);
    await session.close();
  });

  test('has locks with their own signal and remaining time', async ({ expect }) => {
    const session = await evermind.session({ ttl: 120_000, owner: 'ann' });
    const kept = await session.lock('session/kept');
    const limited = await session.lock('session/limited', { maxHold: 10_000 });
    const result = await session.withLock(['session/c', 'session/d'], () => evermind.getLock('session/d'));
    expect(result).toMatchObject({ owner: 'ann' });
    expect(await evermind.getLock('session/d')).toBeNull();
    await until('maxHold has passed', () => limited.signal.aborted);
    expect([limited.remaining(), kept.signal.aborted]).toEqual([0, false]);
    expect(kept.remaining()).toBeGreaterThan(0);
    await session.close();
    expect(kept.signal.reason).toBeInstanceOf(LockLostError);
    await expect(session.lock('session/kept')).rejects.toThrow(LockLostError);
  });

  test('can be listed, and closed by force', async ({ expect }) => {
    const { licenceKey, endpoints: endpoint } = shared();
    const { apiKey } = await createApiKey({
      licenceKey,
      endpoint,
      permissions: ['read', 'force'],
      timeout: TIMEOUT,
    });
    const operator = client({ apiKey });
    const session = await client({ owner: 'listed' }).session({ ttl: 120_000 });
    await session.lock('session/listed');
    const { name = '', id } = session;
    const { sessions } = await operator.listSessions({ limit: 1_000 });
    expect(sessions).toContainEqual(expect.objectContaining({ name, owner: 'listed', locks: 1 }));
    await expect(operator.forceCloseSession(id)).rejects.toMatchObject({ code: 'invalid_request' });
    await expect(evermind.forceCloseSession(name)).rejects.toMatchObject({ code: 'forbidden' });
    await operator.forceCloseSession(name);
    expect(await evermind.getLock('session/listed')).not.toBeNull();
    await operator.forceCloseSession(name, { immediate: true });
    expect(await evermind.getLock('session/listed')).toBeNull();
    expect(await operator.forceCloseSession(name)).toBe(false);
    await session.close();
  });

  test('moves to another node once if its node requests it', async ({ expect }) => {
    const hosts: string[] = [];
    const busy: typeof fetch = (url) => {
      hosts.push(new URL(url as string).host);
      return Promise.resolve(Response.json({ id: 'evs_1', expiresIn: 6_000, preferOtherNode: true }));
    };
    const session = await client({ fetch: busy }).session({ ttl: 6_000 });
    await until('three keep-alives were sent', () => hosts.length > 3);
    await session.close();
    expect(hosts[2]).not.toBe(hosts[1]);
    expect(hosts[3]).toBe(hosts[2]);
  });

  test('expires even if no node can be reached', async ({ expect }) => {
    let cut = false;
    const cuttable: typeof fetch = (url, init) =>
      cut ? Promise.reject(new TypeError('cut')) : fetch(url, init);
    const session = await client({ fetch: cuttable }).session({ ttl: 1_000 });
    cut = true;
    await until('its signal is aborted', () => session.signal.aborted);
    expect(session.remaining()).toBe(0);
  });
});
