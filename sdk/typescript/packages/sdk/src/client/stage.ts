// An adoption, whose work runs as a stage of the grant. See "Stages" in docs/reference/spec.md.
import { LEASE_MAX, monotonic } from '../clock.js';
import type { AcquireResponse, CallOptions, JobOutcome } from '../contract.js';
import { LockNotAcquiredError, errorOf, isDecision, isUnsure, lacksStages } from '../errors.js';
import type { CallSpec } from '../http/call-spec.js';
import { type Reply, hasNumbers, notUnderstood } from '../http/sender.js';
import type { Transport } from '../http/transport.js';
import { randomHex } from '../runtime.js';
import { type AcquireBody, acquire, named, reportAcquire } from './acquire.js';
import type { Core } from './core.js';
import { warn } from './environment.js';
import type { ReleaseOutcome } from './releases.js';

/** A stage has no queue, so a refused adoption is repeated at this interval in ms. */
const POLL_INTERVAL = 500;
/**
 * The default wait exceeds the lease and the lock delay of a crashed stage by this many ms, because the
 * cluster's time stands still during an election.
 */
const WAIT_MARGIN = 5_000;
/** The longest time in ms for which the end or the release of a stage is repeated beyond `timeout`. */
const REPEAT_MAX = 60_000;

/** The options of an adoption that its acquire does not have. */
export interface StageTerms extends CallOptions {
  /** The caller's wait in ms, if any. */
  readonly wait: number | null | undefined;
  readonly ignoreFreezes: boolean | undefined;
  readonly minHold: number | undefined;
  readonly keepLease: number | undefined;
}

/** One try to run a stage. No later try has its id, which a delayed `end` may still name. */
export class Stage {
  readonly name: { readonly number: number; readonly id: string };
  /** The least time in ms for which a crash or `keep` leaves the grant held, or 0 for its lease. */
  readonly keepLease: number;
  /** True once the cluster has stages. A renewal without the stage would then let it lapse unseen. */
  isSupported: boolean;
  /** True if the last request was repeated without the stage. */
  #isDropped = false;
  #hasWarned = false;
  readonly #core: Core;
  readonly #key: string;
  readonly #holder: object;
  readonly #terms: object;

  constructor(core: Core, adoption: AcquireResponse, terms: object, keepLease = 0) {
    const { config, fencingToken, nextStage } = adoption;
    this.name = { number: nextStage ?? 1, id: randomHex() };
    this.isSupported = nextStage !== undefined;
    this.#core = core;
    this.#key = config.key;
    this.#holder = { key: core.prefix + config.key, uuid: config.uuid, fencingToken };
    this.#terms = terms;
    this.keepLease = keepLease;
  }

  /** Returns the body of the extend that takes this step, with these fields in its `stage`. */
  body(step: 'start' | 'renew' | 'end', atLeast: number, fields = this.#terms): object {
    this.#isDropped = false;
    if (step !== 'end') atLeast = Math.max(atLeast, this.keepLease);
    return { ...this.#holder, atLeast, stage: { ...this.name, step, ...fields } };
  }

  /** Starts the stage, and leaves the grant with at least `atLeast` ms. */
  async start(atLeast: number, more: Partial<CallSpec>): Promise<Reply> {
    const body = this.body('start', atLeast);
    const spec = { method: 'POST', path: '/lock/extend', body, isIdempotent: true, ...more } as const;
    const reply = await callWithStage(this.#core.transport, spec, this.fallback());
    if (!reply.error && !hasNumbers(reply, 'expiresIn')) throw notUnderstood();
    return reply;
  }

  /** Ends the stage, also while the client closes. Never rejects. */
  end(atLeast: number, outcome: JobOutcome, waitUntil?: number): Promise<ReleaseOutcome> {
    return this.#core.releases.send({
      path: '/lock/extend',
      body: this.body('end', atLeast, outcome),
      onDropStage: this.fallback(),
      until: Infinity,
      isForeground: true,
      waitUntil,
      isIdempotent: true,
      alone: true,
    });
  }

