import { monotonic } from '../clock.js';
import type { Endpoints } from './endpoints.js';
import type { Fetch } from './exchange.js';
import { later } from '../timers.js';

/** Interval between probes while the client is in use, in ms. */
const MEASURE_EVERY = 60_000;
/** Probe timeout in ms. A node that does not respond in time is tried last. */
const PROBE_TIMEOUT = 2_000;

/** Keeps the endpoints sorted: the preferred region first, then by round-trip time. */
export class Nearest {
  readonly #region: string;
  #measured = -Infinity;

  constructor(region: string) {
    this.#region = region;
  }

  /**
   * Probes every endpoint in the background, at most once a minute. Sorts the nodes of the region
   * first, then by round-trip time.
   */
  measure(endpoints: Endpoints, fetch: Fetch): void {
    const now = monotonic();
    if (now - this.#measured < MEASURE_EVERY) return;
    this.#measured = now;
    const distances = endpoints.urls('/readyz').map((url) => distance(url, this.#region, fetch));
    void Promise.all(distances).then((all) => {
      endpoints.sort(all);
    });
  }
}

/**
 * Returns the round-trip time in ms, plus a penalty for a node in another region; Infinity for a
 * node that is not ready.
 */
async function distance(url: string, region: string, fetch: Fetch): Promise<number> {
  const stop = new AbortController();
  const cancel = later(PROBE_TIMEOUT, () => {
    stop.abort();
  });
  try {
    let sent = 0;
    let elsewhere = false;
    // The first request may have to open a connection.
    for (let round = 0; round < 2; round += 1) {
      sent = monotonic();
      const response = await fetch(url, { method: 'GET', headers: {}, body: null, signal: stop.signal });
      await response.text();
      if (!response.ok) return Infinity;
      elsewhere = response.headers.get('Evermind-Region') !== region;
    }
    return monotonic() - sent + (elsewhere ? PROBE_TIMEOUT : 0);
  } catch {
    return Infinity;
  } finally {
    cancel();
  }
}
