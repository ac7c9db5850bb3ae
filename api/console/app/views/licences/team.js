// The view for the user of an API key: the team's licence, its API keys, and the cost of its locks.

/** @import { Reading } from '../../data/read.js' */
/** @import { Schemas } from '../../data/types.js' */
import { call } from '../../data/api.js';
import { live } from '../../data/live.js';
import { useReading } from '../../data/read.js';
import { FormDialog } from '../../ui/dialog.js';
import { visible } from '../../ui/format.js';
import { html, useState } from '../../ui/html.js';
import { Card, Facts, Page } from '../../ui/parts.js';
import { Missing } from '../../ui/reading.js';
import { Costs } from './costs.js';
import { CreateKey, LicenceKey } from './dialogs.js';
import { Expiry, Keys, Status, Usage } from './parts.js';

/** @param {string} key */
const bearer = (key) => ({ Authorization: `Bearer ${key}` });

export function Team() {
  // The licence key stays in memory only, until the user leaves this view.
  const [licenceKey, setLicenceKey] = useState(/** @type {string | undefined} */ (undefined));
  /** @type {Reading<Schemas['Licence']>} */
  const own = useReading(licenceKey, ({ get }) => get('/api-key', bearer(licenceKey ?? '')));
  const [dialog, setDialog] = useState('');
  const close = () => setDialog('');
  const enter = async (/** @type {string} */ key) => {
    // A header cannot hold other characters.
    if (!/^[!-~]+$/.test(key)) throw new Error('A licence key has only ASCII characters, and starts with evl_.');
    await call('GET', '/api-key', undefined, bearer(key));
    setLicenceKey(key);
  };
  const licence = own.data;

  return html`
    <${Page}
      title="Licence and API keys"
      subtitle="Your team's quota, its API keys, and what its locks cost."
      actions=${html`<button class="primary" onClick=${() => setDialog('create')}>Create API key</button>`}
    >
      ${licence
        ? html`
            <${Card} title="Licence">
              <${Facts}
                items=${[
                  ['Name', html`<bdi>${visible(licence.name)}</bdi> <span class="mono muted">${licence.id}</span>`],
                  ['Status', html`<${Status} licence=${licence} />`],
                  ['Attempts this period', html`<${Usage} licence=${licence} />`],
                  ['Expires', html`<${Expiry} at=${licence.expires} />`],
                ]}
              />
            <//>
            <${Card} title="API keys" flush><${Keys} of=${own} /><//>
          `
        : licenceKey ? html`<${Card} title="Licence"><${Missing} of=${own} /><//>`
        : html`<${Card} title="Licence">
            <div class="prompt">
              <span class="muted">The quota and the list of API keys require your team's licence key.</span>
              <button onClick=${() => setDialog('show')}>Enter licence key</button>
            </div>
          <//>`}
      ${live.may('read') && html`<${Costs} />`}
      ${dialog === 'create' && html`<${CreateKey} licenceKey=${licenceKey} onChanged=${() => own.reload()} onClose=${close} />`}
      ${dialog === 'show' &&
      html`<${FormDialog} title="Show licence" submit="Show licence" onSubmit=${(/** @type {FormData} */ form) => enter(String(form.get('licenceKey')).trim())} onClose=${close}>
        <${LicenceKey} />
      <//>`}
    <//>
  `;
}
