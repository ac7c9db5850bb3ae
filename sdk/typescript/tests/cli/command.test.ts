import { once } from 'node:events';
import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import { describe, test, type TestContext } from 'vitest';

import { binary } from '../harness/binary.ts';
import { evermind, start } from '../harness/command.ts';
import { freePort } from '../harness/ports.ts';

describe.concurrent('without a binary', () => {
  test('an error has a hint on stderr, and its own exit code', async ({ expect }) => {
    const create = ['keys', 'create', '-l', 'evl_x'];
    const cases: [string[], RegExp, NodeJS.ProcessEnv?][] = [
      [create, /error: no endpoint given\nhint: set --url/, { EVERMIND_BASE_URL: ',' }],
      [[...create, 'more'], /unexpected argument "more"/],
      [[...create, '--nonsense'], /error: Unknown option '--nonsense'\n/],
      [['keys', 'create'], /no licence key given\nhint: set --licenceKey/],
      [['keys', 'delete', '-l', 'evl_x'], /API_KEY is missing/],
      [['dev'], /"dev" is unknown or needs the server's binary.*\nhint: there are binaries for Linux/],
      [['lock', 'run', 'k', '--', 'du', '-h'], /"lock run" is unknown or needs the server's binary/],
      [[], /no command given\nhint: see evermind --help/],
    ];
    for (const [words, stderr, env] of cases) {
      const said = await evermind(words, env);
      expect(said, words.join(' ')).toMatchObject({ code: 2, stdout: '' });
      expect(said.stderr).toMatch(stderr);
    }
  });

  test('without any node the exit code is 69', async ({ expect }) => {
    const url = `http://127.0.0.1:${await freePort()}`;
    const said = await evermind(['keys', 'delete', 'evk_x', '-l', 'evl_x', '--url', url]);
    expect(said).toMatchObject({ code: 69, stdout: '' });
    expect(said.stderr).toMatch(/error: no node answered: .*\nhint: check that the cluster is running/);
  });

  test('help and version are written to stdout', async ({ expect }) => {
    for (const [words, text] of [
      [['--help'], /Usage: evermind COMMAND/],
      [['help'], /Usage: evermind COMMAND/],
      [['keys', 'create', '--help'], /--licenceKey KEY.*Exit codes/s],
      [['--version'], /^evermind \d+\.\d+\.\d+\n$/],
    ] as [string[], RegExp][]) {
      const said = await evermind(words);
      expect(said).toMatchObject({ code: 0, stderr: '' });
      expect(said.stdout).toMatch(text);
    }
  });

  test('a closed stdout makes the command fail', async ({ expect }) => {
    const { child, ended } = start(['keys', 'create', '--help']);
    child.stdout?.destroy();
    expect(await ended).toMatchObject({ code: 1, stderr: 'error: cannot write to stdout: write EPIPE\n' });
  });
});

/** Returns an environment in which the command finds `program` as the binary of this platform. */
async function withBinary(program: string, { onTestFinished }: TestContext): Promise<NodeJS.ProcessEnv> {
  const modules = await mkdtemp(join(tmpdir(), 'evermind-platform-'));
  onTestFinished(() => rm(modules, { recursive: true }));
  const directory = join(modules, `@evermind-sh/server-${process.platform}-${process.arch}`);
  await mkdir(directory, { recursive: true });
  await symlink(program, join(directory, 'evermind'));
  return { NODE_PATH: modules };
}

describe.concurrent('with a binary', () => {
  test('passes on the arguments, the streams and the exit code', async (context) => {
    const words = ['lock', 'run', 'command/binary', '--', 'sh', '-c', 'cat; exit 7'];
    const { child, ended } = start(words, await withBinary(binary(), context), 'open');
    child.stdin?.end('input');
    context.expect(await ended).toMatchObject({ code: 7, stdout: 'input' });
  });

  test.for(['SIGINT', 'SIGTERM', 'SIGHUP'] as const)('forwards %s, and waits', async (signal, context) => {
    const script = `process.on('${signal}', () => process.exit(9)); process.stdin.resume(); console.log()`;
    const { child, ended } = start(['--eval', script], await withBinary(process.execPath, context), 'open');
    await once(child.stdout ?? child, 'readable');
    child.kill(signal);
    context.expect(await ended).toMatchObject({ code: 9 });
  });

  test('dies of the signal that killed the binary', async (context) => {
    const { child, ended } = start(['-c', 'kill -TERM $$'], await withBinary('/bin/sh', context));
    await ended;
    context.expect(child.signalCode).toBe('SIGTERM');
  });
});
