// The dialogs that add, change and remove a freeze.

import { Failure, call, query } from '../../data/api.js';
import { contains, overlap, textOf } from '../../data/freezes.js';
import { live } from '../../data/live.js';
import { holding, waiting } from '../../data/locks.js';
import { useRead } from '../../data/read.js';
import { Field, FormDialog, toast } from '../../ui/dialog.js';
import { localInput, plural } from '../../ui/format.js';
import { FreezeId, FreezeList, FreezeOwner, Scope, ending, roundEnd, scopeOf } from '../../ui/freeze.js';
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
  if (live.table.state !== 'current') return '';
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

/** `crypto.randomUUID` exists only over HTTPS and on localhost. */
const newId = () => `frz_${Array.from(crypto.getRandomValues(new Uint8Array(6)), (byte) => byte.toString(16).padStart(2, '0')).join('')}`;

/** @param {LiveFreeze} freeze */
const pathOf = ({ id }) => `${live.path('freezes')}/${id}`;

/** Returns the time to the end that `Terms` shows, in ms, if there is an end. @param {FormData} form */
function expiresInOf(form) {
  if (!form.get('until')) return undefined;
  const ms = Date.parse(`${form.get('until')}`) - Date.now();
  if (ms > 0 && ms <= FREEZE_MS_MAX) return ms;
  throw new Error('"Until" must be within the next 366 days. Leave it empty for a freeze that lasts until it is removed.');
}

/** Describes the end of a freeze that the server has just returned. @param {Schemas['Freeze']} freeze */
const endingOf = ({ expiresIn = 0, noExpiry }) => ending({ until: noExpiry ? undefined : Date.now() + expiresIn });

/**
 * Sends only the edited values of `Terms`, so that another person's change stays. Returns the
 * changed freeze, if there was an edit.
 * @param {LiveFreeze} freeze @param {FormData} form @returns {Promise<Schemas['Freeze'] | undefined>}
 */
async function saveEdits(freeze, form) {
  const edits = {
    ...(form.get('reason') !== freeze.reason && { reason: form.get('reason') }),
    ...(form.get('owner') !== freeze.owner && { owner: form.get('owner') }),
    ...(form.get('until') !== endInput(freeze) && { expiresIn: expiresInOf(form), noExpiry: !form.get('until') }),
  };
  return Object.keys(edits).length > 0 ? call('PATCH', pathOf(freeze), edits) : undefined;
}

/** @param {{ suggested: Target, onClose: () => void }} props */
export function AddFreeze({ suggested, onClose }) {
  const { identity } = live;
  // One id for all attempts, so that a lost response cannot lead to a second freeze.
  const [id] = useState(newId);
  const [text, setText] = useState(textOf(suggested));
  const [scope, setScope] = useState(suggested.prefix || text.endsWith('/') ? 'prefix' : 'key');
  const target = scope === 'key' ? { key: text } : { prefix: scope === 'all' ? '' : text };
  const scopes = [['key', 'One lock'], ['prefix', 'Every lock with a prefix'], ...(live.visitor.prefix ? [] : [['all', 'All locks']])];
  const isNamed = scope !== 'all' && text !== '';
  /** @type {{ data?: Schemas['History'] }} */
  const { data: past } = useRead(isNamed ? live.path('history') + query({ ...target, limit: 1 }) : undefined);
  const isUsed = Boolean(past?.records.length) || [...live.locks.keys()].some((key) => overlap(target, { key }));
  const doubt = past && !isUsed && `The history knows no such lock in the tenant ${identity}, so this freeze may stop nothing.`;
  const mistake = isNamed && text !== text.trim() && !isUsed
    ? `The ${scope} starts or ends with a space, and no known lock has that space. Remove it.`
    : textOf(target).includes('*')
    ? 'A freeze takes no wildcard. Choose "Every lock with a prefix", and leave out the star.'
    : target.key?.endsWith('/') && 'This key names a folder. To freeze the locks in it, choose "Every lock with a prefix".';
  const covering = live.freezes.overlapping(target).filter((other) => other.id !== id && contains(other, target));
  const add = async (/** @type {FormData} */ form) => {
    if (mistake) throw new Error(mistake);
    const terms = { reason: form.get('reason'), owner: form.get('owner'), expiresIn: expiresInOf(form) };
    /** @type {Schemas['Freeze'] | undefined} */
    const result = await call('POST', live.path('freezes'), { id, ...fieldsOf(target), ...terms }).catch((error) => {
      if (!(error instanceof Failure && error.code === 'freeze_id_in_use')) throw error;
      // An earlier attempt took effect. Its `expiresIn` differs even if the form is the same.
      const added = live.freezes.get(id);
      if (added && contains(added, target) && contains(target, added)) return saveEdits(added, form);
      throw new Error(`An earlier attempt has already added the freeze ${id}. Close this form, and check that freeze.`);
    });
    toast(`Froze ${scopeOf(result ?? target)}.${result ? ` ${endingOf(result)}` : ''}${doubt ? ` ${doubt}` : ''}`, identity);
  };
  return html`<${FormDialog} title="Freeze" tenant=${identity} submit="Freeze" onSubmit=${add} onClose=${onClose}>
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
      ${!mistake && live.visitor.operator && html`<p>The freeze covers only the tenant <strong>${identity}</strong>.</p>`}
    <//>
    ${!mistake && doubt && html`<${Alert} tone="warn">${doubt}<//>`}
    ${covering.length > 0 && html`<p class="muted">This target is already frozen. Your own freeze will last even if the others end.</p>`}
    <${Terms} hasFocus=${textOf(suggested) !== ''} />
  <//>`;
}

