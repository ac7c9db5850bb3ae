/** The calls that use or await slots under one name. */
interface Line {
  used: number;
  readonly queue: Set<Slot>;
}

/** A call's claim to a slot. */
export interface Slot {
  /** True once the call has the slot. */
  granted: boolean;
  readonly name: string;
  readonly line: Line;
  /** Called when the slot is granted, or when {@link isFirst} becomes true. */
  wake?: () => void;
}

/**
 * A semaphore that is shared fairly among names. A name gets another slot only while it uses fewer
 * than remain free, so it takes at most half. Calls with the same name are served in order.
 */
export class Slots {
  #free: number;
  readonly #lines = new Map<string, Line>();
  /** The lines with a queue, in the order of their turns. */
  readonly #waiting = new Set<Line>();

  constructor(count: number) {
    this.#free = count;
  }

  /** Takes a slot, or queues for one. Call {@link leave} exactly once in both cases. */
  claim(name: string): Slot {
    let line = this.#lines.get(name);
    if (!line) this.#lines.set(name, (line = { used: 0, queue: new Set() }));
    const slot = { granted: false, name, line };
    if (line.queue.size === 0 && line.used < this.#free) this.#grant(slot);
    else {
      line.queue.add(slot);
      this.#waiting.add(line);
    }
    return slot;
  }

  /** Frees the slot, or leaves the queue. */
  leave(slot: Slot): void {
    const { line } = slot;
    if (slot.granted) {
      line.used -= 1;
      this.#free += 1;
      this.#serve();
    } else line.queue.delete(slot);
    const [next] = line.queue;
    if (next) next.wake?.();
    else {
      this.#waiting.delete(line);
      if (line.used === 0) this.#lines.delete(slot.name);
    }
  }

  #serve(): void {
    for (const line of this.#waiting) {
      if (this.#free === 0) return;
      const [next] = line.queue;
      if (!next || line.used >= this.#free) continue;
      line.queue.delete(next);
      // The line's next turn comes after all other lines.
      this.#waiting.delete(line);
      if (line.queue.size > 0) this.#waiting.add(line);
      this.#grant(next);
      next.wake?.();
    }
  }

  #grant(slot: Slot): void {
    slot.granted = true;
    slot.line.used += 1;
    this.#free -= 1;
  }
}

/** Returns true if no call with this name has a slot, and this claim is the next to get one. */
export function isFirst(slot: Slot): boolean {
  const [first] = slot.line.queue;
  return slot.line.used === 0 && first === slot;
}
