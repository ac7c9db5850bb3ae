import type { Arguments } from './arguments.js';
import { EXIT, Failure } from './exit.js';

/** Returns the node URLs from `--url` or `EVERMIND_BASE_URL`, or undefined if neither is set. */
export function endpoints(args: Arguments): string[] | undefined {
  const variable = process.env['EVERMIND_BASE_URL'];
  const text = args.text('url') ?? (variable?.trim() ? variable : undefined);
  const urls = text?.split(',').filter((url) => url.trim() !== '');
  if (urls?.length === 0) throw Failure.usage('no endpoint given', 'set --url or EVERMIND_BASE_URL');
  return urls;
}

/** Runs `call`, and reports an endpoint that the client rejects as a usage error. */
export async function withEndpoints<T>(call: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (error) {
    throw invalidEndpoint(error);
  }
}

function invalidEndpoint(error: unknown): unknown {
  if (!(error instanceof TypeError)) return error;
  return new Failure(error.message, EXIT.usage, 'example: --url http://127.0.0.1:7601');
}
