import type { LockTerms } from '../contract.js';
import type { Evermind } from '../evermind.js';
import type { HeldLock } from '../grant.js';

/** Keeps the metadata below its limit of 1,024 bytes. */
const TITLE_MAX = 160;

/** The part of Playwright's `TestInfo` that the fixture uses. */
interface TestInfo {
  readonly titlePath: readonly string[];
  readonly status?: string;
  readonly expectedStatus: string;
}

/** A fixture for `test.extend` of Playwright. */
export type PoolFixture = [
  (fixtures: object, use: (member: HeldLock) => Promise<void>, testInfo: TestInfo) => Promise<void>,
  { timeout: number },
];

/** Reports a failure to the lock's history, because Playwright does not throw it into fixtures. */
class TestFailed extends Error {}

/**
 * Creates a Playwright fixture that holds one free member of a pool of 1 to 64 keys during each test:
 * `base.extend<{ account: HeldLock }>({ account: poolFixture(evermind, ['ann', 'bob']) })`.
 *
 * The lock's `key` is the member, which no other worker, shard or machine has meanwhile. The wait has no
 * limit by default, and does not count towards the test's timeout. A lost lock fails the test at its end.
 * The lock's history records the test's title and outcome.
 */
export function poolFixture(evermind: Evermind, keys: readonly string[], options?: LockTerms): PoolFixture {
  // Playwright reads a fixture's dependencies from the pattern of its first parameter.
  const fixture: PoolFixture[0] = async ({}, use, testInfo) => {
    const test = Array.from(testInfo.titlePath.join(' > ')).slice(-TITLE_MAX).join('');
    const terms = { wait: Infinity, metadata: { test }, ...options };
    try {
      await evermind.withLock({ anyOf: keys }, terms, async (member) => {
        await use(member);
        if (testInfo.status !== testInfo.expectedStatus) throw new TestFailed();
      });
    } catch (error) {
      if (!(error instanceof TestFailed)) throw error;
    }
  };
  return [fixture, { timeout: 0 }];
}
