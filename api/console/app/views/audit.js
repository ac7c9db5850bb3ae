// The audit log: the administrative changes in all tenants.

/** @import { Schemas, ViewProps } from '../data/types.js' */
/** @import { Column } from '../ui/table.js' */
import { query } from '../data/api.js';
import { useRead } from '../data/read.js';
import { href, setParams } from '../shell/routes.js';
import { count, date, duration, words } from '../ui/format.js';
import { html, useState } from '../ui/html.js';
import { Badge, Card, Empty, Page, Search } from '../ui/parts.js';
import { Pager, Table } from '../ui/table.js';

/** @typedef {Schemas['AuditEvent']} Change */

/** The largest page of the API. */
const READ_MAX = 1000;
const PAGE_SIZE = 25;

/** One `name=value` of the details. Quoted text is one piece, whatever it contains. */
const PAIR = /(\w+)=((?:"(?:[^"\\]|\\.)*"|\S)+)/g;

/** Returns the label and the text of a pair. @param {string} name @param {string} value */
function describe(name, value) {
  if (name === 'expiresIn') return value === 'none' ? ['until', 'removed'] : ['for', duration(Number(value))];
  return [words(name), name === 'freezes' ? value.replaceAll(',', ', ') : value];
}

/** @param {Change} props */
function Details({ details, identity }) {
  const pairs = [...details.matchAll(PAIR)];
  if (pairs.map(([pair]) => pair).join(' ') !== details) return html`<bdi>${details}</bdi>`;
  return html`<ul class="pairs">
    ${identity && !pairs.some(([, name]) => name === 'tenant') && html`<li><span class="muted">tenant</span> ${identity}</li>`}
    ${pairs.map(([, name, quoted]) => {
      const value = /^"([^"\\]*)"$/.exec(quoted)?.[1] ?? quoted;
      // A key with escapes, or a truncated one, is not the lock's real key.
      const isExact = value !== quoted && !value.endsWith('…');
      const link = (name === 'licence' && href('licences', { id: value, identity })) ||
        (name === 'lock' && isExact && identity && href('lock', { key: value, identity })) ||
        (name === 'prefix' && isExact && identity && value && href('locks', { prefix: value, identity }));
      const [label, text] = describe(name, value);
      return html`<li><span class="muted">${label}</span> <bdi>${link ? html`<a href=${link}>${text}</a>` : text}</bdi></li>`;
    })}
  </ul>`;
}

/** @param {{ outcome: string | null }} props */
function Outcome({ outcome }) {
  if (outcome === null || outcome === 'outcome_unknown') return html`<${Badge} tone="warn">Unknown<//>`;
  const [result, created] = outcome.split(' ');
  if (result !== 'done') return html`<${Badge} tone="danger">Failed<//><span class="below mono">${outcome}</span>`;
  return html`<${Badge} tone="ok">Done<//>${created && html`<span class="below">created <span class="mono">${created}</span></span>`}`;
}

/** @type {Column<Change>[]} */
const COLUMNS = [
  {
    name: 'Action',
    width: 'l',
    cell: ({ action, time, requestId }) => html`
      <span class="sentence" title=${`Request ${requestId}`}>${action.replaceAll('-', ' ').replace('api', 'API')}</span>
      <span class="below">${date(time)}</span>
    `,
  },
  { name: 'Actor', width: 'm', cell: ({ by, address }) => html`<bdi>${by}</bdi><span class="below mono">${address}</span>` },
  { name: 'Details', cell: (change) => change.details && html`<${Details} ...${change} />` },
  { name: 'Outcome', width: 'm', cell: ({ outcome }) => html`<${Outcome} outcome=${outcome} />` },
];

/** @param {ViewProps} props */
export function Audit({ params }) {
  const text = params.get('q') ?? '';
  const [page, setPage] = useState(0);
  const cursor = params.get('cursor') ?? '';
  const read = useRead(`/admin/audit${query({ search: text.trim(), cursor, limit: READ_MAX })}`);
  /** @type {Change[] | undefined} */
  const rows = read.data?.events.toReversed();
  const older = read.data?.cursor;
  const choose = (/** @type {Record<string, string>} */ change) => {
    setPage(0);
    setParams(change);
  };
  const empty = text
    ? html`<${Empty} title="No change matches">Search by actor, action, outcome, tenant, lock, licence or request id.<//>`
    : html`<${Empty} title="No changes yet">Freezes, admissions, forced releases and changes to licences, API keys and members appear here.<//>`;

  return html`
    <${Page} title="Audit log" subtitle="Administrative changes in all tenants, newest first.">
      <div class="toolbar">
        <${Search} label="Search the audit log" placeholder="Actor, action or details" value=${text} onInput=${(/** @type {string} */ q) => choose({ q, cursor: '' })} />
      </div>
      <div class="audit">
        <${Card} flush>
          <${Table} label="Audit log" columns=${COLUMNS} of=${read} rows=${rows?.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE)} rowKey=${(/** @type {Change} */ change) => change.id} empty=${empty} />
          <${Pager} page=${page} size=${PAGE_SIZE} total=${rows?.length ?? 0} onPage=${setPage} />
        <//>
      </div>
      ${(cursor || older) &&
      html`<p class="footnote">
        The list shows ${count(READ_MAX)} changes at a time.
        ${cursor && html`<button class="small" onClick=${() => choose({ cursor: '' })}>Newest changes</button>`}
        ${older && html`<button class="small" onClick=${() => choose({ cursor: older })}>Older changes</button>`}
      </p>`}
    <//>
  `;
}
