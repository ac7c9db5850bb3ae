// Run by `npm run check:console` in sdk/typescript, which provides ESLint.

const browser = 'AbortController AbortSignal BroadcastChannel CustomEvent EventTarget FormData ResizeObserver URLSearchParams addEventListener clearTimeout crypto document fetch getComputedStyle history location matchMedia navigator requestAnimationFrame scrollTo setTimeout window';

const rules = [
  'no-cond-assign',
  'no-const-assign',
  'no-dupe-class-members',
  'no-dupe-keys',
  'no-eval',
  'no-fallthrough',
  'no-implied-eval',
  'no-import-assign',
  'no-new-func',
  'no-redeclare',
  'no-this-before-super',
  'no-undef',
  'no-unreachable',
  'no-unsafe-optional-chaining',
  'no-unused-vars',
  'no-var',
  'prefer-const',
  'use-isnan',
  'valid-typeof',
];

const readonly = (names) => Object.fromEntries(names.split(' ').map((name) => [name, 'readonly']));

export default [
  { ignores: ['vendor/'] },
  { rules: Object.fromEntries(rules.map((rule) => [rule, 'error'])) },
  { rules: { eqeqeq: ['error', 'always', { null: 'ignore' }] } },
  { files: ['app/**/*.js'], languageOptions: { globals: readonly(browser) } },
  { files: ['docs/*.js'], languageOptions: { globals: readonly('SwaggerUIBundle') } },
];
