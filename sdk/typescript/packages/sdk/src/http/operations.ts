import { type Moment, left, moment } from '../clock.js';
import { randomHex } from '../runtime.js';

/**
 * The maximum number of operations in flight per client id. The `Evermind-Operation` header lists
 * the finished sequence numbers between them, and allows at most 16 ranges.
 */
const IN_FLIGHT_MAX = 16;
/** Idle time in ms after which a client id is not reused, as the cluster may have expired it. */
const SILENCE_MAX = 30_000;

/** A random client id and its sequence numbers, by which the cluster deduplicates retries. */
export class Counter {
  readonly id = randomHex();
  /** The sequence numbers of the operations in flight, in ascending order. */
  readonly inFlight = new Set<number>();
  next = 1;
  /** True once the cluster has registered this client id. Requests then omit the `open` flag. */
  known = false;
  heard: Moment = moment();
}

/** Makes consecutive calls use the same client id, if it has room or the call is a clean-up. */
export interface Affinity {
  counter?: Counter | undefined;
  /** True once the calls are clean-ups, which settle their acquire only under its client id. */
  isCleanUp?: boolean;
  /** True if a request of a finished call may have reached a server. */
  wasSent: boolean;
  /** True if such a request may have taken effect, whatever the call's last response was. */
  isInDoubt: boolean;
}

/** The values of the headers `Evermind-Client` and `Evermind-Operation`. */
export interface Numbering {
  readonly client: string;
  readonly operation: string;
}

/** A write with a sequence number, so that it takes effect at most once despite retries. */
export class Operation {
  readonly #counters: Set<Counter>;
  #counter!: Counter;
  /** The unfinished sequence numbers, oldest first. Requests are sent with the last. */
  #sequences!: number[];
  readonly #count: number;
  readonly #affinity: Affinity;

  /**
   * Takes `count` sequence numbers from one of `counters`, and adds a counter if none is available.
   * A wait that is renewed needs two: see {@link Operation.renew}.
   */
  constructor(
    counters: Set<Counter>,
    count: number,
    affinity: Affinity = { wasSent: false, isInDoubt: false },
  ) {
    this.#counters = counters;
    this.#count = count;
    this.#affinity = affinity;
    this.#begin(affinity.counter);
  }

  #begin(last?: Counter): void {
    this.#counter = this.#affinity.counter = this.#choose(last);
    this.#sequences = [];
    this.renew();
  }

  #choose(last?: Counter): Counter {
    if (last && (this.#affinity.isCleanUp || last.inFlight.size + this.#count <= IN_FLIGHT_MAX)) return last;
    for (const counter of this.#counters) {
      // The monotonic clock stops while the machine sleeps, so the wall clock counts too.
      if (counter.inFlight.size === 0 && left(counter.heard) < -SILENCE_MAX) {
        this.#counters.delete(counter);
      } else if (counter.inFlight.size + this.#count <= IN_FLIGHT_MAX) {
        return counter;
      }
    }
    const counter = new Counter();
    this.#counters.add(counter);
    return counter;
  }

  /**
   * Continues with a new sequence number, and finishes the oldest. The previous number stays
   * unfinished: its requests hold a wait's queue position until the new request has arrived.
   */
  renew(): void {
    const counter = this.#counter;
    counter.inFlight.delete(this.#sequences.shift() ?? 0);
    while (this.#sequences.length < this.#count) {
      counter.inFlight.add(counter.next);
      this.#sequences.push(counter.next++);
    }
  }

  /** Returns the deduplication headers: client id, sequence number, and the finished numbers. */
  numbering(): Numbering {
    const { id, inFlight, next, known } = this.#counter;
    const [mark] = inFlight;
    // Every number between two operations in flight, or after the last, is finished.
    let settled = '';
    let before = Infinity;
    let ranges = 0;
    for (const sequence of [...inFlight, next]) {
      // Clean-ups can overfill an id. Their acquires had room, and so are in the lowest ranges.
      if (before + 1 < sequence && ++ranges <= IN_FLIGHT_MAX) settled += `,${before + 1}-${sequence - 1}`;
      before = sequence;
    }
    const open = known ? '' : ';open';
    return {
      client: id,
      operation: `${this.#sequences.at(-1)}/${mark}${settled.replace(',', ';')}${open}`,
    };
  }

  /** Records that the cluster has registered this operation's client id. */
  answered(): void {
    this.#counter.known = true;
    this.#counter.heard = moment();
  }

  /** Gives the operation a new client id and number, because the cluster has expired the old id. */
  restart(): void {
    this.#counter.known = true;
    // The other ids have probably been dropped too, and trying each would take a retry.
    if (this.#counters.delete(this.#counter)) this.#counters.clear();
    this.end();
    this.#begin();
  }

  /** Marks the operation as finished. Later requests tell the cluster not to apply it any more. */
  end(): void {
    for (const sequence of this.#sequences) this.#counter.inFlight.delete(sequence);
  }
}
