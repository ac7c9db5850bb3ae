import { Failure, hedge, pause, query } from './api.js';

/** @import { Reading } from './read.js' */
/** @import { DatedEvent, Params, Schemas } from './types.js' */

/** The duration of a poll without events. It ends before `hedge` sends a second copy. */
const WAIT_MS = 1000;
/** The pause after a poll, in which events collect. */
const GAP_MS = 200;
/** A hidden page polls without waiting, because all tabs share 6 connections to a host. */
const HIDDEN_GAP_MS = 1000;

/**
 * Delivers the lock events after the cursor `params.after` until `reading` stops. Long polling passes
 * proxies that buffer, and reveals a silent node within 2 s; any node accepts the next poll.
 * Rejects if the caller must start again, for example because the cursor is too old.
 * @param {Reading<any>} reading @param {string} path @param {Params} params
 * @param {(events: DatedEvent[]) => unknown} onPoll Called after each poll, also without events.
 */
export async function follow(reading, path, { after, ...params }, onPoll) {
  const { signal } = reading;
  let failures = 0;
  while (!signal.aborted) {
    /** @type {Schemas['LockEvents']} */
    let batch;
    try {
      const wait = failures > 1 || document.hidden ? 0 : WAIT_MS;
      batch = await hedge(path + query({ ...params, after, wait }), signal);
    } catch (error) {
      const failure = /** @type {Failure} */ (error);
      // A node that has just restarted lacks events that the other nodes still have.
      const isGone = failure.code === 'cursor_gone';
      if (isGone && failures >= 2) throw new Failure(0, 'The console has missed events, and reads everything again.');
      if (!isGone && !failure.isTransient) throw error;
      // A poll that timed out has already taken 5 s.
      if (!isGone && (failures > 0 || Date.now() - reading.at > 5 * WAIT_MS)) reading.fail(failure);
      await pause(Math.min(2000, 25 * 2 ** ++failures));
      continue;
    }
    if (signal.aborted) return;
    failures = 0;
    after = batch.cursor;
    // Cluster time skips outages, so no offset to the browser's clock outlasts its batch.
    const { events, clusterMs: nowMs = 0 } = batch;
    const now = Date.now();
    await onPoll(events.map((event) => ({ ...event, at: now - Math.max(0, nowMs - (event.clusterMs ?? nowMs)) })));
    if (events.length < 200) await pause(document.hidden ? HIDDEN_GAP_MS : GAP_MS);
  }
}
