// The open sessions of a tenant.

/** @import { Schemas, ViewProps } from '../data/types.js' */
/** @import { Column } from '../ui/table.js' */
import { call, query } from '../data/api.js';
import { live, useLive } from '../data/live.js';
import { useRead } from '../data/read.js';
import { href, setParams } from '../shell/routes.js';
import { FormDialog, toast } from '../ui/dialog.js';
import { count, duration, plural } from '../ui/format.js';
import { html, useState } from '../ui/html.js';
import { Deadlock } from '../ui/lock.js';
import { Alert, Badge, Card, Empty, Facts, Metadata, Owner, Page, Search, Stat } from '../ui/parts.js';
import { Missing, NoMatch } from '../ui/reading.js';
import { Pager, Table } from '../ui/table.js';

/** @typedef {Schemas['SessionView'] & { left: number, wait?: Schemas['WaitEdge'] }} Row */

/** The largest page of the API. */
const READ_MAX = 1000;
const PAGE_SIZE = 50;
const REFRESH_MS = 2000;

/** Clients renew after a third of the time to live, so a session with less left has missed a turn. */
const isLate = (/** @type {Row} */ row) => !row.forced && row.left < row.ttl / 3;

/** @param {{ row: Row }} props */
function Status({ row }) {
  if (row.forced) return html`<${Badge} tone="warn">Force closed<//>`;
  if (row.wait) return html`<${Badge} tone="danger">Deadlocked<//>`;
  return isLate(row) ? html`<${Badge} tone="warn">Late<//>` : html`<${Badge} tone="ok">Alive<//>`;
}

/** @param {{ row: Row }} props */
const TimeLeft = ({ row }) => html`
  <span class="gauge">
    <meter aria-hidden="true" max=${row.ttl} low=${row.ttl / 3} optimum=${row.ttl} value=${row.left}></meter>
    <span>${duration(row.left)} <span class="muted">of ${duration(row.ttl)}</span></span>
  </span>
`;

/** @param {{ row: Row }} props */
const Details = ({ row }) => html`
  <${Facts}
    items=${[
      ['Owner', html`<${Owner} name=${row.owner} />`],
      ['Locks and waits', count(row.locks)],
      ['Time to live', duration(row.ttl)],
      ['Open for', duration(row.openFor)],
      ['API key', html`<span class="mono">${row.apiKey}</span>`],
    ]}
  />
  <${Metadata} metadata=${row.metadata} />
`;

/** @param {{ row: Row, path: string, onClosed: () => void, onClose: () => void }} props */
function ForceClose({ row, path, onClosed, onClose }) {
  const { identity } = live;
  const submit = async (/** @type {FormData} */ form) => {
    /** @type {Schemas['ForceCloseResponse']} */
    const { closedFor } = await call('DELETE', `${path}/${row.name}${query({ immediate: form.has('immediate') })}`);
    toast(`Closed session ${row.name}.${closedFor > 0 ? ` Its locks stay held for ${duration(closedFor)}.` : ''}`, identity);
    onClosed();
  };
  return html`
    <${FormDialog} title=${`Force-close session ${row.name}`} tenant=${identity} submit="Close session" danger onSubmit=${submit} onClose=${onClose}>
      <${Details} row=${row} />
      <${Alert} tone="warn">
        The client may keep working until its next keep-alive. Its locks stay held for the rest of the session's time, now ${duration(row.left)}.
      <//>
      <label><input type="checkbox" name="immediate" /> I have stopped the client: free its locks at once</label>
    <//>
  `;
}

