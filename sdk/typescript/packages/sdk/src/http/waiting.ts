import { monotonic } from '../clock.js';
import type { Call } from './call.js';
import { type Reply, isQueued } from './exchange.js';
import type { Scope } from './scope.js';
import { type Slot, Slots, isFirst } from './slots.js';

/** Bun allows only 256 open requests in a process, including extensions and releases. */
const IS_BUN = 'Bun' in globalThis;
/** Limits the acquires of this process that wait at a server. Each keeps about two requests open. */
const waits = new Slots(IS_BUN ? 80 : 1_000);
/** Limits the non-waiting requests of the acquires that have no slot in {@link waits}. */
const polls = new Slots(IS_BUN ? 8 : 128);

/** The initial and the maximum interval between polls for a lock, in ms. It doubles each time. */
const POLL_FIRST = 50;
const POLL_MAX = 30_000;

/** Sends a call with retries. See `failover`. */
type Run = (call: Call, scope: Scope, claim?: () => boolean) => Promise<Reply>;

/**
 * Runs an acquire that can wait, within the limits on open requests. `tenant` qualifies its keys.
 * A batch never waits, so the call claims a slot only for a single request.
 */
export async function runWaiting(call: Call, scope: Scope, tenant: string, run: Run): Promise<Reply> {
  const { key, keys } = (call.body ?? {}) as { key?: unknown; keys?: unknown };
  const end = monotonic() + (call.window ?? 0);
  let slot: Slot | undefined;
  const claim = () => (slot ??= waits.claim(tenant + String(keys ?? key), scope.wake)).granted;
  try {
    const reply = await run(call, scope, claim);
    return slot && isQueued(reply) ? await acquireWithoutSlot(call, scope, slot, end, run) : reply;
  } finally {
    if (slot) waits.leave(slot);
  }
}

/**
 * Acquires a lock while the slots are in use. Their users may be waiting for a lock that this
 * caller holds, so the call must make progress without a slot:
 *
 * 1. It tries once without waiting, which is enough for a free lock. That also settles an
 *    operation that a batch has queued, or finds its grant.
 * 2. It waits in the client. If no call waits for this lock at the server, the first one polls.
 * 3. With a slot, it waits at the server for the rest of its window. If the window ends first (at
 *    the monotonic time `end`), it returns the last refusal.
 */
async function acquireWithoutSlot(
  call: Call,
  scope: Scope,
  slot: Slot,
  end: number,
  run: Run,
): Promise<Reply> {
  const rest = () => Math.max(0, end - monotonic());
  const isGranted = () => slot.granted;
  let refusal: Reply | undefined;
  let interval = POLL_FIRST;
  while (!isGranted()) {
    if (!refusal || isFirst(slot)) {
      const poll = polls.claim(slot.name, scope.wake);
      try {
        await scope.until(rest(), () => poll.granted || isGranted());
        if (isGranted()) break;
        const body = { ...call.body, retryAttempts: 0 };
        refusal = await run({ ...call, body, window: 0, windowMax: undefined }, scope);
      } finally {
        polls.leave(poll);
      }
      if (refusal.error?.code !== 'lock_held') return refusal;
    }
    if (rest() === 0) return refusal;
    if (isFirst(slot)) {
      await scope.until(Math.min(rest(), interval), isGranted);
      interval = Math.min(interval * 2, POLL_MAX);
    } else await scope.until(rest(), () => isGranted() || isFirst(slot));
    scope.throwIfAborted();
  }
  const body = { ...call.body, retryJitter: undefined };
  return run({ ...call, body, alone: true, window: rest(), windowMax: call.windowMax ?? Infinity }, scope);
}
