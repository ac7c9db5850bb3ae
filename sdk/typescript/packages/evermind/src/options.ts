/** One option, for the parser and for the help text. */
export interface Option {
  readonly type: 'string' | 'boolean';
  readonly short?: string;
  /** The placeholder of its value in the help text. */
  readonly value?: string;
  /** The option's help text. If it is missing, the option is hidden from `--help`. */
  readonly help?: string;
}

/** The options of both commands, by name. */
export const OPTIONS: Readonly<Record<string, Option>> = {
  licenceKey: {
    type: 'string',
    short: 'l',
    value: 'KEY',
    help: "Licence key, issued by the cluster's operator [env: EVERMIND_LICENCE_KEY]",
  },
  // A hidden alias in kebab case, like all other options.
  'licence-key': { type: 'string' },
  url: {
    type: 'string',
    value: 'URL,…',
    help: 'Comma-separated node addresses [env: EVERMIND_BASE_URL]\nThe default is the cluster of `evermind dev` on this machine',
  },
  json: { type: 'boolean', help: "Print the server's response as JSON" },
};

/** The name of a command. */
export type CommandName = 'keys create' | 'keys delete';
