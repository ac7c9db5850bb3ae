import { type Moment, left, moment } from '../clock.js';
import { randomHex } from '../uuid.js';

/**
 * The most operations of one counter in flight. The settled ones between them then fit into the 16 ranges that
 * a request may have.
 */
const IN_FLIGHT_MAX = 16;
/** A counter that heard nothing for this long, in ms, is not used again: the cluster may have forgotten it. */
const SILENCE_MAX = 30_000;

/** Numbers operations for the cluster, which remembers it by its id. */
export class Counter {
  readonly id = randomHex();
  /** In ascending order. */
  readonly inFlight = new Set<number>();
  next = 1;
  /** Whether the cluster knows it, or knew it once: an id is opened only once. */
  known = false;
  heard: Moment = moment();
}

/** A numbered operation: the cluster carries it out only once, however often it is sent. */
export class Operation {
  readonly #counters: Set<Counter>;
  #counter!: Counter;
  #sequence!: number;

  /** `counters`: those of one client. There is more than one only while many operations are in flight. */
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

  /** The headers of a request that is sent now. They also say which operations are settled. */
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

  /** Notes that the cluster knows the counter. */
  answered(): void {
    this.#counter.known = true;
    this.#counter.heard = moment();
  }

  /** Makes it a new operation of another counter, because the cluster has forgotten this one. */
  restart(): void {
    this.#counter.known = true;
    this.#counters.delete(this.#counter);
    this.end();
    this.#begin();
  }

  /** Settles it: the cluster no longer carries it out. */
  end(): void {
    this.#counter.inFlight.delete(this.#sequence);
  }
}
