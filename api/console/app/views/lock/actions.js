// The dialogs that change a lock. Each acts on the grant or the ticket that was shown when it
// opened, never on a later one.

import { call, query } from '../../data/api.js';
import { live } from '../../data/live.js';
import { Field, FormDialog, toast } from '../../ui/dialog.js';
import { duration } from '../../ui/format.js';
import { FreezeList } from '../../ui/freeze.js';
import { html, useState } from '../../ui/html.js';
import { Alert, Metadata, Owner } from '../../ui/parts.js';
import { mayChange } from '../freezes/index.js';

/** @import { Schemas } from '../../data/types.js' */

/** The longest time for which the server keeps a lock closed after a forced release. */
const CLOSED_MS_MAX = 24 * 60 * 60 * 1000;

/** @param {Partial<Schemas['LockView']> & { name: string, fencingToken: number, isCurrent: boolean, onClose: () => void }} props */
export function ForceRelease({ name, owner, fencingToken, expiresIn, noExpiry, released, forced, isCurrent, onClose }) {
  const release = async (/** @type {FormData} */ form) => {
    const params = { key: name, fencingToken, reason: `${form.get('reason')}`, immediate: form.has('immediate') };
    const { closedFor } = await call('DELETE', live.path('locks') + query(params));
    toast(closedFor > 0 ? `The lock was released, and opens in ${duration(closedFor)}.` : 'The lock was released.');
  };
  const hasFinished = released && !forced;
  const left = expiresIn === undefined ? '' : `, now ${duration(expiresIn)},`;
  const effect = noExpiry || (expiresIn ?? 0) > CLOSED_MS_MAX
    ? 'Its lease has more than 24 h left, so stop the holder, and open the lock at once.'
    : `The lock stays closed for the rest of its lease${left} and for its lock delay if it has one.`;
  return html`<${FormDialog} title="Force release" submit="Release lock" danger onSubmit=${release} onClose=${onClose}>
    <p>Take <bdi class="mono">${name}</bdi> from <strong><${Owner} name=${owner} /></strong>?</p>
    <small class="muted">Only the grant with the fencing token ${fencingToken} is released.</small>
    <${Alert} tone="warn">
      ${!isCurrent ? 'This grant has ended in the meantime.'
        : hasFinished ? 'The job has finished, so the lock opens at once.'
        : `The holder may keep working until it detects the release. ${effect}`}
    <//>
    <${Field} label="Reason" hint="The holder and the audit log get this text."><input name="reason" required maxlength="200" autocomplete="off" /><//>
    ${!hasFinished && html`<label><input type="checkbox" name="immediate" /> I have stopped the holder: open the lock at once</label>`}
  <//>`;
}

/** @param {{ name: string, owner?: string, ticket: number, onClose: () => void }} props */
export function Evict({ name, owner, ticket, onClose }) {
  const evict = async () => {
    await call('DELETE', `${live.path('waiters')}/${ticket}${query({ key: name })}`);
    toast('The waiter was evicted.');
  };
  return html`<${FormDialog} title="Evict waiter" submit="Evict waiter" danger onSubmit=${evict} onClose=${onClose}>
    <p>Remove <strong><${Owner} name=${owner} /></strong> (ticket ${ticket}) from the queue of <bdi class="mono">${name}</bdi>?</p>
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
  const { owner, metadata, ticket, keys = [name] } = waiter;
  // A freeze that is added just before the click must refuse the admission: the user has not read it.
  const [freezes] = useState(() => freezesOf(name, waiter));
  const ids = freezes.map(({ id }) => id);
  const isCurrent = freezesOf(name, waiter).map(({ id }) => id).join() === ids.join();
  const admit = async () => {
    await call('POST', `${live.path('waiters')}/${ticket}/admit${query({ key: name })}`, { freezes: ids });
    toast('The waiter was admitted.');
  };
  return html`<${FormDialog} title="Admit waiter" submit="Admit waiter" onSubmit=${admit} onClose=${onClose}>
    <p>
      Grant ${keys.map((key, at) => html`${at > 0 && ', '}<bdi class="mono">${key}</bdi>`)}
      ${' to '}<strong><${Owner} name=${owner} /></strong> (ticket ${ticket}), ahead of the queue?
    </p>
    <${Metadata} metadata=${metadata} />
    <${Alert} tone="frozen" title=${ids.length === 1 ? 'It passes this freeze' : 'It passes these freezes'}><${FreezeList} freezes=${freezes} /><//>
    ${isCurrent
      ? html`<p class="muted">No freeze ends, and all other requests keep waiting. The history and the audit log record who admitted it.</p>`
      : html`<${Alert} tone="warn">A freeze was added or has ended in the meantime. Cancel, and press Admit again.<//>`}
  <//>`;
}

/** @param {{ name: string, limit: number, onClose: () => void }} props */
export function SetLimit({ name, limit, onClose }) {
  const save = async (/** @type {FormData} */ form) => {
    const result = await call('PATCH', live.path('locks') + query({ key: name }), { limit: Number(form.get('limit')) });
    toast(`The limit is now ${result.limit}.`);
  };
  return html`<${FormDialog} title="Set limit" submit="Save limit" onSubmit=${save} onClose=${onClose}>
    <p>Change the number of permits of <bdi class="mono">${name}</bdi>.</p>
    <${Field} label="Limit" hint="Holders keep their permits. A waiter that needs more permits than the limit is removed.">
      <input name="limit" type="number" min="1" required defaultValue=${limit} />
    <//>
  <//>`;
}
