import { monotonic } from '../clock.js';
import type { Endpoint } from './endpoint.js';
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
  readonly #endpoints: Endpoints;
  readonly #send: Send;
  #measured = -Infinity;
  /** The functions that end the probes in progress. */
  readonly #probes = new Set<() => void>();

  constructor(region: string, endpoints: Endpoints, send: Send) {
    this.#region = region;
    this.#endpoints = endpoints;
    this.#send = send;
  }

  /**
   * Probes every endpoint in the background, at most once a minute. Sorts the nodes of the region
   * first, then by round-trip time.
   */
  measure(): void {
    const { all } = this.#endpoints;
    const now = monotonic();
    if (now - this.#measured < MEASURE_EVERY || all.some(({ isResolving }) => isResolving)) return;
    this.#measured = now;
    const probes = all.map(async (endpoint) => ({ endpoint, distance: await this.#distance(endpoint) }));
    void Promise.all(probes).then((results) => {
      const ready = results.filter(({ distance }) => distance < Infinity);
      ready.sort((a, b) => b.distance - a.distance);
      for (const { endpoint } of ready) this.#endpoints.prefer(endpoint);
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
  async #distance(endpoint: Endpoint): Promise<number> {
    let sent = 0;
    let elsewhere = false;
    // The first request may have to open a connection.
    for (let round = 0; round < 2; round += 1) {
      sent = monotonic();
      const response = await this.#probe(endpoint);
      if (response?.status !== 200) return Infinity;
      elsewhere = response.header('evermind-region') !== this.#region;
    }
    return monotonic() - sent + (elsewhere ? PROBE_TIMEOUT : 0);
  }

  #probe(endpoint: Endpoint): Promise<HttpResponse | undefined> {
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
      const cancel = this.#send(
        { endpoint, lane: 'waits', path: '/readyz', method: 'GET', headers: {}, body: null },
        done,
      );
      const stopTimer = later(PROBE_TIMEOUT, end);
      this.#probes.add(end);
    });
  }
}
