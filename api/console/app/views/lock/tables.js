// The holders, the queue and the history of one lock.

import { isCandidate } from '../../data/locks.js';
import { idOf, startOf } from '../../data/requests.js';
import { count, date, duration, plural } from '../../ui/format.js';
import { html, useRef } from '../../ui/html.js';
import { Stage } from '../../ui/lock.js';
import { ForcedBy, Outcome } from '../../ui/outcome.js';
import { Badge, LockLink, Metadata, Owner, Token } from '../../ui/parts.js';
import { Paged } from '../../ui/table.js';
import { mayAdmit } from './actions.js';

/** @import { Reading } from '../../data/read.js' */
/** @import { Request, Schemas } from '../../data/types.js' */
/** @import { Column } from '../../ui/table.js' */
/** @typedef {Partial<Schemas['LockView']> & { fencingToken: number, forcedBy?: Request['forced'] }} Holder */

/** @param {{ owner?: string, metadata?: object, keys?: string[], admittedBy?: string }} client */
const client = ({ owner, metadata, keys, admittedBy }) => html`
  <${Owner} name=${owner} />
  ${admittedBy && html`<span class="below admitted">Admitted by <bdi>${admittedBy}</bdi></span>`}
  <${Metadata} metadata=${metadata} />
  ${keys && html`<small class="keys muted">Together: ${keys.map((key, at) => html`${at > 0 && ', '}<${LockLink} name=${key} />`)}</small>`}
`;

/** @param {Schemas['Waiter']} waiter */
function wants(waiter) {
  if (waiter.anyOf) return html`<span title=${waiter.anyOf.join('\n')}>Any of ${waiter.anyOf.length}</span>`;
  if (waiter.permits) return plural(waiter.permits, 'permit');
  if (isCandidate(waiter)) return 'Leadership';
  return waiter.mode ? 'Shared' : 'Exclusive';
}

/** @template {{ owner?: string }} T @param {string} name @param {T} row @param {(row: T) => void} act */
const button = (name, row, act, tone = 'danger') =>
  html`<button key=${name} class="small ${tone}" onClick=${() => act(row)}>${name}<span class="hidden"> ${row.owner}</span></button>`;

const ACTIONS = /** @type {const} */ ({ name: 'Actions', actions: true, width: 'm' });

/** @param {{ of: Reading<unknown>, rows?: Holder[], total: number, onRelease?: (holder: Holder) => void }} props */
export function Holders({ of, rows, total, onRelease }) {
  const { age } = of;
  /** @type {Column<Holder>[]} */
  const columns = [
    { name: 'Owner', cell: (holder) => html`${holder.released && html`<${Badge}>${holder.forced ? 'Force released' : 'Finished'}<//> `}${client(holder)}
      <${ForcedBy} forced=${holder.forcedBy} />
      ${holder.stage && html`<span class="below"><${Stage} stage=${holder.stage} age=${age} /></span>`}` },
    { name: 'API key', width: 's', cell: ({ apiKey }) => apiKey ?? '–' },
    { name: 'Token', numeric: true, width: 's', cell: ({ fencingToken }) => html`<${Token} value=${fencingToken} />` },
    ...(rows?.[0]?.permits ? [{ name: 'Permits', numeric: true, cell: (/** @type {Holder} */ { permits }) => count(permits) }] : []),
    { name: 'Held for', numeric: true, width: 's', cell: ({ heldFor, released }) => duration(released || heldFor === undefined ? null : heldFor + age) },
    { name: 'Lease left', numeric: true, width: 's', cell: ({ expiresIn, noExpiry }) => (noExpiry ? 'No expiry' : duration(expiresIn && expiresIn - age)) },
  ];
  if (onRelease) columns.push({ ...ACTIONS, cell: (holder) => button('Force release', holder, onRelease) });
  return html`<${Paged} label="Holders" help="leases" note=${rows && total > rows.length && `${count(rows.length)} of ${count(total)}`} columns=${columns}
    of=${of} rows=${rows} rowKey=${(/** @type {Holder} */ holder) => holder.fencingToken} empty="No client holds this lock" />`;
}

/**
 * @param {{ name: string, of: Reading<unknown>, rows?: Schemas['Waiter'][], total: number,
 *   onAdmit: (waiter: Schemas['Waiter']) => void, onEvict?: (waiter: Schemas['Waiter']) => void }} props
 */
export function Queue({ name, of, rows, total, onAdmit, onEvict }) {
  // The queue of a busy lock is often empty for a moment. The card then stays, so that the page does not jump.
  const isShown = useRef(false);
  isShown.current ||= total > 0;
  if (!isShown.current) return null;
  /** @type {Column<Schemas['Waiter']>[]} */
  const columns = [
    { name: 'Owner', cell: (waiter) => html`<span class="place">${(rows?.indexOf(waiter) ?? 0) + 1}</span>
      ${!waiter.connected && html`<${Badge} tone="danger">Disconnected<//> `}
      ${waiter.suspended && html`<${Badge} tone="frozen">Suspended<//> `}${client(waiter)}` },
    { name: 'Wants', width: 'm', cell: wants },
    { name: 'Ticket', numeric: true, width: 'm', cell: ({ ticket }) => html`<span class="mono">${ticket}</span>` },
    { name: 'Waited', numeric: true, width: 'm', cell: ({ waited }) => duration(waited + of.age) },
  ];
  if (onEvict) {
    columns.push({ ...ACTIONS, cell: (waiter) => [mayAdmit(name, waiter) && button('Admit', waiter, onAdmit, ''), button('Evict', waiter, onEvict)] });
  }
  return html`<${Paged} label="Queue" note=${rows && total > rows.length && `the first ${rows.length} of ${count(total)}`} columns=${columns}
    of=${of} rows=${rows} rowKey=${(/** @type {Schemas['Waiter']} */ waiter) => waiter.ticket} empty="No request waits" />`;
}

/** @param {{ of: Reading<unknown>, requests?: Request[] }} props */
export function History({ of, requests }) {
  const between = (/** @type {number | undefined} */ from, /** @type {number | undefined} */ to) => duration(from && to ? to - from : null);
  /** @type {Column<Request>[]} */
  const columns = [
    { name: 'Owner', cell: client },
    { name: 'Outcome', width: 'm', cell: (request) => html`<${Outcome} request=${request} />` },
    { name: 'Requested', cell: (request) => html`<time>${date(startOf(request))}</time>` },
    { name: 'Waited', numeric: true, cell: ({ queued, granted, ended }) => between(queued, granted ?? ended) },
    { name: 'Held', numeric: true, cell: ({ granted, finished }) => between(granted, finished) },
    { name: 'Refused', numeric: true, cell: ({ refused }) => count(refused) },
    { name: 'API key', numeric: true, cell: ({ apiKey }) => apiKey ?? '–' },
    { name: 'Token', numeric: true, cell: ({ fencingToken }) => html`<${Token} value=${fencingToken} />` },
  ];
  const rows = requests?.filter(({ finished }) => finished).sort((a, b) => (b.finished ?? 0) - (a.finished ?? 0));
  return html`<div class="history">
    <${Paged} label="History" help="runs" note="newest first" columns=${columns} of=${of} rows=${rows} rowKey=${idOf} empty="No finished requests" />
  </div>`;
}
