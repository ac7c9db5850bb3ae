// The dialog that places a hold.

import { call } from '../data/api.js';
import { live } from '../data/live.js';
import { href } from '../shell/routes.js';
import { Field, FormDialog, toast } from '../ui/dialog.js';
import { html } from '../ui/html.js';

const LEASE_MS_MAX = 366 * 86_400_000;

/** @param {{ name?: string, prefix?: string, onClose: () => void }} props Without `name`, it asks for the lock. */
export function PlaceHold({ name, prefix, onClose }) {
  const place = async (/** @type {FormData} */ form) => {
    const key = name ?? `${form.get('key')}`;
    const lease = form.get('until') ? Date.parse(`${form.get('until')}`) - Date.now() : undefined;
    if (lease !== undefined && !(lease > 0 && lease <= LEASE_MS_MAX)) {
      throw new Error('"Until" must be within the next 366 days. Leave it empty for a hold without expiry.');
    }
    await call('POST', live.path('holds'), { key, lease, reason: form.get('reason'), owner: form.get('owner') });
    toast('The hold was placed.');
    if (!name) location.assign(href('lock', { key }));
  };
  return html`<${FormDialog} title="Place hold" submit="Place hold" onSubmit=${place} onClose=${onClose}>
    <p>No client gets ${name ? html`<bdi class="mono">${name}</bdi>` : 'the lock'} until the hold ends. The lock must be free now.</p>
    ${!name && html`<${Field} label="Lock"><input name="key" required autocomplete="off" spellcheck=${false} defaultValue=${prefix} /><//>`}
    <${Field} label="Reason" hint="Refused clients and the audit log get this text."><input name="reason" required maxlength="256" autocomplete="off" /><//>
    <div class="fields">
      <${Field} label="Owner" hint="The person to ask about it."><input name="owner" required maxlength="128" defaultValue=${live.visitor.operator} /><//>
      <${Field} label="Until" hint="Local time. Empty: no expiry."><input name="until" type="datetime-local" /><//>
    </div>
  <//>`;
}