  /**
   * Returns the monotonic time until which the end or the release is repeated, if the stage has `ms` left.
   * Without a confirmed stage, a late copy could harm the next adopter, so nothing is repeated.
   */
  repeatUntil(ms: number): number | undefined {
    if (!this.isSupported) return undefined;
    return monotonic() + Math.max(this.#core.transport.timeout, Math.min(ms, REPEAT_MAX));
  }

  /** Tries once to end the stage, in the background. After a failure, the stage lapses. */
  discard(): void {
    if (!this.#isDropped) void this.end(1, {});
  }

  /** Returns the `onDropStage` of the next request. */
  fallback(): (() => void) | undefined {
    return this.isSupported ? undefined : () => (this.#isDropped = true);
  }

  /** Records a start or a renewal. Warns once if it has succeeded only without the stage. */
  recordSuccess(): void {
    this.isSupported = !this.#isDropped;
    if (this.isSupported || this.#hasWarned) return;
    this.#hasWarned = true;
    warn(
      `the lock ${JSON.stringify(this.#key)} is adopted without a stage, so other adopters are not excluded; hint: upgrade the cluster to version 6`,
    );
  }
}

/**
 * Sends a call that names a stage. With `onDropStage`, a cluster that has no stages yet gets the call again
 * without the stage, as a new operation.
 */
export async function callWithStage(
  transport: Transport,
  spec: CallSpec,
  onDropStage: (() => void) | undefined,
): Promise<Reply> {
  const end = monotonic() + (spec.timeout ?? transport.timeout);
  const reply = await transport.call(spec);
  if (!onDropStage || !lacksStages(reply.error)) return reply;
  onDropStage();
  return transport.call({ ...spec, body: { ...spec.body, stage: undefined }, timeout: end - monotonic() });
}

/**
 * Adopts a grant, and starts a stage as soon as no other stage lives. The reply is the adoption's, with the
 * times of the start.
 */
export async function adopt(core: Core, body: AcquireBody, terms: StageTerms): Promise<[Reply, Stage]> {
  const { signal, wait } = terms;
  const start = monotonic();
  const end =
    start + (wait ?? Math.min(body.lease ?? Infinity, LEASE_MAX) + (body.lockDelay ?? 0) + WAIT_MARGIN);
  core.tasks.add();
  try {
    for (;;) {
      try {
        const result = await tryStart(core, body, terms);
        const { key } = (result[0].body as AcquireResponse).config;
        reportAcquire(core, { key: core.prefix + key }, start, signal);
        return result;
      } catch (error) {
        const isRefused = LockNotAcquiredError.is(error) && !signal?.aborted;
        if (!isRefused || monotonic() >= end || (error.freeze && wait == null)) throw error;
      }
      await core.transport.pause(Math.min(POLL_INTERVAL, end - monotonic()), signal);
    }
  } catch (error) {
    reportAcquire(core, body, start, signal, error);
    throw error;
  } finally {
    core.tasks.done();
  }
}

async function tryStart(core: Core, body: AcquireBody, terms: StageTerms): Promise<[Reply, Stage]> {
  const { signal, ignoreFreezes, minHold = 0 } = terms;
  const limit = monotonic() + core.transport.timeout;
  const adoption = await acquire(core, { ...body }, undefined, signal, { ours: false, isReported: false });
  if (adoption.error) throw adoption.error;
  const granted = adoption.body as AcquireResponse;
  const lease = body.lease ?? LEASE_MAX;
  const owner = body.owner === undefined ? core.owner : (body.owner ?? undefined);
  const stage = new Stage(
    core,
    granted,
    { lease: Math.min(lease, LEASE_MAX), owner, ignoreFreezes },
    terms.keepLease,
  );
  const affinity = { wasSent: false, isInDoubt: false };
  let isDecided = false;
  try {
    const more = { affinity, signal, timeout: limit - monotonic() };
    const reply = await stage.start(Math.max(lease, Math.min(minHold, LEASE_MAX)), more);
    const { error } = named(core, reply, body);
    isDecided = !error || (affinity.isInDoubt ? isDecision(error) : !isUnsure(error));
    // The grant has ended since its adoption.
    if (error?.code === 'not_owner' || error?.code === 'lock_not_found') {
      throw errorOf(error.message, { code: 'grant_ended', status: error.status, cause: error });
    }
    if (error) throw error;
    stage.recordSuccess();
    const { expiresIn } = reply.body as { expiresIn: number };
    return [{ ...reply, body: { ...granted, waited: 0, expiresIn } }, stage];
  } finally {
    if (!isDecided && affinity.wasSent) stage.discard();
  }
}
