import { parseArgs } from 'node:util';

import * as duration from './duration.js';
import { Failure } from './exit.js';
import { type CommandName, OPTIONS } from './options.js';

/** The parsed arguments of a command. Every error in them is a {@link Failure} with the usage exit code. */
export class Arguments {
  readonly #values: Record<string, string | boolean | undefined>;
  readonly #positionals: string[];
  readonly #command: CommandName;

  constructor(command: CommandName, words: readonly string[]) {
    this.#command = command;
    try {
      const { values, positionals } = parseArgs({
        args: [...words],
        options: OPTIONS[command],
        allowPositionals: true,
      });
      this.#values = values as Record<string, string | boolean | undefined>;
      this.#positionals = positionals;
    } catch (error) {
      // Only the first sentence: the second is about positionals and misleads.
      throw this.#invalid((error as Error).message.split('. ')[0] ?? '');
    }
  }

  /** Returns the positional arguments, and requires exactly one for each of `names`. */
  positionals(...names: string[]): string[] {
    const [missing] = names.slice(this.#positionals.length);
    if (missing !== undefined) throw this.#invalid(`${missing} is missing`);
    const [surplus] = this.#positionals.slice(names.length);
    if (surplus !== undefined) throw this.#invalid(`unexpected argument ${JSON.stringify(surplus)}`);
    return this.#positionals;
  }

  has(name: string): boolean {
    return this.#values[name] !== undefined;
  }

  flag(name: string): boolean {
    return this.#values[name] === true;
  }

  text(name: string): string | undefined {
    const value = this.#values[name];
    return typeof value === 'string' ? value : undefined;
  }

  required(name: string): string {
    const value = this.text(name);
    if (value === undefined) throw this.#invalid(`--${name} is missing`);
    return value;
  }

  /** Parses the option `name` as a duration, in ms. */
  time(name: string): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    try {
      return duration.parse(text);
    } catch (error) {
      throw this.#invalid(`--${name} ${JSON.stringify(text)}: ${(error as Error).message}`);
    }
  }

  number(name: string): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const number = Number(text);
    if (!/^\d+$/.test(text) || number >= 2 ** 32) {
      throw this.#invalid(`--${name} ${JSON.stringify(text)}: expected a whole number`);
    }
    return number;
  }

  /** Throws a usage error if the option `name` is given together with any option in `others`. */
  conflict(name: string, others: readonly string[]): void {
    const other = this.has(name) ? others.find((option) => this.has(option)) : undefined;
    if (other !== undefined) throw this.#invalid(`--${name} cannot be used with --${other}`);
  }

  #invalid(message: string): Failure {
    return Failure.usage(message, `see evermind ${this.#command} --help`);
  }
}
