import { defineConfig } from 'tsdown';

export default defineConfig([
  {
    entry: 'src/index.ts',
    format: ['esm', 'cjs'],
    // Deno, Bun, browsers and edge runtimes: only fetch and Web Crypto are used.
    platform: 'neutral',
    target: 'es2022',
    fixedExtension: false,
    dts: true,
    // Used by `Lock`. Projects that use the types may not include this library.
    banner: { dts: '/// <reference lib="esnext.disposable" />' },
    sourcemap: true,
  },
  {
    // The same client on `node:http`, for the export condition `node`.
    entry: { node: 'src/index.ts' },
    format: ['esm', 'cjs'],
    platform: 'node',
    target: 'node26',
    fixedExtension: false,
    dts: false,
    sourcemap: true,
    plugins: [
      {
        name: 'runtime',
        resolveId(source, importer) {
          if (!source.endsWith('/runtime.js')) return null;
          return this.resolve(source.replace('runtime.js', '../node/runtime.ts'), importer);
        },
      },
    ],
    // The other build's files are here too.
    clean: false,
  },
  {
    entry: 'node/testing.ts',
    tsconfig: 'node/tsconfig.json',
    format: ['esm', 'cjs'],
    platform: 'node',
    target: 'node26',
    fixedExtension: false,
    dts: true,
    banner: { dts: '/// <reference lib="esnext.disposable" />' },
    clean: false,
  },
]);
