// One licence, for an operator: its usage, its API keys, and the actions on both.

/** @import { Schemas } from '../../data/types.js' */
import { useRead } from '../../data/read.js';
import { href, setParams } from '../../shell/routes.js';
import { count } from '../../ui/format.js';
import { html, useEffect, useState } from '../../ui/html.js';
import { Alert, Card, Facts, Page, Stat } from '../../ui/parts.js';
import { Missing } from '../../ui/reading.js';
import { DeleteKey, RevokeLicence } from './delete-key.js';
import { CreateKey, EditLicence } from './dialogs.js';
import { Expiry, Keys, Status, day } from './parts.js';
import { CreateTrustRule } from './trust-rule.js';

/** @param {{ usage: Schemas['Usage'] }} props */
function Totals({ usage: { used, limit, forecast, periodEnd } }) {
  const share = (/** @type {number} */ attempts) => (limit ? `${count(Math.floor((100 * attempts) / limit))} % of the quota` : undefined);
  const isOver = limit !== null && forecast !== null && forecast > limit;
  return html`
    <div class="stats">
      <${Stat} label="Attempts this period" value=${count(used)} note=${share(used)} tone=${limit !== null && used >= limit ? 'danger' : undefined} />
      <${Stat} label="Quota" value=${limit === null ? 'Unlimited' : count(limit)} note=${limit === null ? undefined : `${count(Math.max(0, limit - used))} left`} />
      <${Stat} label="Forecast" value=${forecast === null ? '–' : count(forecast)} note=${forecast === null ? undefined : (share(forecast) ?? 'at the current rate')} tone=${isOver ? 'warn' : undefined} />
      <${Stat} label="Usage resets" value=${periodEnd ? day(periodEnd) : 'Never'} note=${periodEnd && 'at 00:00 UTC'} />
    </div>
  `;
}

/** @param {{ usage: Schemas['Usage'] }} props */
function Periods({ usage }) {
  const periods = [usage, ...usage.previous].sort((a, b) => String(b.periodStart).localeCompare(String(a.periodStart)));
  const most = Math.max(1, usage.limit ?? 0, ...periods.map(({ used }) => used));
  return html`
    <ul class="periods">
      ${periods.map(
        ({ periodStart, used }) => html`
          <li><span>From ${periodStart ? day(periodStart) : 'the start'}</span><meter aria-hidden="true" max=${most} value=${used}></meter><span>${count(used)}</span></li>
        `,
      )}
    </ul>
    ${periods.length === 1 && html`<p class="muted">No usage in earlier periods.</p>`}
  `;
}

/** @param {{ id: string, identity: string }} props */
export function Licence({ id, identity }) {
  const path = `/admin/licences/${encodeURIComponent(id)}`;
  const read = useRead(path);
  const metered = useRead(`${path}/usage`);
  const [dialog, setDialog] = useState(/** @type {{ View: Function, apiKey?: Schemas['LicenceApiKey'] } | undefined} */ (undefined));
  /** @type {Schemas['Licence'] | undefined} */
  const licence = read.data;
  const back = html`<a class="back" href=${href('licences')}>All licences</a>`;
  // The navigation must not name another tenant than the page.
  const owner = licence?.identity ?? identity;
  useEffect(() => void (owner !== identity && setParams({ identity: owner })), [owner]);
  if (!licence || owner !== identity) {
    return html`<${Page} title="Licence" above=${back}><${Missing} of=${read} /><//>`;
  }

  const reload = () => {
    read.reload();
    metered.reload();
  };
  const actions = html`
    <button onClick=${() => setDialog({ View: EditLicence })}>Edit</button>
    <button class="danger" onClick=${() => setDialog({ View: RevokeLicence })}>Revoke</button>
  `;
  const create = html`
    <button class="small" onClick=${() => setDialog({ View: CreateTrustRule })}>Create trust rule</button>
    <button class="small" onClick=${() => setDialog({ View: CreateKey })}>Create API key</button>
  `;
  const facts = [
    ['Tenant', html`<a class="mono" href=${href('locks', { identity: licence.identity })}>${licence.identity}</a>`],
    ['Created', licence.created && day(licence.created)],
    ['Expires', html`<${Expiry} at=${licence.expires} />`],
  ];
  return html`
    <${Page} title=${licence.name} above=${back} badge=${html`<${Status} licence=${licence} /><span class="mono muted">${licence.id}</span>`} actions=${licence.status !== 'revoked' && actions}>
      ${licence.status === 'revoked' &&
      html`<${Alert} tone="warn" title="This licence is revoked">To give its team access to the same locks again, create a licence with the same tenant.<//>`}
      ${licence.status === 'expired' && html`<${Alert} tone="warn" title="This licence has expired">Set a later date to renew it, with the same API keys.<//>`}
      ${metered.data && html`<${Totals} usage=${metered.data} />`}
      <div class="columns level">
        <${Card} title="Details"><${Facts} items=${facts} /><//>
        <${Card} title="Attempts by period">${metered.data ? html`<${Periods} usage=${metered.data} />` : html`<${Missing} of=${metered} />`}<//>
      </div>
      <${Card} title="API keys" flush actions=${licence.status === 'active' && create}>
        <${Keys} of=${read} onDelete=${(/** @type {Schemas['LicenceApiKey']} */ apiKey) => setDialog({ View: DeleteKey, apiKey })} />
      <//>
      ${dialog && html`<${dialog.View} licence=${licence} apiKey=${dialog.apiKey} onChanged=${reload} onClose=${() => setDialog(undefined)} />`}
    <//>
  `;
}
