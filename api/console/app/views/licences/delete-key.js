// The dialogs that delete an API key or revoke a licence, and then list the long locks that remain.

/** @import { Schemas } from '../../data/types.js' */
import { Field, FormDialog, toast } from '../../ui/dialog.js';
import { duration, plural, visible } from '../../ui/format.js';
import { html } from '../../ui/html.js';
import { Alert, Facts, LockLink } from '../../ui/parts.js';
import { useChange } from './dialogs.js';
import { Prefix, Rule } from './parts.js';

/** @typedef {{ licence: Schemas['Licence'], onChanged: () => void, onClose: () => void }} Props */

/** @param {Schemas['DeletedApiKey'] & { title: string, identity: string, onClose: () => void }} props */
const LongLocks = ({ title, longLocks, complete, identity, onClose }) => html`
  <${FormDialog} title=${title} tenant=${identity} onClose=${onClose}>
    <${Alert} tone="warn" title="Its long locks are still held">Open a lock to release it.<//>
    <ul class="chain">
      ${longLocks.map(({ key, noExpiry, expiresIn }) => html`<li class="prompt">
        <${LockLink} name=${key} identity=${identity} />
        <span class="muted">${noExpiry ? 'No expiry' : `${duration(expiresIn)} left`}</span>
      </li>`)}
    </ul>
    ${!complete && html`<p class="muted">There may be more long locks than are listed.</p>`}
  <//>
`;

/** @param {Props & { apiKey: Schemas['LicenceApiKey'] }} props */
export function DeleteKey({ licence, apiKey: { id, name, prefix, trustRule }, onChanged, onClose }) {
  const { result, send, finish } = useChange('DELETE', `/admin/licences/${licence.id}/keys/${id}`, { onChanged, onClose });
  const noun = trustRule ? 'trust rule' : 'API key';
  const submit = async () => {
    await send();
    toast(`Deleted ${noun} ${id}.`, licence.identity);
  };
  if (result) return html`<${LongLocks} ...${result} title="The ${noun} was deleted" identity=${licence.identity} onClose=${onClose} />`;
  return html`
    <${FormDialog} title="Delete ${noun}" tenant=${licence.identity} submit="Delete ${noun}" danger onSubmit=${submit} onClose=${finish}>
      <${Facts} items=${[
        ['Id', html`<span class="mono">${id}</span>`],
        ['Name', name && html`<bdi>${visible(name)}</bdi>`],
        ['Prefix', html`<${Prefix} prefix=${prefix} />`],
      ]} />
      ${trustRule && html`<${Rule} rule=${trustRule} />`}
      <p>
        Every node refuses ${trustRule ? 'the tokens of this rule' : 'this key'} from now on, and its waiting requests fail. Its locks stay
        held until they expire or are released. This cannot be undone.
      </p>
    <//>
  `;
}

/** @param {Props} props */
export function RevokeLicence({ licence, onChanged, onClose }) {
  const { result, send, finish } = useChange('DELETE', `/admin/licences/${licence.id}`, { onChanged, onClose });
  const submit = async () => {
    await send();
    toast(`Revoked licence ${licence.id}.`, licence.identity);
  };
  if (result) return html`<${LongLocks} ...${result} title="The licence was revoked" identity=${licence.identity} onClose=${onClose} />`;
  return html`
    <${FormDialog} title="Revoke licence" tenant=${licence.identity} submit="Revoke licence" danger onSubmit=${submit} onClose=${finish}>
      <${Alert} tone="danger" title="This cannot be undone">
        The licence <strong><bdi>${visible(licence.name)}</bdi></strong> has ${plural(licence.apiKeys, 'API key')}. Every node refuses its keys from
        now on, and their waiting requests fail. Held locks stay held until they expire. Locks without expiry, and the
        freezes of its tenant, stay until you end them.
      <//>
      <${Field} label=${`Type ${licence.id} to confirm`}><input name="id" required pattern=${licence.id} title=${licence.id} autocomplete="off" /><//>
    <//>
  `;
}
