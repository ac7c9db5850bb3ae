// The fields that every API key has, whether it has a secret or a trust rule.

import { Field } from '../../ui/dialog.js';
import { html } from '../../ui/html.js';

const PERMISSIONS = [
  ['acquire', 'Acquire, extend and release locks'],
  ['read', 'Read locks, events and sessions'],
  ['force', 'Force releases, evict waiters and close sessions'],
  ['freeze', 'Add, change and remove freezes; with force, admit waiters'],
  ['long_lease', 'Take leases above 24 h'],
];
const DEFAULT_PERMISSIONS = ['acquire', 'read'];

/** Returns the text of a field, or undefined if it is empty. */
export const text = (/** @type {FormData} */ form, /** @type {string} */ name) => String(form.get(name) ?? '') || undefined;

/** @param {{ value?: string }} props */
export const Expires = ({ value }) => html`
  <${Field} label="Expires" hint="At the start of this day, in UTC. Empty: never."><input name="expires" type="date" defaultValue=${value} /><//>
`;

export const Terms = () => html`
  <${Field} label="Name" hint="Optional. For example, the service that uses the key."><input name="name" maxlength="128" autocomplete="off" /><//>
  <div class="fields">
    <${Field} label="Prefix" hint="Only locks that start with it. Empty: all locks."><input name="prefix" maxlength="512" autocomplete="off" /><//>
    <${Expires} />
  </div>
  <fieldset class="choices">
    <legend>Permissions</legend>
    ${PERMISSIONS.map(
      ([value, label]) => html`<label><input type="checkbox" name="permissions" value=${value} defaultChecked=${DEFAULT_PERMISSIONS.includes(value)} /> ${label}</label>`,
    )}
  </fieldset>
`;

/** Returns the values of `Terms`. @param {FormData} form */
export function terms(form) {
  const permissions = form.getAll('permissions');
  if (permissions.length === 0) throw new Error('Select at least one permission.');
  const [name, prefix, expires] = ['name', 'prefix', 'expires'].map((field) => text(form, field));
  return { name, prefix, expires, permissions };
}
