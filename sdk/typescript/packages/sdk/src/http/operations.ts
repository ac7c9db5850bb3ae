import { type Moment, left, moment } from '../clock.js';
import { randomHex } from '../uuid.js';

/**
 * Maximum operations in flight per counter. The settled operations between them then fit into the
 * 16 ranges that a request may have.
 */
const IN_FLIGHT_MAX = 16;
/**
 * Idle time in ms after which a counter is discarded, because its record in the cluster may expire.
 */
const SILENCE_MAX = 30_000;

/** A client id and its sequence of operation numbers. */
export class Counter {
  readonly id = randomHex();
  /** In ascending order. */
  readonly inFlight = new Set<number>();
  next = 1;
  /** True once the cluster has had a record of this id. An id is opened only once. */
  known = false;
  heard: Moment = moment();
}

/** A numbered operation, which takes effect at most once however often it is sent. */
export class Operation {
  readonly #counters: Set<Counter>;
  #counter!: Counter;
  #sequence!: number;

  /** Takes a number from the client's `counters`. There are several only under high concurrency. */
  constructor(counters: Set<Counter>) {
    this.#counters = counters;
    this.#begin();
  }

  #begin(): void {
    let free: Counter | undefined;
    for (const counter of this.#counters) {
      const { inFlight, heard } = counter;
      // The monotonic clock stops while the machine sleeps, so the wall clock counts too.
      if (inFlight.size === 0 && left(heard) < -SILENCE_MAX) this.#counters.delete(counter);
      else if (inFlight.size < IN_FLIGHT_MAX) free ??= counter;
    }
    if (!free) this.#counters.add((free = new Counter()));
    this.#counter = free;
    this.#sequence = free.next++;
    free.inFlight.add(this.#sequence);
  }

  /** Returns the headers for a request sent now. They also report which operations are settled. */
  headers(): Record<string, string> {
    const { id, inFlight, next, known } = this.#counter;
    const [mark] = inFlight;
    // Between two operations in flight, and after the last, all are settled.
    let settled = '';
    let before = Infinity;
    for (const sequence of [...inFlight, next]) {
      if (before + 1 < sequence) settled += `,${before + 1}-${sequence - 1}`;
      before = sequence;
    }
    const open = known ? '' : ';open';
    return {
      'Evermind-Client': id,
      'Evermind-Operation': `${this.#sequence}/${mark}${settled.replace(',', ';')}${open}`,
    };
  }

  /** Records that the cluster has accepted the counter's id. */
  answered(): void {
    this.#counter.known = true;
    this.#counter.heard = moment();
  }

  /**
   * Renumbers the operation under another counter, because the cluster's record of this one
   * expired.
   */
  restart(): void {
    this.#counter.known = true;
    this.#counters.delete(this.#counter);
    this.end();
    this.#begin();
  }

  /** Settles the operation: once that is reported, the cluster no longer applies it. */
  end(): void {
    this.#counter.inFlight.delete(this.#sequence);
  }
}
