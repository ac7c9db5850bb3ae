// The dialogs that add, change and remove a freeze.

import { Failure, call, query } from '../../data/api.js';
import { overlap, textOf } from '../../data/freezes.js';
import { live } from '../../data/live.js';
import { holding, waiting } from '../../data/locks.js';
import { Field, FormDialog, toast } from '../../ui/dialog.js';
import { localInput, plural } from '../../ui/format.js';
import { FreezeOwner, Scope, TargetLink, roundEnd } from '../../ui/freeze.js';
import { html, useState } from '../../ui/html.js';
import { Alert, Linked } from '../../ui/parts.js';

/** @import { LiveFreeze, Schemas, Target } from '../../data/types.js' */
/** @typedef {{ freeze: LiveFreeze, onClose: () => void }} Props */

const FREEZE_MS_MAX = 366 * 86_400_000;
/** The most freezes that the dialog of a removal names. */
const REMAINING_MAX = 5;

/** Returns the fields that name a target in a request. @param {Target} target */
const fieldsOf = ({ key, prefix }) => (textOf({ key, prefix }) ? { key, prefix } : { all: true });

/** @param {LiveFreeze} [freeze] */
const endInput = (freeze) => (freeze?.until === undefined ? '' : localInput(roundEnd(freeze.until)));

/** Counts the holders and the waits of a target's locks. @param {Target} target */
function usage(target) {
  const locks = [...live.locks.values()].filter(({ key }) => overlap(target, { key }));
  const sum = (/** @type {typeof holding} */ read) => locks.reduce((total, lock) => total + read(lock), 0);
  return `Now: ${plural(sum(holding), 'holder')} and ${plural(sum(waiting), 'waiter')}.`;
}

/** @param {{ freeze?: LiveFreeze, hasFocus?: boolean }} props */
const Terms = ({ freeze, hasFocus }) => html`
  <${Field} label="Reason" hint="Refused clients and the audit log get this text.">
    <input name="reason" required maxlength="256" autocomplete="off" autofocus=${hasFocus} defaultValue=${freeze?.reason} />
  <//>
  <div class="fields">
    <${Field} label="Owner" hint="The person to ask about it.">
      <input name="owner" required maxlength="128" defaultValue=${freeze?.owner ?? live.visitor.operator} />
    <//>
    <${Field} label="Until" hint="Local time. Empty: until removed."><input name="until" type="datetime-local" defaultValue=${endInput(freeze)} /><//>
  </div>
`;

/** Sends the values of `Terms`. @param {Target} target @param {FormData} form @param {LiveFreeze} [old] The freeze to replace. */
function save(target, form, old) {
  const input = `${form.get('until')}`;
  // The field has no seconds, so an unchanged field must not move the end.
  const until = input === endInput(old) ? old?.until : input ? Date.parse(input) : undefined;
  const expiresIn = until === undefined ? undefined : Math.round(until - Date.now());
  if (expiresIn !== undefined && !(expiresIn > 0 && expiresIn <= FREEZE_MS_MAX)) {
    throw new Error('"Until" must be within the next 366 days. Leave it empty for a freeze that lasts until it is removed.');
  }
  const terms = { reason: form.get('reason'), owner: form.get('owner'), expiresIn, replace: Boolean(old) };
  return call('POST', live.path('freezes'), { ...fieldsOf(target), ...terms });
}

