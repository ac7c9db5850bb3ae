// The view for the user of an API key: the team's licence, its API keys, and the cost of its locks.

/** @import { Schemas } from '../../data/types.js' */
import { call } from '../../data/api.js';
import { FormDialog } from '../../ui/dialog.js';
import { html, useState } from '../../ui/html.js';
import { Card, Facts, Failed, Page } from '../../ui/parts.js';
import { Costs } from './costs.js';
import { CreateKey, LicenceKey } from './dialogs.js';
import { Expiry, Keys, Status, Usage } from './parts.js';

export function Team() {
  // The licence key stays in memory only, until the user leaves this view.
  const [own, setOwn] = useState(/** @type {{ key: string, licence: Schemas['Licence'] } | undefined} */ (undefined));
  const [error, setError] = useState(/** @type {unknown} */ (undefined));
  const [dialog, setDialog] = useState('');
  const close = () => setDialog('');
  const read = async (/** @type {string} */ key) => {
    // A header cannot hold other characters.
    if (!/^[!-~]+$/.test(key)) throw new Error('A licence key has only ASCII characters, and starts with evl_.');
    setOwn({ key, licence: await call('GET', '/api-key', undefined, { Authorization: `Bearer ${key}` }) });
    setError(undefined);
  };
  const licence = own?.licence;

  return html`
    <${Page}
      title="Licence and API keys"
      subtitle="Your team's quota, its API keys, and what its locks cost."
      actions=${html`<button class="primary" onClick=${() => setDialog('create')}>Create API key</button>`}
    >
      <${Failed} error=${error} />
      ${licence
        ? html`
            <${Card} title="Licence">
              <${Facts}
                items=${[
                  ['Name', html`<bdi>${licence.name}</bdi> <span class="mono muted">${licence.id}</span>`],
                  ['Status', html`<${Status} licence=${licence} />`],
                  ['Attempts this period', html`<${Usage} licence=${licence} />`],
                  ['Expires', html`<${Expiry} at=${licence.expires} />`],
                ]}
              />
            <//>
            <${Card} title="API keys" flush><${Keys} keys=${licence.keys} /><//>
          `
        : html`<${Card} title="Licence">
            <div class="prompt">
              <span class="muted">The quota and the list of API keys require your team's licence key.</span>
              <button onClick=${() => setDialog('show')}>Enter licence key</button>
            </div>
          <//>`}
      <${Costs} />
      ${dialog === 'create' && html`<${CreateKey} licenceKey=${own?.key} onChanged=${() => own && read(own.key).catch(setError)} onClose=${close} />`}
      ${dialog === 'show' &&
      html`<${FormDialog} title="Show licence" submit="Show licence" onSubmit=${(/** @type {FormData} */ form) => read(String(form.get('licenceKey')).trim())} onClose=${close}>
        <${LicenceKey} />
      <//>`}
    <//>
  `;
}
