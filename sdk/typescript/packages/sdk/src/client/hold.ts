import { invalid, text, unknownOption } from '../checked.js';
import { LONG_LEASE_MAX, monotonic } from '../clock.js';
import type { AcquireResponse, Keys, LockOptions, LockTerms } from '../contract.js';
import type { Grant, HeldLock, Terms } from '../grant.js';
import type { Reply } from '../http/sender.js';
import { SUCCESS, failureOf } from '../outcome.js';
import { uuid } from '../uuid.js';
import { type AcquireBody, acquire, checkWait, hasRetryOptions, qualify, windowOf } from './acquire.js';
import type { Core, ManagedSession } from './core.js';
import { DEFAULT_RENEWED_LEASE_MS } from './renewer.js';
import { type Stage, adopt } from './stage.js';

/** The server allows 128 characters, of which the unique suffix takes 37. */
const OWN_UUID_MAX = 91;

/** The options of a lock, other than its keys and the retry options that `wait` replaces. */
const LOCK_OPTIONS: Record<Exclude<keyof LockTerms, `retry${string}`>, true> = {
  lease: true,
  noExpiry: true,
  wait: true,
  mode: true,
  limit: true,
  permits: true,
  fifo: true,
  minHold: true,
  maxHold: true,
  lockDelay: true,
  owner: true,
  metadata: true,
  uuid: true,
  adopt: true,
  fencingToken: true,
  keep: true,
  keepLease: true,
  ignoreFreezes: true,
  signal: true,
};
/** The other fields of an acquire, which are accepted but not suggested. */
const OTHER_FIELDS = /^(keys?|anyOf|retry.+|softFail)$/;

/**
 * A function that runs while a lock is held. It must stop when the lock's `signal` is aborted. The call
 * fails if the function returns a generator or an Observable, whose work would run after the release.
 */
export type Routine<T> = (lock: HeldLock) => Promise<T> | T;

/** Creates a grant that is kept alive by its own lease, or by a session. */
export interface GrantFactory {
  readonly session?: ManagedSession;
  create(core: Core, reply: Reply, terms: Terms): Grant;
}

/**
 * Acquires a lock, whose grant `factory` creates. `target` is the keys, or the options with the keys.
 */
export async function take(
  core: Core,
  factory: GrantFactory,
  target: Keys | LockOptions,
  options: LockTerms | undefined,
): Promise<Grant> {
  const isKeys = typeof target === 'string' || Array.isArray(target);
  const { signal, wait, minHold, keep, keepLease, ignoreFreezes, ...fields } =
    (isKeys ? options : { ...(target as LockTerms), ...options }) ?? {};
  const body: AcquireBody = fields;
  // The server's refusal would list the fields of the HTTP API instead.
  for (const name in fields) {
    if (!(name in LOCK_OPTIONS || OTHER_FIELDS.test(name))) throw invalid(unknownOption(name, LOCK_OPTIONS));
  }
  if (typeof target === 'string') body.key = target;
  else if (isKeys) body.keys = target;
  if (factory.session) body.session = factory.session.id;
  else if (!body.noExpiry) body.lease ??= Math.min(DEFAULT_RENEWED_LEASE_MS, body.maxHold ?? Infinity);
  checkTime('minHold', minHold, 0);
  checkTime('keepLease', keepLease, 1);
  const ours = !body.adopt || body.uuid == null;
  const isStaged = !ours && !factory.session;
  if ((keep || ignoreFreezes) && !isStaged) {
    throw invalid('keep and ignoreFreezes need adopt and a uuid, without a session');
  }
  if (keepLease && !keep) throw invalid('keepLease needs keep');
  if (keep && minHold) throw invalid('minHold applies to a release, which keep does not send');
  qualify(core, body);
  if (ours) body.uuid = unique(body.uuid);
  const lease = body.lease ?? Infinity;
  // A holder that crashes sends no release, so the first lease must cover the minimum hold time.
  const firstLease = Math.min(minHold ?? 0, body.maxHold ?? Infinity);
  const trustedMax = firstLease > lease && Number.isInteger(lease) && lease > 0 ? lease : undefined;
  let limit = monotonic() + core.transport.timeout;
  let reply: Reply;
  let stage: Stage | undefined;
  if (isStaged) {
    checkWait(body, wait);
    const ownWait = hasRetryOptions(body) ? windowOf(body) : wait;
    [reply, stage] = await adopt(core, body, { wait: ownWait, signal, ignoreFreezes, minHold, keepLease });
    limit = reply.sent.monotonic + core.transport.timeout;
  } else {
    // As long as the API's default wait, but with fewer retries to charge to the quota.
    if (wait == null && !hasRetryOptions(body)) {
      body.retryAttempts = 1;
      body.retryDelay = 5_000;
    }
    if (trustedMax) body.lease = firstLease;
    reply = await acquire(core, body, wait, signal, { ours, usualLease: trustedMax });
    if (reply.error) throw reply.error;
    limit += wait ?? windowOf(body);
  }
  // Without a stage, the cluster does not exclude a second adopter.
  if (!ours && !stage?.isSupported && hasAdopted(core, reply)) {
    throw invalid('this client already uses this uuid for this key: a uuid identifies one holder');
  }
  const lock = factory.create(core, reply, { ours, signal, minHold, lease, trustedMax, stage, keep });
  core.remember(lock, { session: factory.session, isAdopted: !ours });
  try {
    core.transport.throwIfEnded(signal);
    // Work must not start with a token that has expired during the wait, and cannot keep its lock.
    if (!stage && core.transport.hasExpiredToken()) await lock.confirm(limit);
    await lock.begin(limit);
    core.transport.throwIfEnded(signal);
  } catch (error) {
    // After a failed adoption, the grant still belongs to the process that has obtained it.
    stage?.discard();
    if (ours) await lock.release({ after: 0 }).catch(() => undefined);
    else lock.abandon();
    throw error;
  }
  return lock;
}

