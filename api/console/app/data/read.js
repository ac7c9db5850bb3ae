// The one place that decides what a view has. No view infers that from an error.

import { useEffect, useMemo, useRef, useState } from '../ui/html.js';
import { Failure, get, pause } from './api.js';

/** The shortest interval between two reads, however often `reload` is called. */
const GAP_MS = 400;
/** The longest pause after a failure. A refusal can pass too, for example with a new log-in. */
const RETRY_MS = 2000;
/** A request counts as failed after this time, although its attempts continue. */
const SLOW_MS = 4000;
/** The pause before a read that replaces another, because a search changes with each keystroke. */
const TYPING_MS = 250;

/** The readings that the page uses. The frame shows the age of the stale ones. @type {Set<Reading<any>>} */
export const readings = new Set();

/**
 * Data that is read again and again, one read at a time. Its state is one of these:
 * - `none`: nothing yet. `error` tells why, if a read has failed.
 * - `current`: `data` is from the latest read, at the time `at`.
 * - `stale`: `data` is from the time `at`, and `error` tells why there is nothing newer.
 * - `refused`: `error` is the server's reason, and there is no data.
 * @template T
 */
export class Reading {
  /** @type {'none' | 'current' | 'stale' | 'refused'} */
  state = 'none';
  /** @type {T | undefined} */
  data;
  /** @type {Failure | undefined} */
  error;
  at = 0;
  /** Starts the next read early. */
  reload = () => {};
  #staleAt = 0;
  #onChange;
  #end = new AbortController();
  signal = this.#end.signal;

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.#onChange = onChange;
  }

  /** The time for timers. It stops while the data is stale, because a holder may have left since. */
  get now() {
    return this.state === 'stale' ? this.#staleAt : Date.now();
  }

  /** The time to add to a duration in `data`, in ms. */
  get age() {
    return this.now - this.at;
  }

  /** @param {T} data */
  set(data) {
    if (this.signal.aborted) return;
    Object.assign(this, { state: 'current', data, at: Date.now(), error: undefined });
    this.#onChange();
  }

  /** @param {Failure} error */
  fail(error) {
    if (this.signal.aborted || (error.isTransient && this.state === 'refused')) return;
    if (!error.isTransient) {
      Object.assign(this, { state: 'refused', data: undefined });
    } else if (this.state === 'current') {
      this.state = 'stale';
      this.#staleAt = Date.now();
    }
    this.error = error;
    this.#onChange();
  }

  /** Sends one request of a read. A lock without a holder is `null`. @param {string} path @param {Record<string, string>} [headers] @returns {Promise<any>} */
  get = async (path, headers) => {
    const timer = setTimeout(() => this.fail(new Failure(0, this.error?.message ?? 'The server has not responded yet.')), SLOW_MS);
    try {
      return await get(path, this.signal, headers);
    } catch (error) {
      if (error instanceof Failure && error.code === 'lock_not_found') return null;
      throw error;
    } finally {
      clearTimeout(timer);
    }
  };

  /** Runs `read` every `everyMs` while the page is visible, until `stop`. @param {(reading: Reading<T>) => Promise<T>} read @param {number} everyMs */
  async start(read, everyMs, delayMs = 0) {
    readings.add(this);
    if (delayMs > 0) await pause(delayMs);
    while (!this.signal.aborted) {
      const woken = new Promise((resolve) => (this.reload = () => resolve(undefined)));
      await read(this).then((data) => this.set(data), (error) => this.fail(error));
      const ms = Math.min(everyMs, this.error ? RETRY_MS : 2 ** 30);
      await Promise.all([pause(GAP_MS), Promise.race([woken, pause(ms)])]);
      while (document.hidden && !this.signal.aborted) await pause(GAP_MS);
    }
  }

  stop() {
    this.#end.abort();
    readings.delete(this);
  }
}

/**
 * Repeats `read` while the component is mounted. Another `id` starts from nothing, and an empty one reads nothing.
 * @template T @param {string | undefined} id @param {(reading: Reading<T>) => Promise<T>} read @returns {Reading<T>}
 */
export function useReading(id, read, everyMs = 5000) {
  const [, setVersion] = useState(0);
  const reading = useMemo(() => /** @type {Reading<T>} */ (new Reading(() => setVersion((version) => version + 1))), [id]);
  const isFirst = useRef(true);
  useEffect(() => {
    if (id) void reading.start(read, everyMs, isFirst.current ? 0 : TYPING_MS);
    isFirst.current = false;
    return () => reading.stop();
  }, [reading]);
  return reading;
}

/** Repeats one request. @template [T=any] @param {string | undefined} path @param {number} [everyMs] @returns {Reading<T>} */
export const useRead = (path, everyMs) => useReading(path, ({ get }) => get(path ?? ''), everyMs);
