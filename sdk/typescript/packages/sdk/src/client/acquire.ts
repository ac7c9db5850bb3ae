import { invalid, sendable } from '../checked.js';
import type { AcquireOptions, CallOptions } from '../contract.js';
import { type EvermindError, errorOf } from '../errors.js';
import { releaseQuietly } from '../grant.js';
import { type Reply, hasNumbers, notUnderstood } from '../http/exchange.js';
import type { Affinity } from '../http/operations.js';
import { later } from '../timers.js';
import type { Core } from './core.js';

/** The longest time in ms that the server lets an acquire wait for a lock. */
const WINDOW_MAX = 600_000;
const MULTI_KEY_WINDOW_MAX = 60_000;
/** The server's default retry count and delay (ms), used to compute an acquire's maximum wait. */
const RETRY_ATTEMPTS = 10;
const RETRY_DELAY = 500;
/** Delay before an unconfirmed release of a session's lock is repeated, in ms. */
const RELEASE_AGAIN = 500;

/** The keys of a request body. */
interface Keyed {
  key?: string | undefined;
  keys?: readonly string[] | undefined;
}

type Fields = Omit<AcquireOptions, 'signal' | 'wait' | 'key' | 'keys'>;

/** The body of an acquire. It is a copy of the caller's options, which may be changed. */
export type AcquireBody = Keyed & { -readonly [K in keyof Fields]: Fields[K] };

/** Adds the client's prefix to the keys of `body`, removes duplicates, and sends one key as `key`. */
export function qualify<T extends Keyed>({ prefix }: Core, body: T): T {
  // The server rejects a key that is not a string.
  if (typeof body.key === 'string') body.key = prefix + body.key;
  else if (Array.isArray(body.keys)) {
    const keys = [...new Set<string>(body.keys)].map((key) => (typeof key === 'string' ? prefix + key : key));
    if (keys.length === 1) body.key = keys[0];
    body.keys = keys.length === 1 ? undefined : keys;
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
  // The locks of a session inherit its owner.
  if (body.owner === undefined && body.session == null) body.owner = core.owner;
  // The API treats null as missing. The server rejects numbers that are out of range.
  const step = (retryDelay ?? RETRY_DELAY) + (retryJitter ?? 0);
  const window = wait ?? (Math.min((retryAttempts ?? RETRY_ATTEMPTS) * step, WINDOW_MAX) || 0);
  const windowMax = wait == null ? undefined : body.keys ? MULTI_KEY_WINDOW_MAX : WINDOW_MAX;
  const session = body.session == null ? undefined : core.sessions.get(body.session);
  // With the acquire's client id, the release settles the acquire. A delayed copy of the acquire can
  // then not be granted after the release.
  const affinity: Affinity = {};
  // The client cannot tell if the caller's uuid held the lock before, and so cannot release it after an
  // abort. The server can, if the connection closes.
  const alone = !ours && signal != null;
  let unsure = true;
  let release: (() => void) | undefined;
  // A batch stays open for its other calls, so the server does not notice that a grant has no caller.
  const onLate = () => release?.();
  core.busy += 1;
  try {
    const reply = await core.transport.call({
      method: 'POST',
      path: '/lock/acquire',
      body,
      window,
      windowMax,
      affinity,
      alone,
      onLate,
      signal,
    });
    if (!reply.error && !isGrant(reply)) throw notUnderstood();
    unsure = isUnsure(reply.error);
    return named(reply, body);
  } finally {
    core.busy -= 1;
    if (ours && unsure) {
      // One key is enough to release a multi-key grant.
      const key = body.key ?? body.keys?.[0] ?? '';
      // The end of another client's session is not known here.
      const lasts = body.session == null ? undefined : (session?.signal ?? { aborted: false });
      release = () => void abandon(core, key, body.uuid ?? '', lasts, undefined, affinity);
      release();
    }
  }
}

/**
 * Releases a grant or cancels a wait that no caller uses. Never rejects. The lock of a session has
 * no lease to expire, so its release is repeated until it is confirmed, `session` is aborted, or the
 * client is closed.
 */
export async function abandon(
  core: Core,
  key: string,
  uuid: string,
  session: Pick<AbortSignal, 'aborted'> | undefined,
  after?: number,
  affinity?: Affinity,
): Promise<void> {
  core.busy += 1;
  const error = await releaseQuietly(core.transport, key, uuid, false, after, affinity);
  core.busy -= 1;
  if (!session || !isUnsure(error)) return;
  later(RELEASE_AGAIN, () => {
    if (!session.aborted && !core.transport.isClosing)
      void abandon(core, key, uuid, session, after, affinity);
  });
}

/**
 * Returns true if the request may have taken effect despite the error. A proxy may have replaced
 * the response, and 421, 429 and 503 do not rule out that an earlier attempt succeeded.
 */
export function isUnsure(error: EvermindError | undefined): boolean {
  // Only an error of the API has an object as its body.
  const status = typeof error?.body === 'object' ? (error.status ?? 0) : 0;
  return error !== undefined && (status < 400 || status >= 500 || [408, 421, 429].includes(status));
}

/** Adds the lock and its holder to the message of a refusal that concerns the lock. */
export function named(reply: Reply, { key, keys }: Keyed): Reply {
  const { error } = reply;
  if (typeof error?.body !== 'object' || ![404, 409, 423].includes(error.status ?? 0)) return reply;
  const { holder, delay } = error.body;
  key = holder?.key ?? key;
  let about = `lock ${JSON.stringify(key ?? keys)}`;
  if (delay !== undefined) about += `, in its lock delay for ${delay} ms`;
  else if (holder) {
    const owner = holder.owner === undefined ? 'an unnamed client' : JSON.stringify(holder.owner);
    about += `, held by ${owner} with fencing token ${holder.fencingToken}`;
  }
  // A new error, because the stack trace contains the message.
  return { ...reply, error: Object.assign(errorOf(`${error.message} (${about})`, error), { key }) };
}

/** Returns true if a response has all fields that are needed to use and release the lock. */
function isGrant(reply: Reply): boolean {
  const { acquired, config } = (reply.body ?? {}) as { acquired?: unknown; config?: unknown };
  return acquired === true && Boolean(config) && hasNumbers(reply, 'expiresIn', 'waited', 'fencingToken');
}
