#!/usr/bin/env node
import packageJson from '../package.json' with { type: 'json' };
import { Failure } from './exit.js';
import { help } from './help.js';
import * as keys from './keys.js';
import * as lock from './lock.js';
import type { CommandName } from './options.js';
import { ignoreErrors, write } from './output.js';
import { run } from './run.js';
import { watch, WATCH } from './watch.js';

const COMMANDS: Record<CommandName, (words: readonly string[]) => Promise<void>> = {
  'keys create': keys.create,
  'keys delete': keys.remove,
  'lock acquire': lock.acquire,
  'lock extend': lock.extend,
  'lock release': lock.release,
  'lock run': run,
};

async function main(words: readonly string[]): Promise<void> {
  const [first = '', second = ''] = words;
  const typed = `${first} ${second}`;
  const name = Object.hasOwn(COMMANDS, typed) ? (typed as CommandName) : undefined;
  // The words after -- belong to the child command.
  const own = words.includes('--') ? words.slice(0, words.indexOf('--')) : words;
  if (own.includes('--help') || own.includes('-h') || first === 'help') return write(`${help(name)}\n`);
  if (first === '--version' || first === '-V') return write(`evermind ${packageJson.version}\n`);
  if (name === undefined) {
    const message =
      words.length === 0 ? 'no command given' : `unknown command ${JSON.stringify(typed.trim())}`;
    throw Failure.usage(message, 'see evermind --help');
  }
  return COMMANDS[name](words.slice(2));
}

const [first, mark = ''] = process.argv.slice(2);
ignoreErrors();
if (first === WATCH) void watch(mark);
else {
  main(process.argv.slice(2)).catch((error: unknown) => {
    Failure.of(error).report();
  });
}
