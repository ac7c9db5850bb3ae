import { EvermindError } from '@evermind-sh/sdk';

import { acquireOptions } from './acquire-options.js';
import { Arguments } from './arguments.js';
import { client } from './connection.js';
import * as duration from './duration.js';
import { withNotice, write, writeJson } from './output.js';

/** `evermind lock acquire KEY` */
export function acquire(words: readonly string[]): Promise<void> {
  const args = new Arguments('lock acquire', words);
  const [key = ''] = args.positionals('KEY');
  const request = acquireOptions(key, args);
  const evermind = client(args);
  return print(args, async () => {
    const grant = await withNotice(key, evermind.acquire(request));
    const lines = [
      `acquired ${key}`,
      `uuid   ${grant.config.uuid}`,
      `token  ${grant.fencingToken}`,
      ...(grant.fenceFrom === undefined ? [] : [`fence  from ${grant.fenceFrom}`]),
      `lease  ${duration.show(grant.expiresIn)} left`,
    ];
    return { body: grant, text: `${lines.join('\n')}\n` };
  });
}

/** `evermind lock extend KEY --uuid UUID --by TIME` */
export function extend(words: readonly string[]): Promise<void> {
  const args = new Arguments('lock extend', words);
  const [key = ''] = args.positionals('KEY');
  const uuid = args.required('uuid');
  args.required('by');
  const extendBy = args.time('by') ?? 0;
  const evermind = client(args);
  return print(args, async () => {
    const body = await evermind.extend({ key, uuid, extendBy });
    const lines = [
      `extended ${key}`,
      `token  ${body.fencingToken}`,
      `lease  ${duration.show(body.expiresIn)} left`,
    ];
    return { body, text: `${lines.join('\n')}\n` };
  });
}

/** `evermind lock release KEY --uuid UUID`: also cancels a wait. */
export function release(words: readonly string[]): Promise<void> {
  const args = new Arguments('lock release', words);
  const [key = ''] = args.positionals('KEY');
  const uuid = args.required('uuid');
  const evermind = client(args);
  return print(args, async () => ({
    body: await evermind.release({ key, uuid }),
    text: `released ${key}\n`,
  }));
}

/** Prints the response, as text or as JSON. With --json, also prints the body of an error response. */
async function print(args: Arguments, call: () => Promise<{ body: object; text: string }>): Promise<void> {
  const json = args.flag('json');
  try {
    const { body, text } = await call();
    await (json ? writeJson(body) : write(text));
  } catch (error) {
    if (json && EvermindError.is(error) && error.body !== undefined) await writeJson(error.body);
    throw error;
  }
}
