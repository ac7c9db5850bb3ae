// All licences, for an operator.

/** @import { Schemas } from '../../data/types.js' */
/** @import { Column } from '../../ui/table.js' */
import { query } from '../../data/api.js';
import { useRead } from '../../data/read.js';
import { href, setParams } from '../../shell/routes.js';
import { count, visible } from '../../ui/format.js';
import { html, useState } from '../../ui/html.js';
import { Card, Empty, Page, Search } from '../../ui/parts.js';
import { Pager, Table } from '../../ui/table.js';
import { CreateLicence } from './dialogs.js';
import { Expiry, Status, Usage } from './parts.js';

/** @typedef {Schemas['Licence']} Licence */

/** The largest page of the API. */
const READ_MAX = 1000;
const PAGE_SIZE = 25;

/** @type {Column<Licence>[]} */
const COLUMNS = [
  {
    name: 'Licence',
    cell: ({ id, name, identity }) => html`
      <a href=${href('licences', { id, identity })}><bdi>${visible(name)}</bdi></a>
      <span class="below"><span class="mono">${id}</span></span>
    `,
  },
  { name: 'Tenant', cell: ({ identity }) => html`<span class="mono">${identity}</span>` },
  { name: 'Status', width: 'm', cell: (licence) => html`<${Status} licence=${licence} />` },
  { name: 'Attempts this period', width: 'l', cell: (licence) => html`<${Usage} licence=${licence} />` },
  { name: 'Expires', width: 'm', cell: ({ expires }) => html`<${Expiry} at=${expires} />` },
  { name: 'API keys', numeric: true, width: 's', cell: ({ apiKeys }) => count(apiKeys) },
];

/** @param {{ params: URLSearchParams }} props */
export function List({ params }) {
  const text = params.get('q') ?? '';
  const cursor = params.get('cursor') ?? '';
  const [page, setPage] = useState(0);
  const [isCreating, setCreating] = useState(false);
  const search = text.trim();
  const read = useRead(`/admin/licences${query({ search, cursor, limit: READ_MAX })}`);
  const { data } = read;
  /** @type {Licence[] | undefined} */
  const rows = data?.licences;
  const choose = (/** @type {Record<string, string>} */ change) => {
    setPage(0);
    setParams(change);
  };
  const empty = search
    ? html`<${Empty} title="No licence matches">Search by a part of its name, id, tenant or status.<//>`
    : html`<${Empty} title="No licences">Create a licence for each team.<//>`;

  return html`
    <${Page}
      title="Licences"
      subtitle="A licence gives a team a tenant for its locks, a quota and API keys."
      actions=${html`<button class="primary" onClick=${() => setCreating(true)}>Create licence</button>`}
    >
      <div class="toolbar">
        <${Search} label="Search licences" placeholder="Name, id, tenant or status" value=${text} onInput=${(/** @type {string} */ q) => choose({ q, cursor: '' })} />
      </div>
      <${Card} flush>
        <${Table} label="Licences" columns=${COLUMNS} of=${read} rows=${rows?.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE)} rowKey=${(/** @type {Licence} */ licence) => licence.id} empty=${empty} />
        <${Pager} page=${page} size=${PAGE_SIZE} total=${rows?.length ?? 0} onPage=${setPage} />
      <//>
      ${(cursor || data?.cursor) &&
      html`<p class="footnote">
        The list shows ${count(READ_MAX)} licences at a time.
        ${cursor && html`<button class="small" onClick=${() => choose({ cursor: '' })}>Oldest licences</button>`}
        ${data?.cursor && html`<button class="small" onClick=${() => choose({ cursor: data.cursor })}>Newer licences</button>`}
      </p>`}
      ${isCreating && html`<${CreateLicence} onChanged=${() => read.reload()} onClose=${() => setCreating(false)} />`}
    <//>
  `;
}
