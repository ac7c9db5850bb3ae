import { invalid, sendable } from '../checked.js';
import { LEASE_MAX, LONG_LEASE_MAX, monotonic } from '../clock.js';
import type { AcquireOptions, AcquireResponse, CallOptions } from '../contract.js';
import { LockNotAcquiredError, errorOf, isDecision, isUnsure } from '../errors.js';
import { type Reply, hasNumbers, notUnderstood } from '../http/sender.js';
import type { Affinity } from '../http/operations.js';
import { withoutPrefix } from '../prefix.js';
import type { Core } from './core.js';

/** The longest time in ms that the server lets an acquire wait for a lock. */
const WINDOW_MAX = 600_000;
/** The longest time in ms that the server lets an acquire wait for several keys. */
const MULTI_KEY_WINDOW_MAX = 60_000;
/** The server's default retry count and delay (ms), used to compute an acquire's maximum wait. */
const RETRY_ATTEMPTS = 10;
const RETRY_DELAY = 500;
/** The server's default lease in ms. */
const LEASE = 10_000;

/** The keys of a request body. */
interface Keyed {
  key?: string | undefined;
  keys?: readonly string[] | undefined;
  anyOf?: readonly string[] | undefined;
}

type Fields = Omit<AcquireOptions, 'signal' | 'wait' | keyof Keyed>;

/** The body of an acquire. It is a copy of the caller's options, which may be changed. */
export type AcquireBody = Keyed & { -readonly [K in keyof Fields]: Fields[K] };

/** Returns the key of a request, or the first of its keys. */
export function firstKey({ key, keys, anyOf }: Keyed): string {
  return key ?? (keys ?? anyOf)?.[0] ?? '';
}

/** Adds the client's prefix to the keys of `body`, removes duplicates, and sends one key as `key`. */
export function qualify<T extends Keyed>({ prefix }: Core, body: T): T {
  const field = body.keys == null ? 'anyOf' : 'keys';
  // The server rejects a key that is not a string, and any two of the three fields.
  if (typeof body.key === 'string') body.key = prefix + body.key;
  else if (Array.isArray(body[field])) {
    const keys = [...new Set<unknown>(body[field])].map((key) =>
      typeof key === 'string' ? prefix + key : (key as string),
    );
    if (keys.length === 1) body.key = keys[0];
    body[field] = keys.length === 1 ? undefined : keys;
  }
  return body;
}

/**
 * Sends an acquire, whose `body` has its final keys and a uuid. If the outcome is unknown and this
 * client generated the uuid (`ours`), releases the lock in the background.
 */
