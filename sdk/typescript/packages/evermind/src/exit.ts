import { EvermindError } from '@evermind-sh/sdk';

import { show } from './duration.js';
import { say } from './output.js';

/** The exit codes of the CLI. Where possible they follow sysexits.h. */
export const EXIT = {
  other: 1,
  usage: 2,
  /** The lock is not held, or not by this uuid; or the API key does not exist. */
  notHeld: 3,
  /** `EX_UNAVAILABLE`: no node is reachable, there is no leader, or the outcome is unknown. */
  unavailable: 69,
  /** `EX_TEMPFAIL`: the lock was still held when the wait timed out, or a limit was reached. */
  notAcquired: 75,
  /** The lock was lost while the command ran. */
  lost: 76,
  /** `EX_NOPERM`: the key or its licence was rejected. */
  refused: 77,
  /** As in a shell: the command cannot be executed. */
  notStarted: 126,
  /** As in a shell: command not found. */
  notFound: 127,
} as const;

/** The table of exit codes that every command's help shows. */
export const EXIT_CODES = `\
Exit codes:
  0    success
  1    any other error
  2    invalid arguments, including a mistyped key
  3    the lock is not held, or not by this uuid; keys: no such API key
  69   no node is reachable, there is no leader, or the outcome is unknown
  75   not acquired: still held by another client after the wait, or a limit was reached
  76   run: the lock was lost while the command ran; the command was terminated
  77   the key or its licence was rejected, or the licence's quota is used up
  126  run: the command cannot be executed
  127  run: command not found
  else run: the command's own exit code, or 128 + the signal that killed it`;

/** A failed command: the message, a hint, and the exit code. */
export class Failure extends Error {
  constructor(
    message: string,
    readonly code: number,
    readonly hint?: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }

  /** Converts any error to a `Failure` with a matching exit code and hint. */
  static of(error: unknown): Failure {
    if (error instanceof Failure) return error;
    if (EvermindError.is(error)) {
      const [code, hint] = BY_CODE[error.code] ?? OTHERWISE;
      const id = error.requestId === undefined ? '' : ` (request ${error.requestId})`;
      return new Failure(`${describe(error)}${id}`, code, hint, { cause: error });
    }
    return new Failure(error instanceof Error ? error.message : String(error), EXIT.other);
  }

  /** Creates the failure for invalid arguments. */
  static usage(message: string, hint?: string): Failure {
    return new Failure(message, EXIT.usage, hint);
  }

  /** Writes the message to stderr, and sets the exit code for when the process exits. */
  report(): void {
    say(`error: ${this.message}`);
    if (this.hint !== undefined) say(`hint: ${this.hint}`);
    process.exitCode = this.code;
  }
}

/** Returns an error's message, with the holder and the lock worded as in the Rust CLI. */
function describe(error: EvermindError): string {
  const { message, body, key } = error;
  if (typeof body !== 'object' || key === undefined) return `${message}${holderOf(error)}`;
  return `${body.message}${holderOf(error)} (lock ${JSON.stringify(key)})`;
}

/** Describes the holder of the lock, if the error response has one. */
function holderOf({ body }: EvermindError): string {
  const holder = typeof body === 'object' ? body.holder : undefined;
  if (holder === undefined) return '';
  const delayed = typeof body === 'object' && body.delay !== undefined;
  const nameless = delayed ? 'the lock delay of an expired lease' : 'an unnamed client';
  const { owner = nameless, expiresIn, fencingToken } = holder;
  return `: ${owner} holds it for another ${show(expiresIn)}, with fencing token ${fencingToken}`;
}

const ALLOWED = 'see --help for the allowed values';
const OPERATOR = "ask the cluster's operator for an active licence";
const LATER = 'try again later';
const OTHERWISE: [number, string] = [EXIT.other, "see the nodes' logs for details"];

/** The exit code and hint for each API error code. The Rust CLI uses the same table. */
const BY_CODE: Record<string, [number, string]> = {
  lock_held: [EXIT.notAcquired, 'wait longer, for example with --wait 30s'],
  evicted: [EXIT.notAcquired, "check with the lock's administrator before you retry"],
  force_released: [
    EXIT.notHeld,
    'another client may hold the lock now: review your changes to the protected resource',
  ],
  not_owner: [EXIT.notHeld, 'use the uuid that `evermind lock acquire` printed'],
  lock_not_found: [EXIT.notHeld, 'the lock is not held: acquire it before you use the protected resource'],
  grant_ended: [
    EXIT.notHeld,
    'the lock was granted, but has since expired or been released: acquire it again',
  ],
  invalid_request: [EXIT.usage, ALLOWED],
  body_too_large: [EXIT.usage, ALLOWED],
  unauthorized: [
    EXIT.refused,
    'set --api-key or EVERMIND_API_KEY to a valid key; `evermind keys create` creates one',
  ],
  licence_inactive: [EXIT.refused, OPERATOR],
  forbidden: [
    EXIT.refused,
    'use an API key with this permission; `evermind keys list` shows the permissions of each',
  ],
  quota_exceeded: [EXIT.refused, "the licence's quota is used up: ask the cluster's operator for more"],
  api_key_not_found: [
    EXIT.notHeld,
    'use the licence key that created the API key: a licence can delete only its own API keys',
  ],
  rate_limited: [EXIT.notAcquired, LATER],
  limit_reached: [EXIT.notAcquired, LATER],
  no_leader: [EXIT.unavailable, 'a majority of the nodes is unreachable'],
  not_ready: [EXIT.unavailable, LATER],
  restoring: [
    EXIT.unavailable,
    'the cluster was restored from a backup: retry after its hold-off period, during which it grants no new locks',
  ],
  stopping: [EXIT.unavailable, LATER],
  outcome_unknown: [EXIT.unavailable, 'retry with the same --uuid'],
  unreachable: [
    EXIT.unavailable,
    'check that the cluster is running at the addresses in --url or EVERMIND_BASE_URL',
  ],
  not_understood: [EXIT.other, 'check that --url is the address of an Evermind node'],
};
