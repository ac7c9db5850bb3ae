import { monotonic } from '../clock.js';
import type { Endpoints } from './endpoints.js';
import type { HttpResponse, Send } from './exchange.js';
import { later } from '../timers.js';

/** Interval between probes while the client is in use, in ms. */
const MEASURE_EVERY = 60_000;
/** Probe timeout in ms. A node that does not respond in time is tried last. */
const PROBE_TIMEOUT = 2_000;

/** Keeps the endpoints sorted: the preferred region first, then by round-trip time. */
export class Nearest {
  readonly #region: string;
  #measured = -Infinity;
  /** The functions that end the probes in progress. */
  readonly #probes = new Set<() => void>();

  constructor(region: string) {
    this.#region = region;
  }

  /**
   * Probes every endpoint in the background, at most once a minute. Sorts the nodes of the region
   * first, then by round-trip time.
   */
  measure(endpoints: Endpoints, send: Send): void {
    const now = monotonic();
    if (now - this.#measured < MEASURE_EVERY) return;
    this.#measured = now;
    const distances = endpoints.urls.map((base) => this.#distance(base, send));
    void Promise.all(distances).then((all) => {
      endpoints.sort(all);
    });
  }

  /** Cancels the probes in progress. */
  stop(): void {
    for (const end of this.#probes) end();
  }

  /**
   * Returns the round-trip time in ms, plus a penalty for a node in another region; Infinity for a
   * node that is not ready.
   */
  async #distance(base: string, send: Send): Promise<number> {
    let sent = 0;
    let elsewhere = false;
    // The first request may have to open a connection.
    for (let round = 0; round < 2; round += 1) {
      sent = monotonic();
      const response = await this.#probe(base, send);
      if (response?.status !== 200) return Infinity;
      elsewhere = response.header('evermind-region') !== this.#region;
    }
    return monotonic() - sent + (elsewhere ? PROBE_TIMEOUT : 0);
  }

  #probe(base: string, send: Send): Promise<HttpResponse | undefined> {
    return new Promise((resolve) => {
      const done = (response?: HttpResponse) => {
        this.#probes.delete(end);
        stopTimer();
        resolve(response);
      };
      const end = () => {
        done();
        cancel();
      };
      const cancel = send({ base, path: '/readyz', method: 'GET', headers: {}, body: null }, done);
      const stopTimer = later(PROBE_TIMEOUT, end);
      this.#probes.add(end);
    });
  }
}
