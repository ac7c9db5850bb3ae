import { type Moment, monotonic } from '../clock.js';
import type { CallSpec } from '../http/call-spec.js';
import type { Reply } from '../http/sender.js';
import type { Transport } from '../http/transport.js';

/** A release that the leader has accepted. */
export interface Acceptance {
  readonly keys: readonly string[];
  /** Identifies the accepted request. */
  readonly sent: Moment;
  /** `ordered` if that request has confirmed the release, which then precedes all later acquires. */
  state: 'pending' | 'ordered' | 'unordered';
  readonly waiters: Set<{ wake: () => void }>;
}

/**
 * The accepted releases that are not confirmed yet. A new leader may not have them, and the client must
 * not lose an acquire to its own release.
 */
export class AcceptedReleases {
  readonly #transport: Transport;
  readonly #byKey = new Map<string, Set<Acceptance>>();

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  add(keys: readonly string[], sent: Moment): Acceptance {
    const acceptance: Acceptance = { keys, sent, state: 'pending', waiters: new Set() };
    for (const key of keys) this.#byKey.set(key, (this.#byKey.get(key) ?? new Set()).add(acceptance));
    return acceptance;
  }

  /** Records the end of a release. `sent` identifies the request that has its outcome, if any. */
  end(acceptance: Acceptance, sent: Moment | undefined): void {
    acceptance.state = sent === acceptance.sent ? 'ordered' : 'unordered';
    for (const key of acceptance.keys) {
      const pending = this.#byKey.get(key);
      pending?.delete(acceptance);
      if (pending?.size === 0) this.#byKey.delete(key);
    }
    for (const { wake } of acceptance.waiters) wake();
  }

  /** Sends an acquire of `keys` at once, and once more if it may have overtaken a release of them. */
  acquire(keys: readonly string[], spec: CallSpec): Promise<Reply> {
    const earlier: Acceptance[] = [];
    for (const key of keys) this.#byKey.get(key)?.forEach((acceptance) => earlier.push(acceptance));
    return earlier.length === 0 ? this.#transport.call(spec) : this.#acquireAfter(earlier, spec);
  }

  async #acquireAfter(earlier: readonly Acceptance[], spec: CallSpec): Promise<Reply> {
    const transport = this.#transport;
    const waitEnd = monotonic() + (spec.window ?? 0);
    const timeLeft = () => waitEnd + transport.timeout - monotonic();
    const reply = await transport.call(spec);
    if (reply.error?.code !== 'lock_held' && reply.error?.code !== 'would_deadlock') return reply;
    for (const acceptance of earlier) {
      if (acceptance.state === 'pending') await this.#waitFor(acceptance, timeLeft(), spec.signal);
      if (acceptance.state === 'pending') return reply;
    }
    if (earlier.every(({ state }) => state === 'ordered') || timeLeft() <= 0) return reply;
    return transport.call({
      ...spec,
      // The transport replaces this field if a part of the wait is left.
      body: { ...spec.body, retryAttempts: 0 },
      window: Math.max(0, waitEnd - monotonic()),
      windowMax: spec.windowMax ?? Infinity,
      timeout: Math.min(transport.timeout, timeLeft()),
    });
  }

  async #waitFor({ waiters }: Acceptance, ms: number, signal: CallSpec['signal']): Promise<void> {
    const waiter = { wake: () => undefined };
    waiters.add(waiter);
    await this.#transport.pause(ms, signal, waiter).finally(() => waiters.delete(waiter));
    this.#transport.throwIfEnded(signal);
  }
}
