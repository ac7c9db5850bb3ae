import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { describe, test } from 'vitest';

import { Cluster } from '../harness/cluster.ts';
import { evermind, inShell, onTerminal, type Running, type Said, start } from '../harness/command.ts';
import { licence } from '../harness/licence.ts';
import { granted, scripted } from '../harness/node.ts';
import { client } from '../harness/shared.ts';
import { until } from '../harness/until.ts';

/** A directory for the output of a script. */
async function directory(onTestFinished: (clean: () => Promise<void>) => void): Promise<string> {
  const path = await mkdtemp(join(tmpdir(), 'evermind-run-'));
  onTestFinished(() => rm(path, { recursive: true }));
  return path;
}

async function written(path: string): Promise<string | undefined> {
  const text = await readFile(path, 'utf8').catch(() => '');
  return text.endsWith('\n') ? text.trim() : undefined;
}

/** Waits until the command has started, and returns what it wrote. Fails if it exits before. */
async function started(running: Running, path: string): Promise<string> {
  let said: Said | undefined;
  void running.ended.then((end) => (said = end));
  return until('the command runs', () => {
    if (said) throw new Error(`it exited before: ${JSON.stringify(said)}`);
    return written(path);
  });
}

/** Returns true if a process is running. A zombie does not count. */
async function isRunning(pid: string): Promise<boolean> {
  const stat = await readFile(`/proc/${pid}/stat`, 'utf8').catch(() => '');
  return stat !== '' && !stat.includes(') Z ');
}

test('does not start the command when the lease is about to expire', async ({ expect, onTestFinished }) => {
  const path = await directory(onTestFinished);
  const node = await scripted((seen) => {
    if (seen.path === '/lock/acquire') return granted(seen, { expiresIn: 900 });
    if (seen.path === '/lock/release') return { status: 200, body: { released: true, message: null } };
    return { status: 200, body: { extended: true, message: null, expiresIn: 900, fencingToken: 7 } };
  });
  const said = await evermind(['lock', 'run', 'k', '--lease', '4s', '--', 'touch', `${path}/ran`], {
    EVERMIND_BASE_URL: node.url,
  });
  expect(said.code).toBe(75);
  expect(said.stderr).toContain('the lock was lost before the command started');
  expect(spawnSync('ls', [path]).stdout.toString()).toBe('');
});

