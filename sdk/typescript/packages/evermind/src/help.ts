import { EXIT_CODES } from './exit.js';
import { type CommandName, type Options, OPTIONS } from './options.js';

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
  'lock acquire': { summary: 'Acquire a lock, waiting if it is held', usage: '[OPTIONS] KEY' },
  'lock extend': {
    summary: 'Extend the lease of a lock',
    usage: '[OPTIONS] --uuid UUID --by TIME KEY',
  },
  'lock release': { summary: 'Release a lock', usage: '[OPTIONS] --uuid UUID KEY' },
  'lock run': {
    summary: 'Run a command while holding a lock',
    usage: '[OPTIONS] KEY -- COMMAND…',
    details: `\
The lock is extended for as long as the command runs. The command behaves as it does under \`env\`: at a
terminal, with signals, in scripts and pipelines. Its environment has the name of the lock in
EVERMIND_LOCK_KEY and the fencing token in EVERMIND_FENCING_TOKEN.

If the lock cannot be extended, or if this process dies, the command and every process that it started
receive SIGTERM, and SIGKILL before the lease expires. When the command exits, processes that it left
running are terminated in the same way and listed on stderr; then the lock is released. A daemon in its
own session is listed but keeps running, and so is a process of another user.

Node.js hides which signals were ignored at the start: only nohup is recognised. Outside Linux the
command has no controlling terminal, and Ctrl-Z stops it with its process group.`,
  },
};

/** The column at which the descriptions start in the help text. */
const COLUMN = 24;

/** The general help, or the help of one command. */
export function help(name?: CommandName): string {
  if (name === undefined) return overview();
  const { summary, usage, details } = TEXTS[name];
  const options: Options = OPTIONS[name];
  const hasTime = Object.values(options).some(({ value }) => value === 'TIME');
  const parts = [
    `${summary}.`,
    `Usage: evermind ${name} ${usage}`,
    details,
    `Options:\n${Object.entries(options).map(line).join('')}`.trimEnd(),
    hasTime && 'A TIME is a whole number and ms, s, m or h, for example 1500ms, 30s or 10m.',
    EXIT_CODES,
  ];
  return parts.filter(Boolean).join('\n\n');
}

function overview(): string {
  const commands = Object.entries(TEXTS).map(([name, { summary }]) => `  ${name.padEnd(14)}${summary}`);
  return `\
Distributed locks that survive the loss of a node: the client commands of Evermind.

Usage: evermind COMMAND

Commands:
${commands.join('\n')}

Options:
  -h, --help      Print help, also for a command
  -V, --version   Print the version`;
}

function line([name, { short, value, help }]: [string, Options[string]]): string {
  if (help === undefined) return '';
  const flag = `  ${short ? `-${short}, ` : ''}--${name}${value ? ` ${value}` : ''}`;
  // A long flag gets its own line.
  const start = flag.length < COLUMN ? flag.padEnd(COLUMN) : `${flag}\n${' '.repeat(COLUMN)}`;
  return `${start}${help.replaceAll('\n', `\n${' '.repeat(COLUMN)}`)}\n`;
}
