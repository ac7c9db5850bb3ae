import { createRequire } from 'node:module';

import { describe, expect, test } from 'vitest';

import * as esm from '@evermind-sh/sdk';

import { errorOf } from '../../packages/sdk/src/errors.ts';

const cjs = createRequire(import.meta.url)('@evermind-sh/sdk') as typeof esm;

const CODES: [string, string][] = [
  ['lock_held', 'LockNotAcquiredError'],
  ['not_owner', 'NotOwnerError'],
  ['lock_not_found', 'LockNotFoundError'],
  ['grant_ended', 'LockLostError'],
  ['lock_lost', 'LockLostError'],
  ['session_not_found', 'LockLostError'],
  ['quota_exceeded', 'QuotaExceededError'],
  ['licence_inactive', 'LicenceInactiveError'],
  ['unauthorized', 'AuthError'],
  ['rate_limited', 'RateLimitedError'],
  ['limit_reached', 'RateLimitedError'],
  ['no_leader', 'UnavailableError'],
  ['no_cluster', 'UnavailableError'],
  ['not_ready', 'UnavailableError'],
  ['restoring', 'UnavailableError'],
  ['stopping', 'UnavailableError'],
  ['wrong_cluster', 'UnavailableError'],
  ['unreachable', 'UnavailableError'],
  ['outcome_unknown', 'OutcomeUnknownError'],
  ['invalid_request', 'InvalidRequestError'],
  ['body_too_large', 'InvalidRequestError'],
  ['unsupported_media_type', 'InvalidRequestError'],
  ['idempotency_mismatch', 'InvalidRequestError'],
  ['something_new', 'EvermindError'],
];

describe('an error', () => {
  test.each(CODES)('of code %s is a %s', (code, name) => {
    const cause = new Error('cause');
    const error = errorOf('message', { code, status: 418, requestId: 'r', cause });
    expect(error).toMatchObject({ name, code, status: 418, requestId: 'r', cause, message: 'message' });
    expect(error).toBeInstanceOf(Error);
    // The classes of another copy.
    const kinds = Object.entries(esm).filter(([kind]) => kind.endsWith('Error')) as [
      string,
      typeof esm.EvermindError,
    ][];
    expect(kinds).toHaveLength(12);
    for (const [kind, theirs] of kinds) {
      expect(error instanceof theirs, kind).toBe(kind === name || kind === 'EvermindError');
      expect(theirs.is(error), kind).toBe(error instanceof theirs);
    }
  });

  test('is recognised by both the ESM and the CJS copy', () => {
    expect(cjs.LockLostError).not.toBe(esm.LockLostError);
    const error = new cjs.LockLostError('m', { code: 'lock_lost' });
    expect(error).toBeInstanceOf(esm.LockLostError);
    expect(error).toBeInstanceOf(esm.EvermindError);
    expect(error).not.toBeInstanceOf(esm.NotOwnerError);
    expect(esm.LockLostError.is(error)).toBe(true);
    expect(String(error)).toBe('LockLostError: m');
  });

  test('is no other value', () => {
    for (const other of [undefined, null, 0, 'lock_lost', {}, new Error('x'), { code: 'lock_lost' }]) {
      expect(esm.EvermindError.is(other)).toBe(false);
    }
  });

  test("of an application's subclass is an instance of that class only", () => {
    class Own extends esm.LockLostError {}
    const own = new Own('m', { code: 'lock_lost' });
    expect(own).toBeInstanceOf(Own);
    expect(own).toBeInstanceOf(esm.LockLostError);
    expect(new esm.LockLostError('m', { code: 'lock_lost' })).not.toBeInstanceOf(Own);
  });
});

test.each(['SECRET', '{"code":"echo","message":"SECRET","echo":[{"SECRET":"SECRET"}]}'])(
  'no field of an error repeats a chosen key in %s',
  async (body) => {
    const apiKey = 'chosen-by-an-operator';
    const fetch = () => Promise.resolve(new Response(body.replaceAll('SECRET', apiKey), { status: 400 }));
    const evermind = new esm.Evermind({ apiKey, endpoint: 'http://a:1', fetch });
    const shown = await evermind.acquire({ key: 'k' }).catch((error: unknown) => JSON.stringify(error));
    expect(shown).toContain('[redacted]');
    expect(shown).not.toContain(apiKey);
  },
);