/** @param {ViewProps} props */
export function Sessions({ visitor, identity, params }) {
  useLive();
  const text = params.get('q') ?? '';
  const cursor = params.get('cursor') ?? '';
  const [page, setPage] = useState(0);
  const [shown, setShown] = useState(/** @type {Row | undefined} */ (undefined));
  const [closing, setClosing] = useState(/** @type {Row | undefined} */ (undefined));
  const base = visitor.operator ? '/admin/sessions' : '/v1/sessions';
  const scope = visitor.operator ? { identity } : {};
  const search = text.trim();
  const read = useRead(base + query({ ...scope, search, cursor, limit: READ_MAX }), REFRESH_MS);
  const { data } = read;
  const deadlocks = live.deadlocks.data?.deadlocks;

  const subtitle = 'A session holds its locks for as long as its client sends keep-alives.';
  if (read.state === 'refused') {
    return html`<${Page} title="Sessions" subtitle=${subtitle}>
      <${Missing} of=${read} refusal=${visitor.operator ? undefined : 'This API key cannot list sessions'} />
    <//>`;
  }

  const waits = new Map(deadlocks?.flatMap(({ cycle }) => cycle.map((edge) => [edge.waiter?.session, edge])));
  // The client probably still sends its keep-alives while a read is late.
  const age = Math.min(read.age, REFRESH_MS);
  /** @type {Row[] | undefined} */
  const rows = data?.sessions.map((/** @type {Schemas['SessionView']} */ session) => ({
    ...session,
    left: Math.max(0, session.expiresIn - age),
    wait: waits.get(session.name),
  }));
  const first = Math.min(page, Math.max(0, Math.ceil((rows?.length ?? 0) / PAGE_SIZE) - 1));
  const late = rows?.filter(isLate).length ?? 0;
  const stuck = rows?.filter((row) => row.wait).length ?? 0;

  /** @type {Column<Row>[]} */
  const columns = [
    { name: 'Session', width: 's', cell: (row) => html`<button class="link mono" onClick=${() => setShown(row)}>${row.name}</button>` },
    { name: 'Owner', cell: (row) => html`<${Owner} name=${row.owner} />` },
    { name: 'Status', width: 'm', cell: (row) => html`<${Status} row=${row} />` },
    {
      name: 'Locks',
      numeric: true,
      width: 's',
      cell: ({ owner, locks }) =>
        owner && locks > 0 ? html`<a href=${href('locks', { q: owner })} title="Find the locks of this owner">${plural(locks, 'lock')}</a>` : plural(locks, 'lock'),
    },
    { name: 'Time left', cell: (row) => html`<${TimeLeft} row=${row} />` },
    { name: 'Open for', numeric: true, width: 's', cell: (row) => duration(row.openFor) },
    {
      name: 'Actions',
      actions: true,
      width: 'm',
      cell: (row) => html`<button class="small" aria-label=${`Force close ${row.name}`} onClick=${() => setClosing(row)}>Force close</button>`,
    },
  ];
  const empty = search
    ? html`<${NoMatch} title="No session matches" searched=${(cursor || data?.cursor) && `these ${count(READ_MAX)} sessions`}>Search by a part of its name, its owner, its metadata or its API key.<//>`
    : html`<${Empty} title="No open sessions">Start one with <code>evermind session run -- COMMAND</code>.<//>`;

  return html`
    <${Page} title="Sessions" subtitle=${subtitle}>
      ${deadlocks?.slice(0, 3).map((deadlock) => html`<${Deadlock} deadlock=${deadlock}><p>To end it, evict a waiter on its lock's page, or close one of the sessions.</p><//>`)}
      ${rows &&
      html`<div class="stats">
        <${Stat} label=${search ? 'Matching sessions' : 'Open sessions'} value=${count(rows.length) + (data.cursor ? '+' : '')} />
        <${Stat} label="Locks and waits" value=${count(rows.reduce((sum, row) => sum + row.locks, 0))} />
        <${Stat} label="Late keep-alives" value=${count(late)} tone=${late > 0 ? 'warn' : undefined} />
        <${Stat} label="Deadlocked" value=${deadlocks ? count(stuck) : '–'} tone=${stuck > 0 ? 'danger' : undefined} />
      </div>`}
      <div class="toolbar">
        <${Search} label="Search sessions" placeholder="Name, owner or API key" value=${text} onInput=${(/** @type {string} */ q) => setParams({ q, cursor: '' })} />
      </div>
      <${Card} flush>
        <${Table} steady label="Sessions" columns=${columns} of=${read} rows=${rows?.slice(first * PAGE_SIZE, (first + 1) * PAGE_SIZE)} rowKey=${(/** @type {Row} */ row) => row.name} empty=${empty} />
        <${Pager} page=${first} size=${PAGE_SIZE} total=${rows?.length ?? 0} onPage=${setPage} />
      <//>
      ${(cursor || data?.cursor) &&
      html`<p class="footnote">
        The list, the totals and the search cover ${count(READ_MAX)} sessions at a time.
        ${cursor && html`<button class="small" onClick=${() => setParams({ cursor: '' })}>Oldest sessions</button>`}
        ${data?.cursor && html`<button class="small" onClick=${() => setParams({ cursor: data.cursor })}>Newer sessions</button>`}
      </p>`}
      ${shown && html`<${FormDialog} title=${`Session ${shown.name}`} onClose=${() => setShown(undefined)}><${Details} row=${shown} /><//>`}
      ${closing &&
      html`<${ForceClose} row=${closing} path=${visitor.operator ? `${base}/${identity}` : base} onClosed=${() => read.reload()} onClose=${() => setClosing(undefined)} />`}
    <//>
  `;
}
