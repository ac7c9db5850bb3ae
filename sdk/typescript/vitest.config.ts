import { defineConfig } from 'vitest/config';

// For the clusters of the tests, as in tests/harness/src/worker_threads.rs.
process.env['EVERMIND_WORKER_THREADS'] ??= '4,1,2';

export default defineConfig({
  test: {
    include: ['tests/**/*.test.ts'],
    globalSetup: 'tests/harness/shared.ts',
    // Most of the time of most tests is spent waiting for leases and queues. But each file can start several
    // nodes, and on two cores more of them only lose their leaders.
    maxWorkers: 2,
    maxConcurrency: 6,
    // For a test that hangs. A busy machine needs several times as long as an idle one.
    testTimeout: 180_000,
    hookTimeout: 180_000,
  },
});