/** @param {Props} props */
export function ChangeFreeze({ freeze, onClose }) {
  const { identity } = live;
  const change = async (/** @type {FormData} */ form) => {
    const result = await saveEdits(freeze, form);
    toast(result ? `Changed the freeze of ${scopeOf(result)}. ${endingOf(result)}` : 'Nothing was changed.', identity);
  };
  return html`<${FormDialog} title="Change freeze" tenant=${identity} submit="Save freeze" onSubmit=${change} onClose=${onClose}>
    ${live.freezes.get(freeze.id)
      ? html`<p>The freeze of <${Scope} target=${freeze} /> stays in effect while you change it.</p>`
      : html`<${Alert} tone="warn">This freeze has ended in the meantime, and can no longer be changed.<//>`}
    <${Terms} freeze=${freeze} />
  <//>`;
}

/** @param {Props} props */
export function RemoveFreeze({ freeze: chosen, onClose }) {
  const { identity } = live;
  // Another person may change the reason while the dialog is open.
  const freeze = live.freezes.get(chosen.id) ?? chosen;
  const others = live.freezes.overlapping(freeze).filter(({ id }) => id !== freeze.id);
  const isCovered = others.some((other) => contains(other, freeze));
  const remove = async () => {
    /** @type {Schemas['RemoveFreezeResponse']} */
    const { remaining: { length } } = await call('DELETE', pathOf(freeze));
    const remaining = length > 0 ? ` ${plural(length, 'other freeze')} still ${length === 1 ? 'applies' : 'apply'}.` : '';
    toast(`Removed the freeze of ${scopeOf(freeze)}.${remaining}`, identity);
  };
  return html`<${FormDialog} title="Remove freeze" tenant=${identity} submit="Remove freeze" danger onSubmit=${remove} onClose=${onClose}>
    <p>Remove the freeze of <${Scope} target=${freeze} />?</p>
    <p class="muted">Frozen by <${FreezeOwner} freeze=${freeze} />: <${Linked} text=${freeze.reason} /><br /><${FreezeId} freeze=${freeze} /></p>
    ${!isCovered && html`<${Alert} tone="warn">Clients can get a free lock at once, starting with its queue. ${usage(freeze)}<//>`}
    ${others.length > 0 && html`<${Alert} tone="frozen" title="These freezes still apply">
      <${FreezeList} freezes=${others} max=${REMAINING_MAX} />
    <//>`}
  <//>`;
}
