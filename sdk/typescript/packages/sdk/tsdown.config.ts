import { defineConfig } from 'tsdown';

export default defineConfig({
  entry: 'src/index.ts',
  format: ['esm', 'cjs'],
  // Node, Deno, Bun, browsers and edge runtimes: only fetch and Web Crypto are used.
  platform: 'neutral',
  target: 'es2022',
  fixedExtension: false,
  dts: true,
  // Used by `Lock`. Projects that use the types may not include this library.
  banner: { dts: '/// <reference lib="esnext.disposable" />' },
  sourcemap: true,
});
