import { monotonic } from './clock.js';
import type { EvermindError } from './errors.js';
import { redact } from './http/secrets.js';

/** The interval in ms at which a file is read while its value is in use. */
const READ_INTERVAL = 1_000;

/** The subset of `node:fs` that settings use. */
export interface Files {
  readFileSync(path: string, encoding: 'utf8'): string;
  statSync(path: string): { isFile(): boolean };
}

/** A value that may change while the client runs. */
export interface Setting<T> {
  get(): T;
  /** Reads the source again, because the value was rejected. */
  reload(rejected?: T): void;
  /** Only in an asynchronous source: runs `task` once there is a usable value, or the source has failed. */
  whenReady?(task: () => void): void;
  /** Only in an asynchronous source: returns the reason why there is no usable value, if it has failed. */
  error?(): EvermindError | undefined;
}

export function fixedSetting<T>(value: T): Setting<T> {
  return { get: () => value, reload: () => undefined };
}

/**
 * Follows the content of a file. While it is missing or `parse` throws, the previous value stays.
 *
 * @throws TypeError if there is no first value.
 */
export function fileSetting<T>(
  path: string,
  files: Files | undefined,
  parse: (text: string, previous?: string) => T,
): Setting<T> {
  let text: string | undefined;
  let value: T;
  let readAt: number;
  const reload = () => {
    readAt = monotonic();
    try {
      if (!files) throw new Error('this runtime has no files');
      // A pipe would block the event loop until it has a writer again.
      if (text !== undefined && !files.statSync(path).isFile()) return;
      const current = files.readFileSync(path, 'utf8').trim();
      if (current !== text) value = parse(current, text);
      text = current;
    } catch (cause) {
      if (text === undefined) throw unusable(path, cause as Error);
    }
  };
  const get = () => {
    if (monotonic() - readAt >= READ_INTERVAL) reload();
    return value;
  };
  reload();
  return { get, reload };
}

function unusable(path: string, cause: Error): TypeError {
  const message = `cannot use ${path}: ${cause.message}`;
  const redacted = redact(message, '');
  if (redacted === message) return new TypeError(message, { cause });
  return new TypeError(`${redacted}; hint: give the path of a file, not the key`);
}