/** @param {{ suggested: Target, onClose: () => void }} props */
export function AddFreeze({ suggested, onClose }) {
  const [text, setText] = useState(textOf(suggested));
  const [scope, setScope] = useState(suggested.prefix || text.endsWith('/') ? 'prefix' : 'key');
  const target = scope === 'key' ? { key: text } : { prefix: scope === 'all' ? '' : text };
  const scopes = [['key', 'One lock'], ['prefix', 'Every lock with a prefix'], ...(live.visitor.prefix ? [] : [['all', 'All locks']])];
  const mistake = textOf(target).includes('*')
    ? 'A freeze takes no wildcard. Choose "Every lock with a prefix", and leave out the star.'
    : target.key?.endsWith('/') && 'This key names a folder. To freeze the locks in it, choose "Every lock with a prefix".';
  const add = async (/** @type {FormData} */ form) => {
    if (mistake) throw new Error(mistake);
    await save(target, form).catch((error) => {
      if (!(error instanceof Failure && error.code === 'already_frozen')) throw error;
      throw new Error('This target already has a freeze. Change that freeze instead.');
    });
    toast('The freeze is in effect.');
  };
  return html`<${FormDialog} title="Freeze" submit="Freeze" onSubmit=${add} onClose=${onClose}>
    <fieldset class="choices inline">
      <legend class="hidden">Scope</legend>
      ${scopes.map(([value, label]) => html`<label>
        <input type="radio" name="scope" checked=${value === scope} onChange=${() => setScope(value)} /> ${label}
      </label>`)}
    </fieldset>
    ${scope !== 'all' && html`<${Field} label=${scope === 'key' ? 'Key' : 'Prefix'}>
      <input name="target" required maxlength="512" autocomplete="off" spellcheck=${false} value=${text}
        onInput=${(/** @type {{ target: HTMLInputElement }} */ event) => setText(event.target.value)} />
    <//>`}
    <${Alert} tone=${mistake ? 'warn' : 'frozen'}>
      ${mistake || (scope !== 'all' && !text
        ? 'A freeze stops new grants. Holders can finish, and waiters keep their place.'
        : html`New grants stop for <${Scope} target=${target} />. Holders can finish, and waiters keep their place. ${usage(target)}`)}
    <//>
    <${Terms} hasFocus=${textOf(suggested) !== ''} />
  <//>`;
}

/** @param {Props} props */
export function ChangeFreeze({ freeze, onClose }) {
  const change = async (/** @type {FormData} */ form) => {
    await save(freeze, form, freeze);
    toast('The freeze was changed.');
  };
  return html`<${FormDialog} title="Change freeze" submit="Save freeze" onSubmit=${change} onClose=${onClose}>
    <p>The freeze of <${Scope} target=${freeze} /> stays in effect while you change it.</p>
    ${!live.freezes.get(freeze) && html`<${Alert} tone="warn">This freeze has ended in the meantime. Saving adds it again.<//>`}
    <${Terms} freeze=${freeze} />
  <//>`;
}

/** @param {Props} props */
export function RemoveFreeze({ freeze: chosen, onClose }) {
  // The server removes the target's current freeze, which another person may have replaced.
  const freeze = live.freezes.get(chosen) ?? chosen;
  const others = live.freezes.overlapping(freeze).filter((other) => other !== freeze);
  const isCovered = others.some(({ prefix }) => prefix !== undefined && textOf(freeze).startsWith(prefix));
  const remove = async () => {
    /** @type {Schemas['RemoveFreezeResponse']} */
    const { remaining: { length } } = await call('DELETE', live.path('freezes') + query(fieldsOf(freeze)));
    toast(`The freeze was removed.${length > 0 ? ` ${plural(length, 'other freeze')} still ${length === 1 ? 'applies' : 'apply'}.` : ''}`);
  };
  return html`<${FormDialog} title="Remove freeze" submit="Remove freeze" danger onSubmit=${remove} onClose=${onClose}>
    <p>Remove the freeze of <${Scope} target=${freeze} />?</p>
    <p class="muted">Frozen by <${FreezeOwner} freeze=${freeze} />: <${Linked} text=${freeze.reason} /></p>
    ${!isCovered && html`<${Alert} tone="warn">Clients can get a free lock at once, starting with its queue. ${usage(freeze)}<//>`}
    ${others.length > 0 && html`<${Alert} tone="frozen" title="These freezes still apply">
      <ul class="cycle">
        ${others.slice(0, REMAINING_MAX).map((other) => html`<li><${TargetLink} target=${other} />: <${Linked} text=${other.reason} /></li>`)}
        ${others.length > REMAINING_MAX && html`<li>and ${plural(others.length - REMAINING_MAX, 'other')}</li>`}
      </ul>
    <//>`}
  <//>`;
}
