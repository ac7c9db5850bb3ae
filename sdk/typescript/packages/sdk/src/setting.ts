import { monotonic } from './clock.js';
import type { EvermindError } from './errors.js';

/** The interval in ms at which a file is read while its value is in use. */
const READ_INTERVAL = 1_000;

/** The largest file, in bytes. */
const BYTES_MAX = 4 << 20;

/** The subset of `node:fs` that settings use. */
export interface Files {
  openSync(path: string, flags: 'r'): number;
  readSync(descriptor: number, buffer: Uint8Array): number;
  closeSync(descriptor: number): void;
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
 * @throws TypeError if there is no first value. It has `name` in place of the path, which may be a
 *   misplaced secret.
 */
export function fileSetting<T>(
  name: string,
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
      const current = readText(files, path);
      if (current !== text) value = parse(current, text);
      text = current;
    } catch (cause) {
      if (text === undefined)
        throw new TypeError(`cannot use ${name}: ${(cause as Error).message}`, { cause });
    }
  };
  const get = () => {
    if (monotonic() - readAt >= READ_INTERVAL) reload();
    return value;
  };
  reload();
  return { get, reload };
}

/** Returns the text of a file in UTF-8, without byte order marks and indentation. */
function readText(files: Files, path: string): string {
  const decoder = new TextDecoder();
  const chunk = new Uint8Array(16_384);
  let text = '';
  let size = 0;
  let descriptor, failure;
  try {
    descriptor = files.openSync(path, 'r');
    for (let count = 1; count && size <= BYTES_MAX; size += count) {
      count = files.readSync(descriptor, chunk);
      text += decoder.decode(chunk.subarray(0, count), { stream: count > 0 });
    }
  } catch (error) {
    // The message of this error quotes the path.
    failure = (error as { code?: string }).code ?? (error as Error).name;
  }
  if (descriptor !== undefined) files.closeSync(descriptor);
  if (size > BYTES_MAX) failure = 'it is larger than 4 MiB';
  if (text.includes('\ufffd')) failure ??= 'it is not UTF-8 text; hint: save it as UTF-8, not as UTF-16';
  if (failure) throw new Error(failure);
  // A bundle that was joined from several files has a mark for each.
  return text.replace(/^[\ufeff \t]+/gm, '').trim();
}
