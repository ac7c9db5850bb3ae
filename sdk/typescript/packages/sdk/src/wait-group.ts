/** Counts running tasks, so that a closing client can wait for them. */
export class WaitGroup {
  #count = 0;
  #onIdle: (() => void) | undefined;

  add(): void {
    this.#count += 1;
  }

  done(): void {
    this.#count -= 1;
    if (this.#count === 0) this.#onIdle?.();
  }

  /** Resolves when no task runs, or after `ms`. Supports one caller at a time. */
  idle(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, Math.max(0, ms));
      this.#onIdle = () => {
        clearTimeout(timer);
        resolve();
      };
      if (this.#count === 0) this.#onIdle();
    });
  }
}
