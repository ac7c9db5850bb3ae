// The dialog in which an operator creates an API key that has a trust rule in place of a secret.

import { Field, FormDialog } from '../../ui/dialog.js';
import { html, useState } from '../../ui/html.js';
import { Alert } from '../../ui/parts.js';
import { useChange } from './dialogs.js';
import { Terms, terms, text } from './terms.js';

/** The labels of the key sources that need a text, by the name of their field. */
const SOURCES = /** @type {Record<string, string>} */ ({ ca: 'CA certificates (PEM)', jwks: 'JWK Set' });

/** @param {{ name: string, placeholder: string }} props */
const Required = (props) => html`<input ...${props} required maxlength="512" autocomplete="off" spellcheck=${false} />`;

/** Parses lines of `NAME=PATTERN`. A line that was ignored would widen the rule. */
function claims(lines = '') {
  const parsed = new Map();
  for (const line of lines.split('\n').filter((line) => line.trim())) {
    const [, name, pattern] = /^(.+?)\s*=\s*(.*)$/.exec(line.trim()) ?? [];
    if (!name || parsed.has(name)) throw new Error('Give each claim once, as NAME=PATTERN.');
    parsed.set(name, pattern);
  }
  return Object.fromEntries(parsed);
}

/** @param {{ licence: { id: string, identity: string }, onChanged: () => void, onClose: () => void }} props */
export function CreateTrustRule({ licence, onChanged, onClose }) {
  const { result: created, send: create, finish } = useChange('POST', `/admin/licences/${licence.id}/trust-rules`, { onChanged, onClose });
  const [source, setSource] = useState('');
  const submit = async (/** @type {FormData} */ form) => {
    const [issuer, audience, subject, ca, jwks] = ['issuer', 'audience', 'subject', 'ca', 'jwks'].map((field) => text(form, field)?.trim());
    await create({ trustRule: { issuer, audience, subject, claims: claims(text(form, 'claims')), ca, jwks }, ...terms(form) });
  };
  if (created) {
    return html`<${FormDialog} key="created" title=${`Created trust rule ${created.id}`} tenant=${licence.identity} onClose=${onClose}>
      ${created.warning && html`<${Alert} tone="warn" title="Its tokens cannot be verified yet">${created.warning}<//>`}
      <p>Clients read their token from <code>EVERMIND_API_KEY_FILE</code>, or get it from a token provider.</p>
    <//>`;
  }
  return html`
    <${FormDialog} title="Create trust rule" tenant=${licence.identity} submit="Create trust rule" onSubmit=${submit} onClose=${finish}>
      <p class="muted">A JSON Web Token that matches the rule acts as an API key. Rules that overlap need the same rights and signing keys.</p>
      <${Field} label="Issuer"><${Required} name="issuer" placeholder="https://token.actions.githubusercontent.com" /><//>
      <div class="fields">
        <${Field} label="Audience"><${Required} name="audience" placeholder="evermind" /><//>
        <${Field} label="Signing keys">
          <select onChange=${(/** @type {{ target: HTMLSelectElement }} */ { target }) => setSource(target.value)}>
            <option value="">Discovery</option><option value="ca">Discovery, own CA</option><option value="jwks">Inline</option>
          </select>
        <//>
      </div>
      ${source && html`<${Field} key=${source} label=${SOURCES[source]}><textarea name=${source} class="mono" rows="3" required /><//>`}
      <${Field} label="Subject" hint="A * must follow an owner or a namespace, and a : or /.">
        <${Required} name="subject" placeholder="repo:acme/*:ref:refs/heads/main" />
      <//>
      <${Field} label="Other claims" hint="Optional. One NAME=PATTERN on each line."><textarea name="claims" class="mono" rows="2" /><//>
      <${Terms} />
    <//>
  `;
}
