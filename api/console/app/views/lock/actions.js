// The dialogs that change a lock. Each acts on the grant or the ticket that was shown when it
// opened, never on a later one.

import { call, query } from '../../data/api.js';
import { live } from '../../data/live.js';
import { Field, FormDialog, toast } from '../../ui/dialog.js';
import { html } from '../../ui/html.js';
import { Alert, Owner } from '../../ui/parts.js';

/** @param {{ name: string, owner?: string, fencingToken: number, isCurrent: boolean, onClose: () => void }} props */
export function ForceRelease({ name, owner, fencingToken, isCurrent, onClose }) {
  const release = async (/** @type {FormData} */ form) => {
    await call('DELETE', live.path('locks') + query({ key: name, fencingToken, reason: `${form.get('reason')}` }));
    toast('The lock was released.');
  };
  return html`<${FormDialog} title="Force release" submit="Release lock" danger onSubmit=${release} onClose=${onClose}>
    <p>Take <bdi class="mono">${name}</bdi> from <strong><${Owner} name=${owner} /></strong>?</p>
    <small class="muted">Only the grant with the fencing token ${fencingToken} is released.</small>
    <${Alert} tone="warn">
      ${isCurrent ? 'The holder may keep working until it detects the release. Stop the holder first.' : 'This grant has ended in the meantime.'}
    <//>
    <${Field} label="Reason" hint="The holder and the audit log get this text."><input name="reason" required maxlength="200" autocomplete="off" /><//>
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
