/** The interval in ms after which an unused timer is dropped. */
const INTERVAL = 1_000;

/** The result of `setTimeout` in Node and Bun. Other runtimes return a number. */
interface Timer {
  ref?: () => void;
  unref?: () => void;
}

let users = 0;
/** One timer for all users, because a timer for each would slow down short routines. */
let timer: ReturnType<typeof setTimeout> | undefined;

function renew(): void {
  timer = users > 0 ? setTimeout(renew, INTERVAL) : undefined;
}

/** Keeps the process running until {@link allowExit} has been called as often. */
export function keepRunning(): void {
  if (++users > 1) return;
  if (timer === undefined) renew();
  else (timer as unknown as Timer).ref?.();
}

/** Undoes one call of {@link keepRunning}. */
export function allowExit(): void {
  if (--users > 0) return;
  const handle = timer as unknown as Timer;
  if (handle.unref) handle.unref();
  else {
    clearTimeout(timer);
    timer = undefined;
  }
}
