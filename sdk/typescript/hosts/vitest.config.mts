import { defineConfig } from 'vitest/config';

export default defineConfig({
  test: { include: ['*.test.mts'], fileParallelism: false, testTimeout: 600_000 },
});
