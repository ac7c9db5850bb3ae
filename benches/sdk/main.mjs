// Measures the time that a lock adds to an application's request, with each SDK and with the usual
// Redis lock of its language. See docs/internals/benchmarks.md.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import { LANGUAGES } from './languages.mjs';
import { readPlan } from './plan.mjs';
import { path, run } from './processes.mjs';

function build(languages, trees) {
  for (const tree of trees) mkdirSync(path('target', tree.name), { recursive: true });
  const cc = (...args) => run('.', 'cc', '-O2', '-Wall', '-Wextra', ...args);
  cc('inject/link.c', '-o', 'target/link');
  cc('inject/ping.c', '-o', 'target/ping');
  cc('inject/sync.c', '-o', 'target/sync.so', '-shared', '-fPIC');
  for (const step of new Set(languages.map((language) => LANGUAGES[language].build))) trees.forEach(step);
}

/** Resolves to the exit code. The namespaces confine the delays, and end every process of the run. */
async function measure(plan) {
  const directory = mkdtempSync(join(tmpdir(), 'evermind-sdk-bench-'));
  const namespaces = ['--net', '--pid', '--mount-proc', '--kill-child'];
  if (process.getuid() !== 0) namespaces.push('--map-root-user');
  const command = [process.execPath, path('measure.mjs'), JSON.stringify(plan)];
  const child = spawn('unshare', [...namespaces, ...command], { cwd: directory, stdio: 'inherit' });
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => child.kill('SIGKILL'));
  try {
    const [code] = await once(child, 'exit');
    return code ?? 1;
  } finally {
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  }
}

try {
  const plan = readPlan();
  const trees = [plan.current, plan.baseline].filter(Boolean);
  const missing = plan.measures && trees.find((tree) => !existsSync(tree.binary));
  if (missing) {
    const hint = 'run cargo build --profile dist -p evermind, or set EVERMIND_BIN or --baseline-bin';
    throw new Error(`${missing.binary} does not exist\nhint: ${hint}`);
  }
  if (plan.builds) build(Object.keys(plan.rowsByLanguage), trees);
  if (plan.measures) process.exitCode = await measure(plan);
} catch (error) {
  console.error(`error: ${error.message}`);
  process.exitCode = 1;
}
