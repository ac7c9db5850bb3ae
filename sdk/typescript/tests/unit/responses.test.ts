import { expect, test, vi } from 'vitest';

import { EvermindError } from '@evermind-sh/sdk';

import { after, faked, healthy } from '../harness/faked.ts';

test('a code that names a property of every object gives an EvermindError', async () => {
  const { evermind } = faked(() => ({ status: 400, code: 'constructor' }));
  await expect(evermind.cluster()).rejects.toBeInstanceOf(EvermindError);
});

test('a negative fencing token is no grant', async () => {
  const { evermind } = faked((asked) => ({ ...healthy(asked), fencingToken: -1 }));
  await expect(evermind.lock('k')).rejects.toMatchObject({ code: 'not_understood' });
});

test('plain HTTP at a TLS port gets a hint', async () => {
  const fetch = () => Promise.resolve(new Response('This port uses TLS: write https://', { status: 400 }));
  const error = await after(200, faked(healthy, { fetch }).evermind.cluster());
  expect(String(error)).toMatch(/hint: .*https:/);
});

test('a response cannot put control characters into a warning', async () => {
  using warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
  const refusal = { status: 403, code: 'forbidden', message: 'a\nb\x1bc' };
  const { evermind } = faked((asked) => (asked.path === '/lock/release' ? refusal : healthy(asked)));
  await evermind.withLock('k', () => undefined);
  expect(warn.mock.lastCall?.[0]).toMatch(/a b c$/);
});

test("a node's response that is cut off is retried", async () => {
  const bodies = ['{"nodes":', '{}'];
  const headers = { 'Evermind-Cluster': 'c/1' };
  const fetch = () => Promise.resolve(new Response(bodies.shift(), { headers }));
  expect(await after(200, faked(healthy, { fetch }).evermind.cluster())).toEqual({});
});

test('a wait backs off if a proxy ends each 202 after its head', async () => {
  const headers = { 'Preference-Applied': 'respond-async' };
  const fetch = vi.fn(() => Promise.resolve(new Response('', { status: 202, headers })));
  await after(10_000, faked(healthy, { fetch }).evermind.acquire({ key: 'k', wait: 60_000 }));
  // The delays average 125 ms with a backoff, and 25 ms without.
  expect(fetch.mock.calls.length).toBeLessThan(200);
});
