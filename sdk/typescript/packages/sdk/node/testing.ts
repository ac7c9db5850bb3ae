import { spawn } from 'node:child_process';
import { devNull } from 'node:os';
import { createInterface } from 'node:readline';
import { clearTimeout, setTimeout } from 'node:timers';

import { variable } from '../src/client/environment.js';

/** The time in ms for a server to start. */
const START_MAX = 60_000;
/** The characters at the end of the server's log that an error quotes. */
const LOG_MAX = 4_096;

/** Options of {@link startServer}. */
export interface TestServerOptions {
  /** The path of the server. Default: the variable `EVERMIND_BIN`, or else `evermind` in the `PATH`. */
  readonly binary?: string | undefined;
}

/** A running server, which also serves as the options of a client: `new Evermind(server)`. */
export interface TestServer extends AsyncDisposable {
  readonly endpoint: readonly string[];
  readonly apiKey: string;
  /** Stops the server, and deletes its data. `await using` calls it too. */
  readonly stop: () => Promise<void>;
}

/**
 * Starts an empty one-node cluster on a free port, for tests with any framework.
 *
 * @throws Error if the binary is missing, or the server is not ready within 60 s.
 */
export async function startServer(options: TestServerOptions = {}): Promise<TestServer> {
  const binary = options.binary ?? variable('EVERMIND_BIN') ?? 'evermind';
  // The server must not read the user's settings, and the user's commands must not find it.
  const inherited = Object.entries(process.env).filter(
    ([name]) => !name.startsWith('EVERMIND_') || name === 'EVERMIND_WORKER_THREADS',
  );
  const env = { ...Object.fromEntries(inherited), XDG_CONFIG_HOME: devNull, XDG_RUNTIME_DIR: devNull };
  const server = spawn(binary, ['dev', '--json', '--port', '0', '--nodes', '1'], { env });
  let log = '';
  server.stderr.setEncoding('utf8').on('data', (text: string) => (log = (log + text).slice(-LOG_MAX)));
  server.on('error', ({ message }) => (log = `${message}\nhint: install evermind, or set EVERMIND_BIN`));

  const kill = () => server.kill();
  process.once('exit', kill);
  const closed = new Promise((resolve) => server.once('close', resolve)).then(() => {
    process.off('exit', kill);
  });
  const timer = setTimeout(kill, START_MAX);
  const ready = new Promise<string>((resolve) => createInterface(server.stdout).once('line', resolve));
  const line = await Promise.race([ready, closed]);
  clearTimeout(timer);
  if (typeof line !== 'string') throw new Error(`evermind dev did not start: ${log}`);

  const { endpoints, apiKey } = JSON.parse(line) as { endpoints: string[]; apiKey: string };
  const stop = () => {
    kill();
    return closed;
  };
  // Without the symbol, as in Jest 29, the method would have the name "undefined".
  const { asyncDispose } = Symbol as { asyncDispose?: symbol };
  const started = { endpoint: endpoints, apiKey, stop, ...(asyncDispose && { [asyncDispose]: stop }) };
  // A client would reject `stop` as an unknown option.
  return Object.defineProperty(started, 'stop', { enumerable: false }) as typeof started & AsyncDisposable;
}
