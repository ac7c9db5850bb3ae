#!/usr/bin/env node
import packageJson from '../package.json' with { type: 'json' };
import { findBinary, PLATFORM_PACKAGE, runBinary } from './binary.js';
import { Failure } from './exit.js';
import { help } from './help.js';
import * as keys from './keys.js';
import type { CommandName } from './options.js';
import { ignoreErrors, write } from './output.js';

/** The commands that work on every platform, also without the server's binary. */
const COMMANDS: Record<CommandName, (words: readonly string[]) => Promise<void>> = {
  'keys create': keys.create,
  'keys delete': keys.remove,
};

async function withoutBinary(words: readonly string[]): Promise<void> {
  ignoreErrors();
  const [first = '', second = ''] = words;
  const typed = `${first} ${second}`;
  const name = Object.hasOwn(COMMANDS, typed) ? (typed as CommandName) : undefined;
  // The words after -- belong to another command: exit code 0 would claim that it ran.
  const own = words.includes('--') ? words.slice(0, words.indexOf('--')) : words;
  if (own.includes('--help') || own.includes('-h') || first === 'help') return write(`${help(name)}\n`);
  if (first === '--version' || first === '-V') return write(`evermind ${packageJson.version}\n`);
  if (words.length === 0) throw Failure.usage('no command given', 'see evermind --help');
  if (name !== undefined) return COMMANDS[name](words.slice(2));
  throw Failure.usage(
    `${JSON.stringify(typed.trim())} is unknown or needs the server's binary, and ${PLATFORM_PACKAGE} is not installed`,
    'there are binaries for Linux on x64 and arm64: see docs/start/install.md in the repository. `keys create` and `keys delete` work everywhere',
  );
}

const binary = findBinary();
const words = process.argv.slice(2);
(binary === undefined ? withoutBinary(words) : runBinary(binary, words)).catch((error: unknown) => {
  Failure.of(error).report();
});