describe.concurrent('lock run', () => {
  test("runs the command with the lock's name and token, and returns its exit code", async ({ expect }) => {
    const key = 'run/code';
    const script = 'echo "$EVERMIND_LOCK_KEY $EVERMIND_FENCING_TOKEN"; echo news >&2; exit 7';
    const said = await evermind(['lock', 'run', key, '--', 'sh', '-c', script]);
    expect(said).toMatchObject({ code: 7, stderr: 'news\n' });
    expect(said.stdout).toMatch(/^run\/code \d+\n$/);
    expect(await client().getLock({ key })).toBeNull();
  });

  test('returns 128 + the signal that killed the command', async ({ expect }) => {
    const said = await evermind(['lock', 'run', 'run/signal', '--', 'sh', '-c', 'kill -TERM $$']);
    expect(said).toMatchObject({ code: 143, stderr: '' });
  });

  test('extends the lease for as long as the command runs', async ({ expect, onTestFinished }) => {
    const key = 'run/extend';
    const path = await directory(onTestFinished);
    const running = start([
      'lock',
      'run',
      key,
      '--lease',
      '10s',
      '--',
      'sh',
      '-c',
      `echo x > ${path}/up; sleep 21`,
    ]);
    await started(running, `${path}/up`);
    const token = (await client().getLock({ key }))?.fencingToken;
    expect(token).toBeGreaterThan(0);
    const state = { ended: false };
    void running.ended.then(() => (state.ended = true));
    while (!state.ended) {
      const view = await client().getLock({ key });
      if (view !== null) expect(view.fencingToken).toBe(token);
    }
    expect((await running.ended).code).toBe(0);
  });

  test('does not run the command without the lock', async ({ expect, onTestFinished }) => {
    const key = 'run/held';
    const path = await directory(onTestFinished);
    await client().acquire({ key, lease: 60_000 });
    const said = await evermind(['lock', 'run', key, '--wait', '100ms', '--', 'touch', `${path}/ran`]);
    expect(said.code).toBe(75);
    expect(said.stderr).toMatch(/hint: wait longer, for example with --wait/);
    expect(spawnSync('ls', [path]).stdout.toString()).toBe('');
  });

  test('reports a command that cannot be executed or found', async ({ expect, onTestFinished }) => {
    const key = 'run/missing';
    expect(await evermind(['lock', 'run', key, '--', 'no-such-program'])).toMatchObject({
      code: 127,
      stderr: expect.stringMatching(
        /^error: cannot run no-such-program: .*\nhint: check that it is installed/m,
      ) as string,
    });
    const path = await directory(onTestFinished);
    await writeFile(`${path}/data`, 'not a program');
    expect(await evermind(['lock', 'run', key, '--', `${path}/data`])).toMatchObject({ code: 126 });
    expect(await client().getLock({ key })).toBeNull();
    expect(await evermind(['lock', 'run', key])).toMatchObject({ code: 2 });
    expect(await evermind(['lock', 'run', key, '--lease', '999ms', '--', 'true'])).toMatchObject({ code: 2 });
  });

  test.for(['SIGINT', 'SIGTERM', 'SIGHUP'] as const)(
    'forwards %s',
    async (signal, { expect, onTestFinished }) => {
      const path = await directory(onTestFinished);
      const name = signal.slice(3);
      const script = `trap 'echo got; exit 9' ${name}; echo up > ${path}/up; while :; do sleep 0.05; done`;
      const running = start(['lock', 'run', `run/${signal}`, '--', 'sh', '-c', script]);
      await started(running, `${path}/up`);
      running.child.kill(signal);
      expect(await running.ended).toMatchObject({ code: 9, stdout: 'got\n' });
    },
  );

  test('a signal during the wait cancels it, and leaves the queue empty', async ({ expect }) => {
    const key = 'run/line';
    const { apiKey, used } = await licence(key);
    const own = client({ apiKey });
    await own.acquire({ key, lease: 60_000 });
    const running = start(['lock', 'run', key, '--wait', '1m', '--', 'true'], { EVERMIND_API_KEY: apiKey });
    await until('it is waiting', async () => (await own.getLock({ key }))?.waiting === 1);
    // For two more retries.
    await sleep(1_200);
    running.child.kill('SIGTERM');
    expect(await running.ended).toMatchObject({ code: 143 });
    expect((await own.getLock({ key }))?.waiting).toBe(0);
    // `waiting` does not count a wait without a connection. Only the usage shows that it was released: a wait
    // is charged when it ends.
    expect(await used()).toBeGreaterThanOrEqual(4);
  });

  test('terminates leftover processes before it releases the lock', async ({ expect, onTestFinished }) => {
    const key = 'run/leftover';
    const path = await directory(onTestFinished);
    const leftover = `trap '' TERM; echo $$ > ${path}/pid; while :; do sleep 0.1; done`;
    const script = `sh -c "${leftover.replace('$$', '\\$\\$')}" & while [ ! -s ${path}/pid ]; do sleep 0.05; done; exit 3`;
    const running = start(['lock', 'run', key, '--', 'sh', '-c', script]);
    const pid = await started(running, `${path}/pid`);
    expect(await isRunning(pid)).toBe(true);
    expect(await running.ended).toMatchObject({ code: 3 });
    expect(await isRunning(pid)).toBe(false);
    expect(await client().getLock({ key })).toBeNull();
  });

  test('terminates the command when the lock is lost', async ({ expect, onTestFinished }) => {
    const key = 'run/gone';
    const path = await directory(onTestFinished);
    const script = `trap 'echo asked' TERM; echo up > ${path}/up; while :; do sleep 0.05; done`;
    const running = start([
      'lock',
      'run',
      key,
      '--lease',
      '6s',
      '--uuid',
      'me',
      '--adopt',
      '--',
      'sh',
      '-c',
      script,
    ]);
    await started(running, `${path}/up`);
    await client().release({ key, uuid: 'me' });
    const said = await running.ended;
    // It ignored SIGTERM and was killed.
    expect(said).toMatchObject({ code: 76, stdout: 'asked\n' });
    expect(said.stderr).toMatch(/warning: cannot extend the lock, terminating the command: ./);
    expect(said.stderr).toMatch(/error: the lock was lost: .*\nhint: the command's last changes may be/);
  });

  test('reports a lock that was lost before the end of the command', async ({ expect, onTestFinished }) => {
    const key = 'run/gone-at-end';
    const path = await directory(onTestFinished);
    const script = `echo up > ${path}/up; while [ ! -e ${path}/go ]; do sleep 0.05; done`;
    const running = start([
      'lock',
      'run',
      key,
      '--lease',
      '1h',
      '--uuid',
      'me',
      '--adopt',
      '--',
      'sh',
      '-c',
      script,
    ]);
    await started(running, `${path}/up`);
    // Long before an extension would notice.
    await client().release({ key, uuid: 'me' });
    await writeFile(`${path}/go`, '');
    const said = await running.ended;
    expect(said.code).toBe(76);
    expect(said.stderr).toMatch(/^error: the lock was lost: .*\nhint: the command's last changes/m);
  });

  test.for([
    ['resumes with the same lock', '30s', 5],
    ['does not resume if its lock was lost', '2s', 76],
  ] as const)('a stopped job %s', async ([name, lease, code], { expect, onTestFinished }) => {
    const path = await directory(onTestFinished);
    const state = async (pid: string) => /\) (\w) /.exec(await readFile(`/proc/${pid}/stat`, 'utf8'))?.[1];
    // It waits without starting processes: a shell that is stopped while it starts one is not in the state T.
    execFileSync('mkfifo', [`${path}/go`]);
    const script = `echo $PPID > ${path}/ours; echo $$ > ${path}/pid; read line < ${path}/go; echo went on; exit 5`;
    await writeFile(`${path}/script`, script);
    const job = `$RUN lock run 'run/${name}' --lease ${lease} -- sh ${path}/script`;
    const running = onTerminal(
      `${job}; echo stopped=$?; while [ ! -e ${path}/fg ]; do sleep 0.05; done; fg; echo rc=$?`,
    );
    const pid = await started(running, `${path}/pid`);
    const ours = Number(await written(`${path}/ours`));
    // Like a terminal: to the whole job.
    process.kill(-ours, 'SIGTSTP');
    const both = [String(ours), pid];
    await until('both are stopped', async () => (await Promise.all(both.map(state))).join('') === 'TT');
    if (code === 76) {
      const free = async () => (await client().getLock({ key: `run/${name}` })) === null;
      await until('the lease expires', free);
      await sleep(500);
      // A stopped command is not terminated.
      expect(await isRunning(pid)).toBe(true);
    }
    // Completes when the command has resumed and reads it.
    const go = code === 5 ? writeFile(`${path}/go`, '\n') : undefined;
    await writeFile(`${path}/fg`, '');
    const { stdout } = await running.ended;
    await go;
    // 148 is SIGTSTP. On a busy machine the guard stops itself with SIGSTOP, which is 147.
    expect(stdout).toMatch(/stopped=14[78]/);
    expect(stdout).toContain(`rc=${code}`);
    if (code === 76) expect(stdout).not.toContain('went on');
    expect(await client().getLock({ key: `run/${name}` })).toBeNull();
  });

  test('SIGKILL of the guard terminates the command and its processes', async ({
    expect,
    onTestFinished,
  }) => {
    const path = await directory(onTestFinished);
    const script = `setsid sh -c 'echo $$ > ${path}/daemon; exec sleep 60' & trap '' TERM; while [ ! -s ${path}/daemon ]; do sleep 0.02; done; echo $$ > ${path}/pid; while :; do sleep 0.05; done`;
    const running = start(['lock', 'run', 'run/killed', '--lease', '6s', '--', 'sh', '-c', script]);
    const pid = await started(running, `${path}/pid`);
    const daemon = (await written(`${path}/daemon`)) ?? '';
    const next = client().acquire({ key: 'run/killed', retryAttempts: 100 });
    running.child.kill('SIGKILL');
    // The lock was not released, so the next client gets it when the lease has expired.
    await next;
    expect(await Promise.all([pid, daemon].map(isRunning))).toEqual([false, false]);
  });

  test('the command does not outlive its lease while the guard is stopped', async ({
    expect,
    onTestFinished,
  }) => {
    const path = await directory(onTestFinished);
    const script = `trap '' TERM; echo $$ > ${path}/pid; while :; do sleep 0.05; done`;
    const running = start(['lock', 'run', 'run/still', '--lease', '6s', '--', 'sh', '-c', script]);
    const pid = await started(running, `${path}/pid`);
    running.child.kill('SIGSTOP');
    onTestFinished(() => void running.child.kill('SIGKILL'));
    await client().acquire({ key: 'run/still', retryAttempts: 100 });
    expect(await isRunning(pid)).toBe(false);
    running.child.kill('SIGCONT');
    expect((await running.ended).code).toBe(76);
  });

  test('a watchdog that is killed is replaced', async ({ expect, onTestFinished }) => {
    const path = await directory(onTestFinished);
    const script = `echo $$ > ${path}/pid; while :; do sleep 0.05; done`;
    const running = start(['lock', 'run', 'run/watch', '--lease', '10s', '--', 'sh', '-c', script]);
    const pid = await started(running, `${path}/pid`);
    const watches = () => {
      const words = ['--parent', String(running.child.pid), '--full', 'lock-run-watch'];
      return spawnSync('pgrep', words).stdout.toString().trim();
    };
    const first = watches();
    expect(first).toMatch(/^\d+$/);
    process.kill(Number(first), 'SIGKILL');
    await until('there is a new watchdog', () => /^\d+$/.test(watches()) && watches() !== first);
    // Time to receive its first message.
    await sleep(300);
    running.child.kill('SIGKILL');
    await until('the command is gone', async () => !(await isRunning(pid)));
  });

  test('terminates the command also if stdout and stderr cannot be written', async ({
    expect,
    onTestFinished,
  }) => {
    const key = 'run/unwritable';
    const path = await directory(onTestFinished);
    const script = `trap '' TERM; echo $$ > ${path}/pid; while :; do sleep 0.05; done`;
    for (const [nth, to] of [
      '2>/dev/full >/dev/full',
      '2> >(exec true) > >(exec true)',
      '2>&- >&-',
    ].entries()) {
      await rm(`${path}/pid`, { force: true });
      const uuid = `me-${nth}`;
      const line = `$RUN lock run ${key} --lease 9s --uuid ${uuid} --adopt -- sh -c "$SCRIPT" ${to}`;
      const running = inShell(`${line}; echo rc=$?`, { SCRIPT: script });
      const pid = await started(running, `${path}/pid`);
      await client().release({ key, uuid });
      await until('the command is gone', async () => !(await isRunning(pid)));
      expect((await running.ended).stdout).toContain('rc=76');
    }
  });

  test('terminates the command also if stderr is blocked', async ({ expect, onTestFinished }) => {
    const key = 'run/full-pipe';
    const path = await directory(onTestFinished);
    // The command fills the pipe, which has no reader until the end.
    const script = `trap '' TERM; echo $$ > ${path}/pid; head -c 1000000 /dev/zero >&2 & while :; do sleep 0.05; done`;
    await writeFile(`${path}/blocked`, '');
    const reader = `while [ -e ${path}/blocked ]; do sleep 0.1; done`;
    const line = `$RUN lock run ${key} --lease 12s --uuid me --adopt -- sh -c "$SCRIPT" 2> >(${reader})`;
    const running = inShell(`${line}; echo rc=$?`, { SCRIPT: script });
    const pid = await started(running, `${path}/pid`);
    await client().release({ key, uuid: 'me' });
    await until('the command is gone', async () => !(await isRunning(pid)));
    await rm(`${path}/blocked`);
    expect((await running.ended).stdout).toContain('rc=76');
  });

  test('removes the API key from the environment, unless --pass-api-key is set', async ({ expect }) => {
    const env = {
      EVERMIND_LICENCE_KEY: 'evl_x',
      EVERMIND_ADMIN_TOKEN: 'x',
      EVERMIND_API_KEY_FILE: 'x',
      EVERMIND_ADMIN_TOKEN_FILE: 'x',
    };
    const words = ['--', 'sh', '-c', 'env | grep -c -e API_KEY -e LICENCE_KEY -e ADMIN_TOKEN'];
    expect((await evermind(['lock', 'run', 'run/secret', ...words], env)).stdout).toBe('0\n');
    const asked = await evermind(['lock', 'run', 'run/secret', '--pass-api-key', ...words], env);
    expect(asked.stdout).toBe('5\n');
  });

  test('two commands with one --uuid do not run at once; --adopt takes over the lock', async ({ expect }) => {
    const key = 'run/uuid';
    const script = 'date +%s%N; sleep 0.5; date +%s%N';
    const words = ['lock', 'run', key, '--uuid', 'backup@host', '--', 'sh', '-c', script];
    const [first, second] = await Promise.all([evermind(words), evermind(words)]);
    const spans = [first, second].map(({ stdout }) => stdout.trim().split('\n').map(BigInt));
    spans.sort(([a = 0n], [b = 0n]) => (a < b ? -1 : 1));
    expect(spans[0]?.[1]).toBeLessThan(spans[1]?.[0] ?? 0n);
    const { fencingToken } = await client().acquire({ key, uuid: 'handed-over', lease: 20_000 });
    const adopted = await evermind([
      ...['lock', 'run', key, '--uuid', 'handed-over', '--adopt'],
      ...['--', 'sh', '-c', 'echo $EVERMIND_FENCING_TOKEN'],
    ]);
    expect(adopted).toMatchObject({ code: 0, stdout: `${fencingToken}\n` });
  });

  test('lists leftover processes', async ({ expect, onTestFinished }) => {
    const path = await directory(onTestFinished);
    const script = `sleep 47 & setsid sh -c 'echo $$ > ${path}/daemon; exec sleep 48' >/dev/null 2>&1 & while [ ! -s ${path}/daemon ]; do sleep 0.02; done`;
    const said = await evermind(['lock', 'run', 'run/behind', '--', 'sh', '-c', script]);
    const daemon = (await written(`${path}/daemon`)) ?? '';
    onTestFinished(() => void process.kill(Number(daemon), 'SIGKILL'));
    expect(said.code).toBe(0);
    expect(said.stderr).toMatch(/terminated processes that the command left running: sleep \(\d+\)/);
    expect(said.stderr).toMatch(/daemons started by the command keep running without the lock: \w+ \(\d+\)/);
    expect(await isRunning(daemon)).toBe(true);
  });

  test('kills the whole group before the lease expires if all nodes hang', async ({
    expect,
    onTestFinished,
  }) => {
    const cluster = await Cluster.start();
    onTestFinished(() => cluster.stop());
    const path = await directory(onTestFinished);
    const lease = 6_000;
    const child = `trap '' TERM; echo $$ > ${path}/pid; while :; do date +%s%N > ${path}/last; sleep 0.02; done`;
    const script = `trap '' TERM; sh -c "${child.replace('$$', '\\$\\$')}" & wait; wait`;
    const env = {
      EVERMIND_BASE_URL: cluster.endpoints.join(','),
      EVERMIND_API_KEY: cluster.announcement.apiKey,
    };
    const running = start(['lock', 'run', 'k', '--lease', `${lease}ms`, '--', 'sh', '-c', script], env);
    const pid = await started(running, `${path}/pid`);
    const view = await cluster.client().getLock({ key: 'k' });
    cluster.signal('SIGSTOP');
    // Every earlier extension left at most one lease.
    const stopped = Date.now();
    expect(view?.expiresIn).toBeLessThanOrEqual(lease);
    await until('the group has exited', async () => !(await isRunning(pid)), lease + 1_000);
    const last = Number((await readFile(`${path}/last`, 'utf8')).trim()) / 1e6;
    expect(last).toBeLessThan(stopped + lease);
    const said = await running.ended;
    expect(said.code).toBe(76);
    expect(said.stderr).toMatch(/error: the lock was lost: /);
  });
});