export async function acquire(
  core: Core,
  body: AcquireBody,
  wait: AcquireOptions['wait'],
  signal: CallOptions['signal'],
  ours: boolean,
): Promise<Reply> {
  core.transport.throwIfEnded(signal);
  const { retryAttempts, retryDelay, retryJitter } = sendable(body);
  if (
    wait != null &&
    (typeof wait !== 'number' || !(wait >= 0) || (retryAttempts ?? retryDelay ?? retryJitter) != null)
  ) {
    throw invalid('wait must be a number of ms, without the retry options');
  }
  if (body.adopt) {
    if (ours) throw invalid('adopt needs the uuid that holds the lock');
    // An adoption never waits. With a wait, it would sit out the hold-off after a restore, and
    // would be repeated after `grant_ended`, although the grant to adopt is gone.
    wait = 0;
  }
  if (wait === 0) body.retryAttempts = body.retryDelay = 0;
  // The locks of a session inherit its owner.
  if (body.owner === undefined && body.session == null) body.owner = core.owner;
  const window = wait ?? windowOf(body);
  const windowMax = wait == null ? undefined : body.keys ? MULTI_KEY_WINDOW_MAX : WINDOW_MAX;
  const session = body.session == null ? undefined : core.sessions.get(body.session);
  // If the acquire is given up, a delayed copy of it could arrive after the clean-up, and be
  // granted. The clean-up therefore uses the same client id, which settles the acquire.
  const affinity: Affinity = { wasSent: false, isInDoubt: false };
  // If an acquire with the caller's uuid is aborted, the client must not release that uuid, which
  // may have held the lock before. The server knows whether the grant is new, and revokes it when
  // the connection closes. So the acquire needs a connection of its own.
  const alone = !ours && signal != null;
  let unsure = true;
  let release: (() => void) | undefined;
  // If the acquire is in a batch, the connection stays open for the other calls. The server does
  // not notice an abort and may still grant the lock, which is then cleaned up again.
  const onLate = () => release?.();
  const start = monotonic();
  let failure: unknown;
  // One key is enough to release a multi-key grant, or any member of a pool.
  let key = firstKey(body);
  core.tasks.add();
  try {
    const several = body.keys ?? body.anyOf;
    const keys: readonly string[] = Array.isArray(several) ? several : [key];
    const reply = await core.releases.accepted.acquire(keys, {
      method: 'POST',
      path: '/lock/acquire',
      body,
      window,
      windowMax,
      affinity,
      alone,
      hasCallersUuid: !ours,
      onLate,
      signal,
    });
    if (!reply.error && !isGrant(reply)) throw notUnderstood();
    if (!reply.error && body.anyOf) {
      const member = core.prefix + (reply.body as AcquireResponse).config.key;
      if (!keys.includes(member)) throw notUnderstood();
      key = member;
    }
    unsure = reply.error && affinity.isInDoubt ? !isDecision(reply.error) : isUnsure(reply.error);
    const result = named(core, reply, body);
    failure = result.error;
    return result;
  } catch (error) {
    failure = error;
    throw error;
  } finally {
    if (ours && unsure && affinity.wasSent) {
      affinity.isCleanUp = true;
      const cleanUp = {
        path: '/lock/release',
        body: { key, uuid: body.uuid },
        session: session?.signal,
        affinity,
      };
      release = () =>
        void core.releases.send({ ...cleanUp, until: session ? Infinity : monotonic() + leaseOf(body) });
      release();
    }
    core.tasks.done();
    core.onEvent?.({
      type: 'acquire',
      key: withoutPrefix(key, core.prefix),
      waited: monotonic() - start,
      outcome: outcomeOf(failure, signal),
      error: failure,
    });
  }
}

/** Returns the longest wait in ms that the retry options of an acquire allow. */
export function windowOf({ retryAttempts, retryDelay, retryJitter }: AcquireBody): number {
  // The API treats null as missing. The server rejects numbers that are out of range.
  const step = (retryDelay ?? RETRY_DELAY) + (retryJitter ?? 0);
  return Math.max(0, Math.min((retryAttempts ?? RETRY_ATTEMPTS) * step, WINDOW_MAX) || 0);
}

/** Returns the time in ms for which the clean-up of an acquire continues. */
function leaseOf({ session, lease, noExpiry }: AcquireBody): number {
  // The end of another client's session is not known here.
  if (session != null) return LEASE_MAX;
  return noExpiry ? LONG_LEASE_MAX : Math.min(lease ?? LEASE, LONG_LEASE_MAX);
}

function outcomeOf(failure: unknown, signal: CallOptions['signal']) {
  if (failure === undefined) return 'granted';
  if (signal?.aborted) return 'cancelled';
  return LockNotAcquiredError.is(failure) ? 'held' : 'failed';
}

/** Adds the lock to the message of a refusal that concerns the lock. */
export function named({ prefix }: Core, reply: Reply, { key, keys, anyOf }: Keyed): Reply {
  const { error } = reply;
  if (typeof error?.body !== 'object' || !isDecision(error)) return reply;
  key = error.body.holder?.key ?? (key && withoutPrefix(key, prefix));
  const about = `lock ${JSON.stringify(key ?? (keys ?? anyOf)?.map((each) => withoutPrefix(each, prefix)))}`;
  // A new error, because the stack trace contains the message.
  return { ...reply, error: Object.assign(errorOf(`${error.message} (${about})`, error), { key }) };
}

/** Returns true if a response has all fields that are needed to use and release the lock. */
function isGrant(reply: Reply): boolean {
  const { acquired, config } = (reply.body ?? {}) as { acquired?: unknown; config?: unknown };
  return acquired === true && Boolean(config) && hasNumbers(reply, 'expiresIn', 'waited', 'fencingToken');
}
