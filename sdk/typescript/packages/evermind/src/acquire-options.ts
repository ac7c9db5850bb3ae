import { hostname } from 'node:os';

import type { LockOptions } from '@evermind-sh/sdk';

import type { Arguments } from './arguments.js';
import { Failure } from './exit.js';

/** The default lease in ms. */
const LEASE = 10_000;

/** Builds the options of an acquire from the command-line arguments. */
export function acquireOptions(key: string, args: Arguments): LockOptions & { lease: number } {
  args.conflict('wait', ['retry-attempts', 'retry-delay', 'retry-jitter']);
  const window = args.time('wait');
  const wait =
    window === undefined
      ? {
          retryAttempts: args.number('retry-attempts'),
          retryDelay: args.time('retry-delay'),
          retryJitter: args.time('retry-jitter'),
        }
      : retriesFor(window);
  return {
    key,
    lease: args.time('lease') ?? LEASE,
    ...wait,
    fifo: args.flag('fifo'),
    mode: args.flag('shared') ? 'shared' : undefined,
    limit: args.number('limit'),
    permits: args.number('permits'),
    maxHold: args.time('max-hold'),
    lockDelay: args.time('lock-delay'),
    uuid: args.text('uuid'),
    owner: args.text('owner') ?? thisProcess(),
    metadata: object(args.text('metadata')),
  };
}

/** Returns the default owner label, `user@host:ppid`; undefined if the server would reject it. */
function thisProcess(): string | undefined {
  const user = process.env['USER'] ?? String(process.getuid?.() ?? '');
  const owner = `${user}@${hostname()}:${process.ppid}`;
  return Buffer.byteLength(owner) > 128 || /\p{Cc}/u.test(owner) ? undefined : owner;
}

function object(text: string | undefined): Record<string, unknown> | undefined {
  if (text === undefined) return undefined;
  try {
    const value: unknown = JSON.parse(text);
    if (typeof value === 'object' && value !== null && !Array.isArray(value))
      return value as Record<string, unknown>;
  } catch {
    // Reported below, like valid JSON that is not an object.
  }
  throw Failure.usage('--metadata must be a JSON object, for example {"job":7}');
}

/**
 * Converts a maximum wait in ms (`window`) to retry settings: one retry per 500 ms, with longer
 * delays if that would exceed the API's limit of 1000 retries.
 */
export function retriesFor(window: number): {
  retryAttempts: number;
  retryDelay: number;
  retryJitter: number;
} {
  if (window === 0) return { retryAttempts: 0, retryDelay: 0, retryJitter: 0 };
  const retryAttempts = Math.min(Math.max(Math.floor(window / 500), 1), 1_000);
  return { retryAttempts, retryDelay: Math.floor(window / retryAttempts), retryJitter: 0 };
}