function checkTime(name: string, ms: number | undefined, least: number): void {
  if (ms !== undefined && !(Number.isInteger(ms) && ms >= least && ms <= LONG_LEASE_MAX)) {
    throw invalid(`${name} must be a whole number of ms, from ${least} to 366 days`);
  }
}

/** Implements all forms of `withLock`. */
export async function withLock<T>(
  core: Core,
  factory: GrantFactory,
  target: Keys | LockOptions,
  second: LockTerms | Routine<T> | undefined,
  third: Routine<T> | undefined,
): Promise<T> {
  const routine = routineOf(second, third);
  const options = typeof second === 'function' ? undefined : second;
  return hold(core, await take(core, factory, target, options), routine);
}

/** Returns the routine of a call whose options are optional. Throws unless it is the last argument. */
export function routineOf<T>(second: unknown, third: Routine<T> | undefined): Routine<T> {
  const routine = third ?? second;
  if (typeof routine !== 'function') {
    throw invalid('the last argument must be the function to run; hint: options come before it');
  }
  return routine as Routine<T>;
}

/** Runs a routine while the lock is held, and releases it. */
export async function hold<T>({ transport }: Core, lock: Grant, routine: Routine<T>): Promise<T> {
  // The routine may only wait for its signal, and the timers of a lock do not keep a process alive.
  keepRunning();
  lock.isScoped = true;
  transport.scopedCalls += 1;
  try {
    lock.check();
    // The lock was lost just now.
    if (lock.hasEnded()) throw lock.signal.reason;
    const result = await routine(lock);
    if (isLazy(result)) {
      throw invalid(
        'the returned generator or Observable would run after the release; hint: consume it in the function',
      );
    }
    await lock.dispose(SUCCESS);
    return result;
  } catch (error) {
    // The routine's own error matters more.
    await lock.dispose(failureOf(error)).catch(() => undefined);
    throw error;
  } finally {
    transport.scopedCalls -= 1;
    allowExit();
  }
}

/** Returns true for a generator, also a transpiled one, and for an Observable of RxJS. */
function isLazy(result: unknown): boolean {
  const object = Object(result) as Record<string, unknown>;
  // A proxy may throw if an unknown property is read.
  const has = (name: string) => name in object && typeof object[name] === 'function';
  return (has('next') && has('throw')) || (has('subscribe') && has('pipe'));
}

/** Returns true if the client already holds the grant in `reply` through an adoption. */
function hasAdopted(core: Core, { body }: Reply): boolean {
  const { key, uuid } = (body as AcquireResponse).config;
  return core.find({ key, uuid }).some((lock) => core.holdings.get(lock)?.isAdopted);
}

/** Returns a unique uuid that starts with the caller's uuid. */
function unique(own: unknown): string {
  if (own == null) return uuid();
  const prefix = text('uuid', own);
  if (prefix === '' || prefix.length > OWN_UUID_MAX) {
    throw invalid(`uuid must have 1 to ${OWN_UUID_MAX} characters, because a unique suffix is added`);
  }
  return `${prefix}.${uuid()}`;
}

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
function keepRunning(): void {
  if (++users > 1) return;
  if (timer === undefined) renew();
  else (timer as unknown as Timer).ref?.();
}

/** Undoes one call of {@link keepRunning}. */
function allowExit(): void {
  if (--users > 0) return;
  const handle = timer as unknown as Timer;
  if (handle.unref) handle.unref();
  else {
    clearTimeout(timer);
    timer = undefined;
  }
}
