// The dialogs that create and change licences and API keys.

/** @import { Schemas } from '../../data/types.js' */
import { call } from '../../data/api.js';
import { live } from '../../data/live.js';
import { Field, FormDialog, toast } from '../../ui/dialog.js';
import { html, useRef, useState } from '../../ui/html.js';
import { Alert } from '../../ui/parts.js';
import { Expires, Terms, terms, text } from './terms.js';

/** @typedef {{ onChanged: () => void, onClose: () => void }} Callbacks */
/** @typedef {Callbacks & { licence: Schemas['Licence'] }} Props */

const quota = (/** @type {FormData} */ form) => (text(form, 'limit') ? Number(text(form, 'limit')) : null);

/** @param {{ value?: string }} props */
const Name = ({ value }) => html`<${Field} label="Name"><input name="name" required maxlength="128" autocomplete="off" defaultValue=${value} /><//>`;

/** @param {{ value?: number | null }} props */
const Quota = ({ value }) => html`
  <${Field} label="Quota" hint="Acquire attempts in each period. Empty: unlimited.">
    <input name="limit" type="number" min="0" step="1" max=${Number.MAX_SAFE_INTEGER} defaultValue=${value ?? ''} />
  <//>
`;

export const LicenceKey = () => html`
  <${Field} label="Licence key" hint="It was shown when the licence was created.">
    <input name="licenceKey" type="password" required autocomplete="off" placeholder="evl_…" />
  <//>
`;

/**
 * The state of a dialog whose response is shown in a second dialog. `result` is set once the form
 * has closed, if the response has a body.
 * @param {string} method @param {string} path @param {Callbacks} callbacks
 */
export function useChange(method, path, { onChanged, onClose }) {
  const [result, setResult] = useState(/** @type {Record<string, string> | undefined} */ (undefined));
  const response = useRef(undefined);
  return {
    result,
    send: async (/** @type {object | undefined} */ body = undefined) => void (response.current = await call(method, path, body).finally(onChanged)),
    finish: () => (response.current ? setResult(response.current) : onClose()),
  };
}

/**
 * Shows a new secret, which the cluster does not store.
 * @param {{ title: string, tenant?: string, label: string, secret: string, onClose: () => void, children: unknown }} props
 */
function Secret({ title, tenant, label, secret, onClose, children }) {
  const input = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const [status, setStatus] = useState('');
  const copy = async () => {
    input.current?.select();
    try {
      await navigator.clipboard.writeText(secret);
      setStatus('Copied to the clipboard.');
    } catch {
      // Browsers offer the clipboard only over HTTPS and on localhost.
      setStatus('The key is selected. Copy it with the keyboard.');
    }
  };
  return html`
    <${FormDialog} title=${title} tenant=${tenant} onClose=${onClose}>
      <${Alert} tone="warn" title="Copy the key now">It is shown only once.<//>
      <div class="secret">
        <textarea ref=${input} class="mono" rows="2" aria-label=${label} readonly value=${secret} onFocus=${() => input.current?.select()} />
        <button type="button" class="primary" onClick=${copy}>Copy</button>
        <span role="status" class="muted">${status}</span>
      </div>
      ${children}
    <//>
  `;
}

/**
 * An operator names the `licence`. A team needs its `licenceKey`, which is asked for if it is absent.
 * @param {Callbacks & { licence?: { id: string, identity: string }, licenceKey?: string }} props
 */
export function CreateKey({ licence, licenceKey, onChanged, onClose }) {
  const { result: created, send: create, finish } = useChange('POST', licence ? `/admin/licences/${licence.id}/keys` : '/api-key', { onChanged, onClose });
  // The server refuses the licence key of any other tenant.
  const tenant = licence?.identity ?? live.identity;
  const submit = async (/** @type {FormData} */ form) => {
    await create({ licenceKey: licenceKey ?? text(form, 'licenceKey')?.trim(), ...terms(form) });
  };
  if (created) {
    return html`<${Secret} title=${`Created API key ${created.id}`} tenant=${tenant} label="New API key" secret=${created.apiKey} onClose=${onClose}>
      <p>Clients read it from <code>EVERMIND_API_KEY</code>.</p>
    <//>`;
  }
  return html`
    <${FormDialog} title="Create API key" tenant=${tenant} submit="Create API key" onSubmit=${submit} onClose=${finish}>
      ${!licence && !licenceKey && html`<${LicenceKey} />`}
      <${Terms} />
    <//>
  `;
}

/** @param {Callbacks} props */
export function CreateLicence({ onChanged, onClose }) {
  const { result: created, send: create, finish } = useChange('POST', '/admin/licences', { onChanged, onClose });
  const [wantsKey, setWantsKey] = useState(false);
  const submit = async (/** @type {FormData} */ form) => {
    const [name, identity, period, expires] = ['name', 'identity', 'period', 'expires'].map((field) => text(form, field));
    await create({ name, identity, period, expires, limit: quota(form) });
  };
  if (created) {
    return html`<${Secret} title=${`Created licence ${created.id}`} tenant=${created.identity} label="New licence key" secret=${created.licenceKey} onClose=${onClose}>
      <p>With this licence key, the team can create its own API keys.</p>
      <p><button type="button" onClick=${() => setWantsKey(true)}>Create an API key now</button></p>
    <//>
    ${wantsKey && html`<${CreateKey} licence=${created} onChanged=${onChanged} onClose=${() => setWantsKey(false)} />`}`;
  }
  return html`
    <${FormDialog} title="Create licence" submit="Create licence" onSubmit=${submit} onClose=${finish}>
      <${Name} />
      <${Field} label="Tenant" hint="Only licences with the same tenant share their locks and freezes. The first API key has the tenant “default”.">
        <input name="identity" required maxlength="64" pattern=${'[A-Za-z0-9_\\-]+'} title="Letters, digits, _ and -" autocomplete="off" />
      <//>
      <div class="fields">
        <${Quota} />
        <${Field} label="Period" hint="It cannot be changed later.">
          <select name="period"><option value="month">Calendar month</option><option value="none">Never reset</option></select>
        <//>
      </div>
      <${Expires} />
    <//>
  `;
}

/** @param {Props} props */
export function EditLicence({ licence: current, onChanged, onClose }) {
  const [licence] = useState(current);
  const expiry = licence.expires?.slice(0, 10);
  const submit = async (/** @type {FormData} */ form) => {
    // Only changes are sent: an expiry may have a time of day, or lie in the past.
    const changes = {
      ...(text(form, 'name') !== licence.name && { name: text(form, 'name') }),
      ...(quota(form) !== licence.limit && { limit: quota(form) }),
      ...(text(form, 'expires') !== expiry && { expires: text(form, 'expires') ?? null }),
    };
    if (Object.keys(changes).length === 0) return;
    await call('PATCH', `/admin/licences/${licence.id}`, changes);
    toast(`Saved licence ${licence.id}.`, licence.identity);
    onChanged();
  };
  return html`
    <${FormDialog} title="Edit licence" tenant=${licence.identity} submit="Save licence" onSubmit=${submit} onClose=${onClose}>
      <${Name} value=${licence.name} /><${Quota} value=${licence.limit} /><${Expires} value=${expiry} />
    <//>
  `;
}
