import { defineConfig } from 'tsdown';

export default defineConfig([
  {
    entry: 'src/index.ts',
    format: ['esm', 'cjs'],
    platform: 'neutral',
    target: 'es2022',
    fixedExtension: false,
    dts: true,
  },
  {
    entry: 'src/bin.ts',
    format: 'esm',
    platform: 'node',
    target: 'node26',
    fixedExtension: false,
    dts: false,
    // The other build's files are here too.
    clean: false,
  },
]);
