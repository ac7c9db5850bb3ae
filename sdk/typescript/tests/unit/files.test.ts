import { execFileSync, spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import { expect, onTestFinished, test, vi } from 'vitest';

import { faked, healthy } from '../harness/faked.ts';
import { jwt } from '../harness/jwt.ts';

const first = `evk_${'a'.repeat(58)}`;
const second = `evk_${'b'.repeat(58)}`;

/** Creates a client whose file has the key `first`. `nextKey` returns the key that it sends 1 s later. */
function withKeyFile() {
  const directory = mkdtempSync(join(tmpdir(), 'evermind-key-'));
  onTestFinished(() => {
    rmSync(directory, { recursive: true });
  });
  const file = join(directory, 'key');
  writeFileSync(file, first);
  const { evermind, seen } = faked(healthy, { apiKey: undefined, apiKeyFile: file });
  const nextKey = async () => {
    await vi.advanceTimersByTimeAsync(1_000);
    await evermind.cluster();
    return seen.at(-1)?.headers['Authorization']?.replace('Bearer ', '');
  };
  return { file, nextKey };
}

test('a half-written API key is ignored', async () => {
  const { file, nextKey } = withKeyFile();
  for (const length of [2, 30, 61]) {
    writeFileSync(file, second.slice(0, length));
    expect(await nextKey()).toBe(first);
  }
  for (const key of [second, 'chosen-by-an-operator']) {
    writeFileSync(file, key);
    expect(await nextKey()).toBe(key);
  }
});

test('a half-written JWT is ignored', async () => {
  const { file, nextKey } = withKeyFile();
  const [old, fresh] = [jwt(100), jwt(200, 'x'.repeat(12_000))];
  for (const text of [old, ...[2, 30, -87, -86, -1].map((end) => fresh.slice(0, end))]) {
    writeFileSync(file, text);
    expect(await nextKey()).toBe(old);
  }
  for (const key of [fresh, first]) {
    writeFileSync(file, key);
    expect(await nextKey()).toBe(key);
  }
});

test('a pipe is not read again', async () => {
  const { file, nextKey } = withKeyFile();
  rmSync(file);
  execFileSync('mkfifo', [file]);
  // With a writer, a read fails the test instead of blocking it.
  const writer = spawn('sh', ['-c', 'echo "$0" > "$1"', second, file]);
  onTestFinished(() => void writer.kill());
  expect(await nextKey()).toBe(first);
});
