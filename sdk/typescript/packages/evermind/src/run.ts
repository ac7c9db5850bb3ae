import { randomUUID } from 'node:crypto';

import { type Lock, LockLostError } from '@evermind-sh/sdk';

import { acquireOptions } from './acquire-options.js';
import { Arguments } from './arguments.js';
import { client } from './connection.js';
import { EXIT, Failure } from './exit.js';
import { closeStdio, type End, Group } from './group.js';
import { Guard, killGrace, termGrace } from './guard.js';
import { withNotice } from './output.js';
import { killBy, exitCode, ignoredAtStart, FORWARDED } from './signals.js';
import { now, Watch } from './watch.js';

/** The minimum lease in ms. With a shorter lease, extensions might not reach the cluster in time. */
const LEASE_MIN = 1_000;
/** The environment variables that the child command inherits only with `--pass-api-key`. */
const CREDENTIALS = [
  'EVERMIND_API_KEY',
  'EVERMIND_API_KEY_FILE',
  'EVERMIND_LICENCE_KEY',
  'EVERMIND_ADMIN_TOKEN',
  'EVERMIND_ADMIN_TOKEN_FILE',
];

/** `evermind lock run KEY -- COMMAND`: runs a command while holding a lock. */
export async function run(words: readonly string[]): Promise<void> {
  const at = words.indexOf('--');
  const command = at < 0 ? [] : words.slice(at + 1);
  const args = new Arguments('lock run', at < 0 ? words : words.slice(0, at));
  const [key = ''] = args.positionals('KEY');
  if (command.length === 0) throw Failure.usage('no command given', 'add it after --');
  const request = { ...acquireOptions(key, args), adopt: args.flag('adopt') };
  if (request.lease < LEASE_MIN) {
    throw Failure.usage(
      '--lease must be at least 1s for this command',
      'the lease is extended while the command runs, so a shorter lease has no benefit',
    );
  }
  const evermind = client(args);

  const ignored = ignoredAtStart();
  const wait = new AbortController();
  const early: NodeJS.Signals[] = [];
  // A signal cancels the wait. Once the command runs, signals are forwarded to it.
  let pass = (signal: NodeJS.Signals): void => {
    if (signal !== 'SIGWINCH') wait.abort(signal);
  };
  const handlers = FORWARDED.map((signal) => {
    const handler = (): void => {
      if (!ignored.includes(signal)) pass(signal);
    };
    process.on(signal, handler);
    return [signal, handler] as const;
  });
  const mark = randomUUID();
  const watch = new Watch(mark);
  let end: End;
  try {
    let lock: Lock;
    try {
      lock = await withNotice(key, evermind.lock({ ...request, signal: wait.signal }));
    } catch (error) {
      if (wait.signal.aborted) {
        const signal = wait.signal.reason as NodeJS.Signals;
        await watch.end();
        exitLike({ code: exitCode(signal), signal });
        return;
      }
      if (!LockLostError.is(error)) throw error;
      // The lock was granted, but lost before the command started.
      throw new Failure(error.message, EXIT.notAcquired, 'try again later', { cause: error });
    }
    pass = (signal) => {
      early.push(signal);
    };
    const env: NodeJS.ProcessEnv = {
      ...process.env,
      EVERMIND_LOCK_KEY: key,
      EVERMIND_FENCING_TOKEN: String(lock.fencingToken),
      EVERMIND_FENCE_FROM: String(lock.fenceFrom),
    };
    if (!args.flag('pass-api-key')) for (const name of CREDENTIALS) Reflect.deleteProperty(env, name);
    let group: Group;
    // A Ctrl-Z during the start must not stop only this process: then nothing would extend the lock.
    let isStopped = false as boolean;
    const onStop = (): void => {
      isStopped = true;
    };
    try {
      await watch.ready;
      process.on('SIGTSTP', onStop);
      // The lease may have expired while the watchdog started.
      const remaining = lock.remaining();
      if (remaining <= termGrace(request.lease)) {
        throw new Failure(
          'the lock was lost before the command started',
          EXIT.notAcquired,
          'try again later',
        );
      }
      // Arm the watchdog first, because this process can be killed or stopped at any moment.
      watch.send({ until: now() + remaining - killGrace(request.lease) });
      group = await Group.start(command, env, mark, ignored);
    } catch (error) {
      await lock.release().catch(() => undefined);
      throw error;
    }
    const guard = new Guard(group, lock, watch, request.lease);
    closeStdio();
    pass = (signal) => {
      void guard.forward(signal);
    };
    for (const signal of early) void guard.forward(signal);
    const ended = guard.end();
    process.off('SIGTSTP', onStop);
    if (isStopped) process.kill(process.pid, 'SIGTSTP');
    end = await ended;
  } finally {
    await watch.end();
    for (const [signal, handler] of handlers) process.off(signal, handler);
  }
  exitLike(end);
}

/** Exits with the command's exit code or signal. */
function exitLike({ code, signal }: End): void {
  process.exitCode = code;
  if (signal !== null) killBy(signal);
}
