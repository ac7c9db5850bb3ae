// The holders, the queue and the history of one lock.

import { count, date, duration, plural } from '../../ui/format.js';
import { html } from '../../ui/html.js';
import { Badge, LockLink, Owner } from '../../ui/parts.js';
import { Paged } from '../../ui/table.js';
import { outcome, startOf } from './requests.js';

/** @import { Schemas } from '../../data/types.js' */
/** @import { Column } from '../../ui/table.js' */
/** @import { Request } from './requests.js' */
/** @typedef {Partial<Schemas['SharedHolder']> & { fencingToken: number, keys?: string[] }} Holder */

/** @param {{ owner?: string, metadata?: object, keys?: string[] }} client */
const client = ({ owner, metadata = {}, keys }) => html`
  <${Owner} name=${owner} />
  ${Object.keys(metadata).length > 0 && html`<dl class="metadata">
    ${Object.entries(metadata).map(([name, value]) =>
      html`<div><dt><bdi>${name}</bdi></dt><dd><bdi>${typeof value === 'string' ? value : JSON.stringify(value)}</bdi></dd></div>`)}
  </dl>`}
  ${keys && html`<small class="keys muted">Together: ${keys.map((key) => html`<${LockLink} name=${key} /> `)}</small>`}
`;

/** @template {{ owner?: string }} T @param {string} name @param {((row: T) => void) | undefined} act @returns {Column<T>[]} */
const action = (name, act) =>
  act ? [{ name: 'Actions', actions: true, width: 'm', cell: (row) =>
    html`<button class="small danger" onClick=${() => act(row)}>${name}<span class="hidden"> ${row.owner}</span></button>` }] : [];

/** `age` is the time since the rows were read. @param {{ rows?: Holder[], total: number, age: number, onRelease?: (holder: Holder) => void }} props */
export function Holders({ rows, total, age, onRelease }) {
  /** @type {Column<Holder>[]} */
  const columns = [
    { name: 'Owner', cell: (holder) => html`${holder.released && html`<${Badge}>Released with a delay<//> `}${client(holder)}` },
    { name: 'API key', width: 's', cell: ({ apiKey }) => apiKey ?? '–' },
    { name: 'Token', numeric: true, cell: ({ fencingToken }) => html`<span class="mono">${fencingToken}</span>` },
    ...(rows?.[0]?.permits ? [{ name: 'Permits', numeric: true, cell: (/** @type {Holder} */ { permits }) => count(permits) }] : []),
    { name: 'Held for', numeric: true, width: 's', cell: ({ heldFor }) => duration(heldFor === undefined ? null : heldFor + age) },
    { name: 'Lease left', numeric: true, width: 's', cell: ({ expiresIn }) => duration(expiresIn === undefined ? null : expiresIn - age) },
    ...action('Force release', onRelease),
  ];
  return html`<${Paged} label="Holders" note=${rows && total > rows.length && `${count(rows.length)} of ${count(total)}`} columns=${columns}
    rows=${rows} rowKey=${(/** @type {Holder} */ holder) => holder.fencingToken} empty="No client holds this lock" />`;
}

/** @param {{ rows?: Schemas['Waiter'][], total: number, age: number, onEvict?: (waiter: Schemas['Waiter']) => void }} props */
export function Queue({ rows, total, age, onEvict }) {
  /** @type {Column<Schemas['Waiter']>[]} */
  const columns = [
    { name: 'Owner', cell: (waiter) => html`<span class="place">${(rows?.indexOf(waiter) ?? 0) + 1}</span>
      ${!waiter.connected && html`<${Badge} tone="danger">Disconnected<//> `}${client(waiter)}` },
    { name: 'Wants', width: 'm', cell: ({ permits, mode }) => (permits ? plural(permits, 'permit') : mode ? 'Shared' : 'Exclusive') },
    { name: 'Ticket', numeric: true, width: 'm', cell: ({ ticket }) => html`<span class="mono">${ticket}</span>` },
    { name: 'Waited', numeric: true, width: 'm', cell: ({ waited }) => duration(waited + age) },
    ...action('Evict', onEvict),
  ];
  return html`<${Paged} label="Queue" note=${rows && total > rows.length && `the first ${rows.length} of ${count(total)}`} columns=${columns}
    rows=${rows} rowKey=${(/** @type {Schemas['Waiter']} */ waiter) => waiter.ticket} empty="No request waits" />`;
}

/** @param {{ requests?: Request[] }} props */
export function History({ requests }) {
  const between = (/** @type {number | undefined} */ from, /** @type {number | undefined} */ to) => duration(from && to ? to - from : null);
  /** @type {Column<Request>[]} */
  const columns = [
    { name: 'Owner', cell: ({ owner }) => html`<${Owner} name=${owner} />` },
    { name: 'Outcome', cell: (request) => html`<${Badge} tone=${outcome(request)[1]}>${outcome(request)[0]}<//>` },
    { name: 'Started', cell: (request) => date(request.startedAt ?? startOf(request)) },
    { name: 'Token', numeric: true, cell: ({ fencingToken }) => html`<span class="mono">${fencingToken ?? '–'}</span>` },
    { name: 'Waited', numeric: true, width: 'm', cell: ({ queued, granted, ended }) => between(queued, granted ?? ended) },
    { name: 'Held', numeric: true, width: 'm', cell: ({ granted, ended }) => between(granted, ended) },
  ];
  const rows = requests?.filter(({ ended }) => ended).sort((a, b) => (b.ended ?? 0) - (a.ended ?? 0));
  return html`<${Paged} label="History" note="newest first" columns=${columns} rows=${rows}
    rowKey=${(/** @type {Request} */ request) => `${request.fencingToken} ${request.ticket}`} empty="No finished requests" />`;
}
