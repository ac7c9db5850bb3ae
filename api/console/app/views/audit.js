// The audit log: the administrative changes in all tenants.

/** @import { Schemas, ViewProps } from '../data/types.js' */
/** @import { Column } from '../ui/table.js' */
import { query } from '../data/api.js';
import { useRead } from '../data/read.js';
import { href, setParams } from '../shell/routes.js';
import { count, date, duration, words } from '../ui/format.js';
import { html, useState } from '../ui/html.js';
import { Badge, Card, Empty, Failed, Page, Search } from '../ui/parts.js';
import { Pager, Table } from '../ui/table.js';

/** @typedef {Schemas['AuditEvent']} Change */

/** The largest page of the API. */
const READ_MAX = 1000;
/** The number of events that the cluster keeps. */
const RETAINED = 65_536;
const PAGE_SIZE = 25;

/** One `name=value` of the details. Quoted text is one piece, whatever it contains. */
const PAIR = /(\w+)=((?:"(?:[^"\\]|\\.)*"|\S)+)/g;

/** Returns the label and the text of a pair. @param {string} name @param {string} value */
function describe(name, value) {
  if (name === 'expiresIn') return value === 'none' ? ['until', 'removed'] : ['for', duration(Number(value))];
  return [words(name), name === 'freezes' ? value.replaceAll(',', ', ') : value];
}

/** @param {{ details: string }} props */
function Details({ details }) {
  const pairs = [...details.matchAll(PAIR)];
  if (pairs.map(([pair]) => pair).join(' ') !== details) return html`<bdi>${details}</bdi>`;
  const identity = pairs.find(([, name]) => name === 'tenant')?.[2];
  return html`<ul class="pairs">
    ${pairs.map(([, name, quoted]) => {
      const value = /^"([^"\\]*)"$/.exec(quoted)?.[1] ?? quoted;
      // A key with escapes, or a truncated one, is not the lock's real key.
      const isExact = value !== quoted && !value.endsWith('…');
      const link = (name === 'licence' && href('licences', { id: value })) ||
        (name === 'lock' && isExact && href('lock', { key: value, identity })) ||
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
  { name: 'Details', cell: ({ details }) => details && html`<${Details} details=${details} />` },
  { name: 'Outcome', width: 'm', cell: ({ outcome }) => html`<${Outcome} outcome=${outcome} />` },
];

/** @param {ViewProps} props */
export function Audit({ params }) {
  const text = params.get('q') ?? '';
  const [page, setPage] = useState(0);
  // The range of an earlier part of the log, and the id of the newest event when it was chosen.
  const [older, setOlder] = useState(/** @type {{ after: number, newest: number } | undefined} */ (undefined));
  const { data, error } = useRead(`/admin/audit${query({ after: older?.after, limit: READ_MAX })}`);
  /** @type {Change[] | undefined} */
  const events = data?.events;

  const needles = text.toLowerCase().split(/\s+/);
  const rows = events
    ?.filter(({ by, address, action, details, outcome, requestId }) => {
      const line = [by, address, action, details, outcome ?? 'unknown', requestId].join(' ').toLowerCase();
      return needles.every((needle) => line.includes(needle));
    })
    .reverse();
  const newest = older?.newest ?? events?.at(-1)?.id ?? 0;
  const dropped = Math.max(0, newest - RETAINED);
  const before = (events?.[0]?.id ?? 0) - 1;
  const show = (/** @type {typeof older} */ range) => {
    setPage(0);
    setOlder(range);
  };
  const search = (/** @type {string} */ q) => {
    setPage(0);
    setParams({ q });
  };
  const empty = text
    ? html`<${Empty} title="No change matches">Search by actor, action, lock, licence or request id.<//>`
    : html`<${Empty} title="No changes yet">Freezes, admissions, forced releases and changes to licences, API keys and members appear here.<//>`;

  return html`
    <${Page} title="Audit log" subtitle="Administrative changes in all tenants, newest first.">
      <${Failed} error=${error} />
      <div class="toolbar">
        <${Search} label="Search the audit log" placeholder="Actor, action or details" value=${text} onInput=${search} />
      </div>
      <div class="audit">
        <${Card} flush>
          <${Table} label="Audit log" columns=${COLUMNS} rows=${rows?.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE)} rowKey=${(/** @type {Change} */ change) => change.id} empty=${empty} />
          <${Pager} page=${page} size=${PAGE_SIZE} total=${rows?.length ?? 0} onPage=${setPage} />
        <//>
      </div>
      ${(older || before > dropped) &&
      html`<p class="footnote">
        The list and the search cover ${count(READ_MAX)} changes at a time.
        ${older && html`<button class="small" onClick=${() => show(undefined)}>Newest changes</button>`}
        ${before > dropped && html`<button class="small" onClick=${() => show({ after: Math.max(dropped, before - READ_MAX), newest })}>Older changes</button>`}
      </p>`}
    <//>
  `;
}
