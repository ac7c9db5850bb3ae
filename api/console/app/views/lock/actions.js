// The dialogs that change a lock. Each acts on the grant or the ticket that was shown when it
// opened, never on a later one.

import { call, query } from '../../data/api.js';
import { live } from '../../data/live.js';
import { useRead } from '../../data/read.js';
import { Field, FormDialog, toast } from '../../ui/dialog.js';
import { count, duration, list, plural } from '../../ui/format.js';
import { FreezeList } from '../../ui/freeze.js';
import { html, useState } from '../../ui/html.js';
import { Stage } from '../../ui/lock.js';
import { Alert, Keys, Metadata, Owner } from '../../ui/parts.js';
import { mayChange } from '../freezes/index.js';

/** @import { Schemas } from '../../data/types.js' */

/** The longest time for which the server keeps a lock closed after a forced release. */
const CLOSED_MS_MAX = 24 * 60 * 60 * 1000;

/** @param {{ hint: string, isRequired?: boolean }} props */
const Reason = ({ hint, isRequired }) =>
  html`<${Field} label="Reason" hint=${hint}><input name="reason" required=${isRequired} maxlength="200" autocomplete="off" /><//>`;

/** @param {string} [owner] */
const nameOf = (owner) => owner ?? 'an unnamed client';

/**
 * `current` is the same grant in the latest read, which is `age` ms old: a stage can start while the dialog is open.
 * @param {Partial<Schemas['LockView']> & { name: string, fencingToken: number, current?: Partial<Schemas['LockView']>, age: number, onClose: () => void }} props
 */
export function ForceRelease({ name, keys = [name], owner, fencingToken, expiresIn, noExpiry, released, forced, current, age, onClose }) {
  const { identity } = live;
  const release = async (/** @type {FormData} */ form) => {
    const params = { key: name, fencingToken, reason: `${form.get('reason')}`, immediate: form.has('immediate') };
    /** @type {Schemas['ForceReleaseResponse']} */
    const result = await call('DELETE', live.path('locks') + query(params)).catch((error) => {
      if (!error.message.includes('immediate=true')) throw error;
      throw new Error('Nothing was released, because the lock would stay closed for more than 24 h. Stop its holder, and tick "I have stopped the holder".');
    });
    const closed = result.closedFor > 0 ? ` ${keys.length > 1 ? 'The locks open' : 'The lock opens'} in ${duration(result.closedFor)}.` : '';
    toast(`Took ${list(keys)} from ${nameOf(result.owner)}.${closed}`, identity);
  };
  const [theLock, each] = keys.length > 1 ? ['the locks', 'each lock'] : ['the lock', 'the lock'];
  const hasFinished = released && !forced;
  const left = expiresIn === undefined ? '' : `, now ${duration(expiresIn)},`;
  const effect = noExpiry || (expiresIn ?? 0) > CLOSED_MS_MAX
    ? `Its lease has more than 24 h left, so stop the holder, and open ${theLock} at once.`
    : `${keys.length > 1 ? 'Each' : 'The'} lock stays closed for the rest of its lease${left} and for its lock delay if it has one.`;
  return html`<${FormDialog} title="Force release" tenant=${identity} submit=${keys.length > 1 ? `Release ${keys.length} locks` : 'Release lock'}
    danger onSubmit=${release} onClose=${onClose}>
    <p>Take <${Keys} keys=${keys} /> from <strong><${Owner} name=${owner} /></strong>?</p>
    <small class="muted">
      ${keys.length > 1 && 'These locks were granted together, and are released together. '}The grant has the fencing token ${fencingToken}.
      ${' A later grant is not released.'}
    </small>
    <${Alert} tone="warn">
      ${!current ? 'This grant has ended in the meantime.'
        : hasFinished ? `The job has finished, so ${each} opens at once.`
        : current.stage ? html`<${Stage} stage=${current.stage} age=${age} /> It may keep working until it detects the release. ${effect}`
        : `No stage is running, but a holder without one may keep working until it detects the release. ${effect}`}
    <//>
    <${Reason} isRequired hint="The holder and the audit log get this text." />
    ${!hasFinished && html`<label><input type="checkbox" name="immediate" /> I have stopped the holder: open ${theLock} at once</label>`}
  <//>`;
}

