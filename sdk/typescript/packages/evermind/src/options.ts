/** One option, for the parser and for the help text. */
export interface Option {
  readonly type: 'string' | 'boolean';
  readonly short?: string;
  /** The placeholder of its value in the help text. */
  readonly value?: string;
  /** The option's help text. If it is missing, the option is hidden from `--help`. */
  readonly help?: string;
}

/** Options by name. */
export type Options = Readonly<Record<string, Option>>;

const NODES = {
  url: {
    type: 'string',
    value: 'URL,…',
    help: 'Comma-separated node addresses [env: EVERMIND_BASE_URL]\nThe default is the cluster of `evermind dev` on this machine',
  },
} as const;

const JSON_OUTPUT = {
  json: { type: 'boolean', help: "Print the server's response as JSON" },
} as const;

/** Options for the cluster's addresses and the API key. */
const CONNECTION = {
  ...NODES,
  'api-key': { type: 'string', value: 'KEY', help: 'API key [env: EVERMIND_API_KEY]' },
} as const;

const ACQUIRE = {
  lease: {
    type: 'string',
    value: 'TIME',
    help: 'Time after which the lock expires unless it is extended, up to 24h [default: 10s]',
  },
  wait: {
    type: 'string',
    value: 'TIME',
    help: 'Maximum time to wait if the lock is held, up to 10m; 0 fails immediately [default: 5s]',
  },
  'retry-attempts': {
    type: 'string',
    value: 'N',
    help: 'Number of retries, as in the HTTP API; an alternative to --wait',
  },
  'retry-delay': { type: 'string', value: 'TIME', help: 'Delay before each retry' },
  'retry-jitter': { type: 'string', value: 'TIME', help: 'Maximum random delay added to each retry' },
  fifo: { type: 'boolean', help: 'Grant the lock in order of arrival' },
  shared: {
    type: 'boolean',
    help: 'Acquire in shared (read) mode, alongside other shared holders',
  },
  limit: { type: 'string', value: 'N', help: 'Use a semaphore with this many permits instead of a lock' },
  permits: { type: 'string', value: 'N', help: 'Number of semaphore permits to take [default: 1]' },
  'max-hold': {
    type: 'string',
    value: 'TIME',
    help: 'Maximum total time to hold the lock, including extensions',
  },
  'lock-delay': {
    type: 'string',
    value: 'TIME',
    help: 'Time for which nobody can acquire the lock after its lease expires, up to 1m',
  },
  uuid: {
    type: 'string',
    value: 'UUID',
    help: 'Holder id: 1 to 128 visible ASCII characters [default: random]',
  },
  owner: {
    type: 'string',
    value: 'TEXT',
    help: 'Owner label shown to other clients [default: user@host:pid]',
  },
  metadata: {
    type: 'string',
    value: 'JSON',
    help: 'Metadata shown to other clients: a JSON object of up to 1024 bytes',
  },
} as const;

const HOLDER = {
  uuid: { type: 'string', value: 'UUID', help: 'The uuid that `evermind lock acquire` printed' },
} as const;

const KEYS = {
  licenceKey: {
    type: 'string',
    short: 'l',
    value: 'KEY',
    help: "Licence key, issued by the cluster's operator [env: EVERMIND_LICENCE_KEY]",
  },
  // A hidden alias in kebab case, like all other options.
  'licence-key': { type: 'string' },
  ...NODES,
  ...JSON_OUTPUT,
} as const;

/** The options of each command. */
export const OPTIONS = {
  'keys create': KEYS,
  'keys delete': KEYS,
  'lock acquire': { ...ACQUIRE, ...CONNECTION, ...JSON_OUTPUT },
  'lock extend': {
    ...HOLDER,
    by: { type: 'string', value: 'TIME', help: 'Time to add to the remaining lease, for example 10s' },
    ...CONNECTION,
    ...JSON_OUTPUT,
  },
  'lock release': { ...HOLDER, ...CONNECTION, ...JSON_OUTPUT },
  'lock run': {
    ...ACQUIRE,
    adopt: {
      type: 'boolean',
      help: 'Use --uuid as given, to take over a lock already held under that uuid. By default a unique\nsuffix is added, so that two commands with the same --uuid never run at once',
    },
    'pass-api-key': {
      type: 'boolean',
      help: "Keep the API key and other Evermind credentials in the command's environment",
    },
    ...CONNECTION,
  },
} as const satisfies Record<string, Options>;

/** The name of a command. */
export type CommandName = keyof typeof OPTIONS;
