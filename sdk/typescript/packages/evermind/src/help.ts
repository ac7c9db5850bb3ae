import { EXIT_CODES } from './exit.js';
import { type CommandName, type Option, OPTIONS } from './options.js';

/** The parts of a command's help other than its options. */
interface Text {
  readonly summary: string;
  /** The arguments in the command's usage line. */
  readonly usage: string;
  readonly details?: string;
}

const TEXTS: Readonly<Record<CommandName, Text>> = {
  'keys create': {
    summary: 'Create an API key and print it (shown only once)',
    usage: '[OPTIONS]',
    details: 'Only the key is written to stdout: export EVERMIND_API_KEY=$(evermind keys create)',
  },
  'keys delete': {
    summary: 'Delete an API key',
    usage: '[OPTIONS] API_KEY',
    details: `\
API_KEY can be -, which reads it from stdin, because other users can see a command line. Every node
rejects the key from then on. Deleting a key twice is not an error.`,
  },
};

/** The column at which the descriptions start in the help text. */
const COLUMN = 24;

/** The general help, or the help of one command. */
export function help(name?: CommandName): string {
  if (name === undefined) return overview();
  const { summary, usage, details } = TEXTS[name];
  const parts = [
    `${summary}.`,
    `Usage: evermind ${name} ${usage}`,
    details,
    `Options:\n${Object.entries(OPTIONS).map(line).join('')}`.trimEnd(),
    EXIT_CODES,
  ];
  return parts.filter(Boolean).join('\n\n');
}

function overview(): string {
  const commands = Object.entries(TEXTS).map(([name, { summary }]) => `  ${name.padEnd(14)}${summary}`);
  return `\
Distributed locks that survive the loss of a node. The server's binary is not installed for this
platform, so only these commands are available.

Usage: evermind COMMAND

Commands:
${commands.join('\n')}

Options:
  -h, --help      Print help, also for a command
  -V, --version   Print the version`;
}

function line([name, { short, value, help }]: [string, Option]): string {
  if (help === undefined) return '';
  const flag = `  ${short ? `-${short}, ` : ''}--${name}${value ? ` ${value}` : ''}`;
  // A long flag gets its own line.
  const start = flag.length < COLUMN ? flag.padEnd(COLUMN) : `${flag}\n${' '.repeat(COLUMN)}`;
  return `${start}${help.replaceAll('\n', `\n${' '.repeat(COLUMN)}`)}\n`;
}
