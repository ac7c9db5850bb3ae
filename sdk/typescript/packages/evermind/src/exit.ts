import { EvermindError } from '@evermind-sh/sdk';

import { say } from './output.js';

/** The exit codes of the CLI. Where possible they follow sysexits.h. */
export const EXIT = {
  other: 1,
  usage: 2,
  /** The API key does not exist. */
  noSuchKey: 3,
  /** `EX_UNAVAILABLE`: no node is reachable, there is no leader, or the outcome is unknown. */
  unavailable: 69,
  /** `EX_TEMPFAIL`: a limit was reached. */
  limited: 75,
  /** `EX_NOPERM`: the key or its licence was rejected. */
  refused: 77,
} as const;

/** The table of exit codes that every command's help shows. */
export const EXIT_CODES = `\
Exit codes:
  0    success
  1    any other error
  2    invalid arguments, including a mistyped key
  3    no such API key
  69   no node is reachable, there is no leader, or the outcome is unknown
  75   a limit was reached
  77   the key or its licence was rejected, or the licence's quota is used up`;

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
      return new Failure(`${error.message}${id}`, code, hint, { cause: error });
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

const ALLOWED = 'see --help for the allowed values';
const OPERATOR = "ask the cluster's operator for an active licence";
const LATER = 'try again later';
const OTHERWISE: [number, string] = [EXIT.other, "see the nodes' logs for details"];

/** The exit code and hint for each API error code. The Rust CLI uses the same table. */
const BY_CODE: Record<string, [number, string]> = {
  invalid_request: [EXIT.usage, ALLOWED],
  body_too_large: [EXIT.usage, ALLOWED],
  unauthorized: [EXIT.refused, 'set --licenceKey or EVERMIND_LICENCE_KEY to a valid key'],
  licence_inactive: [EXIT.refused, OPERATOR],
  quota_exceeded: [EXIT.refused, "the licence's quota is used up: ask the cluster's operator for more"],
  api_key_not_found: [
    EXIT.noSuchKey,
    'use the licence key that created the API key: a licence can delete only its own API keys',
  ],
  rate_limited: [EXIT.limited, LATER],
  limit_reached: [EXIT.limited, LATER],
  no_leader: [EXIT.unavailable, 'a majority of the nodes is unreachable'],
  no_cluster: [EXIT.unavailable, LATER],
  not_ready: [EXIT.unavailable, LATER],
  stopping: [EXIT.unavailable, LATER],
  outcome_unknown: [EXIT.unavailable, LATER],
  unreachable: [
    EXIT.unavailable,
    'check that the cluster is running at the addresses in --url or EVERMIND_BASE_URL',
  ],
  not_understood: [EXIT.other, 'check that --url is the address of an Evermind node'],
};
