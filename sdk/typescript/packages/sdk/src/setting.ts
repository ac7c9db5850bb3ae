import { monotonic } from './clock.js';

/** The interval in ms at which a file is read while its value is in use. */
const READ_EVERY = 1_000;

export type ReadFile = (path: string, encoding: 'utf8') => string;

/** A value that may change while the client runs. */
export interface Setting<T> {
  get(): T;
  /** Reads the source now, because the value was rejected. */
  reload(): void;
}

export function fixedSetting<T>(value: T): Setting<T> {
  return { get: () => value, reload: () => undefined };
}

/**
 * Follows the content of a file. While it is missing or `parse` throws, the previous value stays.
 *
 * @throws TypeError if there is no first value.
 */
export function fileSetting<T>(path: string, readFile: ReadFile, parse: (text: string) => T): Setting<T> {
  let text: string | undefined;
  let value: T;
  let readAt: number;
  const reload = () => {
    readAt = monotonic();
    try {
      const current = readFile(path, 'utf8').trim();
      if (current !== text) value = parse(current);
      text = current;
    } catch (cause) {
      if (text === undefined)
        throw new TypeError(`cannot use ${path}: ${(cause as Error).message}`, { cause });
    }
  };
  const get = () => {
    if (monotonic() - readAt >= READ_EVERY) reload();
    return value;
  };
  reload();
  return { get, reload };
}
