import { parseArgs } from 'node:util';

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
        options: OPTIONS,
        allowPositionals: true,
      });
      this.#values = values;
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

  flag(name: string): boolean {
    return this.#values[name] === true;
  }

  text(name: string): string | undefined {
    const value = this.#values[name];
    return typeof value === 'string' ? value : undefined;
  }

  #invalid(message: string): Failure {
    return Failure.usage(message, `see evermind ${this.#command} --help`);
  }
}
