// The status, the usage and the API keys of a licence.

/** @import { Reading } from '../../data/read.js' */
/** @import { Schemas } from '../../data/types.js' */
/** @import { Column } from '../../ui/table.js' */
import { count, date, duration, visible } from '../../ui/format.js';
import { html } from '../../ui/html.js';
import { Badge, Empty } from '../../ui/parts.js';
import { Table } from '../../ui/table.js';

/** @typedef {{ licence: Schemas['Licence'] }} Props */
/** @typedef {Schemas['LicenceApiKey']} ApiKey */

/** Formats the day of a timestamp in UTC, in which periods and expiry dates are defined. */
export const day = (/** @type {string} */ at) => new Date(at).toLocaleDateString(undefined, { dateStyle: 'medium', timeZone: 'UTC' });

/** @param {{ at: string | null }} props */
export const Expiry = ({ at }) => (at ? html`<time title=${date(at)}>${day(at)}</time>` : html`<span class="muted">Never</span>`);

/** @param {Props} props */
export function Status({ licence: { status, used, limit } }) {
  if (status === 'revoked') return html`<${Badge} tone="neutral">Revoked<//>`;
  if (status === 'expired') return html`<${Badge} tone="danger">Expired<//>`;
  if (limit !== null && used >= limit) return html`<${Badge} tone="danger">Quota used up<//>`;
  return html`<${Badge} tone="ok">Active<//>`;
}

/** @param {Props} props */
export const Usage = ({ licence: { used, limit } }) =>
  limit === null
    ? html`<span>${count(used)}<span class="muted">, no quota</span></span>`
    : html`<span class="gauge stacked">
        <span>${count(used)} <span class="muted">of ${count(limit)}</span></span>
        <meter aria-hidden="true" max="1" low="0.8" high="0.999" optimum="0" value=${limit ? used / limit : 1}></meter>
      </span>`;

/** The last use is recorded about once a minute. */
function lastUse(/** @type {string} */ at) {
  const age = Date.now() - Date.parse(at);
  if (age < 120_000) return 'Just now';
  return age < 86_400_000 ? `${duration(age - (age % 60_000))} ago` : day(at);
}

/** @param {{ rule: NonNullable<ApiKey['trustRule']> }} props */
export function Rule({ rule: { issuer, audience, subject, claims, ca, jwks } }) {
  const source = jwks ? 'inline' : ca ? 'discovery, own CA' : 'discovery';
  const pairs = [['issuer', issuer], ['audience', audience], ['subject', subject], ...Object.entries(claims ?? {}), ['signing keys', source]];
  return html`<ul class="pairs rule" aria-label="Trust rule">
    ${pairs.map(([name, value]) => html`<li><bdi class="muted">${name}</bdi> <bdi>${value}</bdi></li>`)}
  </ul>`;
}

/** @param {{ prefix?: string | null }} props */
export const Prefix = ({ prefix }) => (prefix ? html`<bdi class="mono">${visible(prefix)}</bdi>` : html`<span class="muted">All locks</span>`);

/** @param {{ of: Reading<Schemas['Licence']>, onDelete?: (key: ApiKey) => void }} props */
export function Keys({ of, onDelete }) {
  const keys = of.data?.keys;
  // A trust rule would take the room of the prefix.
  const width = keys?.some(({ trustRule }) => trustRule) ? 's' : undefined;
  /** @type {Column<ApiKey>[]} */
  const columns = [
    {
      name: 'API key',
      cell: ({ id, name, trustRule, failing }) => html`
        ${name ? html`<bdi>${visible(name)}</bdi> <span class="mono muted">${id}</span>` : html`<span class="mono">${id}</span>`}
        ${trustRule && html`<${Rule} rule=${trustRule} />`}
        ${failing && html`<${Badge} tone="danger">Issuer fails<//><span class="below">Its signing keys could not be fetched.</span>`}
      `,
    },
    { name: 'Prefix', width, cell: ({ prefix }) => html`<${Prefix} prefix=${prefix} />` },
    { name: 'Permissions', cell: ({ permissions }) => permissions.join(', ') },
    { name: 'Last used', width: 'm', cell: ({ lastUsed }) => (lastUsed ? lastUse(lastUsed) : html`<span class="muted">Never</span>`) },
    {
      name: 'Expires',
      width: 'm',
      cell: ({ expires }) => (expires && Date.parse(expires) < Date.now() ? html`<${Badge} tone="danger">Expired<//>` : html`<${Expiry} at=${expires} />`),
    },
  ];
  if (onDelete) {
    columns.push({
      name: 'Actions',
      actions: true,
      width: 's',
      cell: (key) => html`<button class="small" aria-label=${`Delete ${key.id}`} onClick=${() => onDelete(key)}>Delete</button>`,
    });
  }
  const empty = html`<${Empty} title="No API keys">Clients need an API key to acquire locks.<//>`;
  return html`<${Table} label="API keys" columns=${columns} of=${of} rows=${keys} rowKey=${(/** @type {ApiKey} */ key) => key.id} empty=${empty} />`;
}
