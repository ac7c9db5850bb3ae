import { Failure, hedge, pause, query } from './api.js';

/** @import { Params, Schemas } from './types.js' */

/** The duration of a poll without events. It ends before `hedge` sends a second copy. */
const WAIT_MS = 1000;
/** The pause after a poll, in which events collect. */
const GAP_MS = 200;
/** A hidden page polls without waiting, because all tabs share 6 connections to a host. */
const HIDDEN_GAP_MS = 1000;

/**
 * Delivers the lock events after a cursor until `signal` is aborted. Long polling passes proxies
 * that buffer, and reveals a silent node within 2 s; any node accepts the next poll.
 * Rejects if the failure is permanent, for example with the code `cursor_gone`.
 * @param {{ path: string, params?: Params, after?: string, signal: AbortSignal,
 *   onEvents: (events: Schemas['LockEvent'][]) => void, onHealth?: (isLive: boolean) => void }} options
 */
export async function follow({ path, params, after, signal, onEvents, onHealth }) {
  let failures = 0;
  while (!signal.aborted) {
    /** @type {Schemas['LockEvents']} */
    let batch;
    try {
      const wait = failures > 1 || document.hidden ? 0 : WAIT_MS;
      batch = await hedge(path + query({ ...params, after, wait }), signal);
    } catch (error) {
      if (signal.aborted) return;
      // A node that has just restarted lacks events that the other nodes still have.
      if (!(error instanceof Failure && (error.isTransient || (error.code === 'cursor_gone' && failures < 2)))) throw error;
      if (++failures > 1) onHealth?.(false);
      await pause(Math.min(2000, 25 * 2 ** failures));
      continue;
    }
    if (signal.aborted) return;
    failures = 0;
    after = batch.cursor;
    onHealth?.(true);
    if (batch.events.length > 0) onEvents(batch.events);
    if (batch.events.length < 200) await pause(document.hidden ? HIDDEN_GAP_MS : GAP_MS);
  }
}