/** @param {Partial<Schemas['Waiter']> & { name: string, ticket: number, onClose: () => void }} props */
export function Evict({ name, owner, ticket, onClose, ...shown }) {
  const { identity } = live;
  // A deadlock names only one key of each waiter. The queue has the others.
  /** @type {{ data?: Schemas['WaitersPage'] }} */
  const { data } = useRead(live.path('waiters') + query({ key: name, limit: 1000 }), Infinity);
  const waiter = data?.waiters.find((one) => one.ticket === ticket) ?? shown;
  const keys = waiter.keys ?? waiter.anyOf ?? [name];
  const queues = keys.length > 1 ? 'queues' : 'queue';
  const evict = async () => {
    await call('DELETE', `${live.path('waiters')}/${ticket}${query({ key: name })}`);
    toast(`Evicted ${nameOf(owner)} from the ${queues} of ${list(keys)}.`, identity);
  };
  return html`<${FormDialog} title="Evict waiter" tenant=${identity} submit="Evict waiter" danger onSubmit=${evict} onClose=${onClose}>
    <p>Remove <strong><${Owner} name=${owner} /></strong> (ticket ${ticket}) from the ${queues} of <${Keys} keys=${keys} />?</p>
    <p class="muted">Its request fails with <code>evicted</code>. It keeps the locks that it holds.</p>
  <//>`;
}

/** Returns the freezes over the keys that a waiter would get. Of a pool, it gets only `name`. @param {string} name @param {Schemas['Waiter']} waiter */
const freezesOf = (name, { keys = [name] }) => live.freezes.overlapping(...keys.map((key) => ({ key })));

/** Returns true if freezes block a waiter, and the user may pass all of them. @param {string} name @param {Schemas['Waiter']} waiter */
export function mayAdmit(name, waiter) {
  const freezes = freezesOf(name, waiter);
  return live.may('force') && waiter.connected && freezes.length > 0 && freezes.every(mayChange);
}

/** @param {{ name: string, waiter: Schemas['Waiter'], onClose: () => void }} props */
export function Admit({ name, waiter, onClose }) {
  const { identity } = live;
  const { owner, metadata, ticket, keys = [name] } = waiter;
  // A freeze that is added just before the click must refuse the admission: the user has not read it.
  const [freezes] = useState(() => freezesOf(name, waiter));
  const ids = freezes.map(({ id }) => id);
  const isCurrent = freezesOf(name, waiter).map(({ id }) => id).join() === ids.join();
  const admit = async (/** @type {FormData} */ form) => {
    const reason = `${form.get('reason')}`.trim() || undefined;
    /** @type {Schemas['AdmitWaiterResponse']} */
    const result = await call('POST', `${live.path('waiters')}/${ticket}/admit${query({ key: name })}`, { freezes: ids, reason });
    toast(`Granted ${list(keys)} to ${nameOf(result.owner)}.`, identity);
  };
  return html`<${FormDialog} title="Admit waiter" tenant=${identity} submit="Admit waiter" onSubmit=${admit} onClose=${onClose}>
    <p>Grant <${Keys} keys=${keys} /> to <strong><${Owner} name=${owner} /></strong> (ticket ${ticket}), ahead of the queue?</p>
    <${Metadata} metadata=${metadata} />
    <${Alert} tone="frozen" title=${ids.length === 1 ? 'It passes this freeze' : 'It passes these freezes'}><${FreezeList} freezes=${freezes} /><//>
    ${isCurrent
      ? html`<p class="muted">No freeze ends, and all other requests keep waiting. The history and the audit log record who admitted it.</p>`
      : html`<${Alert} tone="warn">A freeze was added or has ended in the meantime. Cancel, and press Admit again.<//>`}
    <${Reason} hint="Optional. The audit log gets this text." />
  <//>`;
}

/** @param {{ name: string, limit: number, onClose: () => void }} props */
export function SetLimit({ name, limit, onClose }) {
  const { identity } = live;
  const save = async (/** @type {FormData} */ form) => {
    /** @type {Schemas['LimitResponse']} */
    const result = await call('PATCH', live.path('locks') + query({ key: name }), { limit: Number(form.get('limit')) });
    toast(`The semaphore ${result.key} now has ${plural(result.limit, 'permit')}, with ${count(result.permitsInUse)} in use.`, identity);
  };
  return html`<${FormDialog} title="Set limit" tenant=${identity} submit="Save limit" onSubmit=${save} onClose=${onClose}>
    <p>Change the number of permits of <${Keys} keys=${[name]} />.</p>
    <${Field} label="Limit" hint="Holders keep their permits. A waiter that needs more permits than the limit is removed.">
      <input name="limit" type="number" min="1" required defaultValue=${limit} />
    <//>
  <//>`;
}
