import { buffer } from 'node:stream/consumers';

import {
  type ApiKeyOptions,
  createApiKey,
  deleteApiKey,
  EvermindError,
  OutcomeUnknownError,
} from '@evermind-sh/sdk';

import { Arguments } from './arguments.js';
import { endpoints, withEndpoints } from './connection.js';
import { EXIT, Failure } from './exit.js';
import { escape, write, writeJson } from './output.js';
import { findMistake, type SecretKind } from './secret.js';

/** `evermind keys create`: writes only the new API key to stdout. */
export async function create(words: readonly string[]): Promise<void> {
  const args = new Arguments('keys create', words);
  args.positionals();
  const options = licenceOptions(args);
  await withJsonErrors(args, async () => {
    const created = await withEndpoints(() => createApiKey(options));
    process.stderr.write(
      `created ${escape(created.id)}; save the key now, it is shown only once\n` +
        'hint: `evermind keys delete -` reads a key from stdin and deletes it\n',
    );
    await (args.flag('json') ? writeJson(created) : write(`${created.apiKey}\n`));
  }).catch((error: unknown) => {
    if (!OutcomeUnknownError.is(error)) throw error;
    const hint = 'if it was created, its secret is lost: ask the operator to check, then create another';
    throw new Failure(error.message, EXIT.unavailable, hint, { cause: error });
  });
}

/** `evermind keys delete API_KEY` */
export async function remove(words: readonly string[]): Promise<void> {
  const args = new Arguments('keys delete', words);
  const [given = ''] = args.positionals('API_KEY');
  const options = licenceOptions(args);
  const apiKey = checked('apiKey', given === '-' ? await fromStdin() : given.trim());
  await withJsonErrors(args, async () => {
    const deleted = await withEndpoints(() => deleteApiKey({ ...options, apiKey }));
    if (deleted) {
      const keys = deleted.longLocks.map(({ key }) => escape(key)).join(', ');
      process.stderr.write(
        `warning: these long locks of the API key stay held: ${keys}${deleted.complete ? '' : ', and possibly more'}\n` +
          'hint: `evermind lock break KEY --now --reason TEXT` releases one\n',
      );
    }
    await (args.flag('json')
      ? writeJson({ deleted: true, ...deleted })
      : write('deleted: every node rejects this API key now\n'));
  });
}

function licenceOptions(args: Arguments): ApiKeyOptions {
  const given =
    args.text('licenceKey') ?? args.text('licence-key') ?? process.env['EVERMIND_LICENCE_KEY'] ?? '';
  const licenceKey = given.trim();
  if (licenceKey === '') {
    throw Failure.usage(
      'no licence key given',
      'set --licenceKey or EVERMIND_LICENCE_KEY; the operator issues a key with `evermind licences create`, `evermind dev --json` prints one',
    );
  }
  return { licenceKey: checked('licenceKey', licenceKey), endpoint: endpoints(args) };
}

/** Rejects a mistyped key before it is sent. */
function checked(kind: SecretKind, key: string): string {
  const mistake = findMistake(kind, key);
  if (mistake) throw Failure.usage(mistake.message, mistake.hint);
  return key;
}

/** Reads the key from stdin, because other users can see a command line. */
async function fromStdin(): Promise<string> {
  if (process.stdin.isTTY) {
    process.stderr.write('reading the API key from stdin; finish with Enter and Ctrl-D\n');
  }
  const key = (await buffer(process.stdin)).toString('utf8').trim();
  if (key === '') {
    throw Failure.usage('no API key on stdin', 'example: evermind keys delete - < key-file');
  }
  return key;
}

/** Runs a command. With --json, also prints the body of an error response. */
async function withJsonErrors(args: Arguments, command: () => Promise<void>): Promise<void> {
  try {
    await command();
  } catch (error) {
    if (args.flag('json') && EvermindError.is(error) && error.body !== undefined) await writeJson(error.body);
    throw error;
  }
}
