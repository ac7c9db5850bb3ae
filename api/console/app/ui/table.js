import { count } from './format.js';
import { html, useState } from './html.js';
import { Card, Empty } from './parts.js';
import { Missing } from './reading.js';

/** @import { Reading } from '../data/read.js' */
/** @import { Child } from '../data/types.js' */

/**
 * @template T
 * @typedef {{ name: string, cell: (row: T) => Child, sort?: string, numeric?: boolean,
 *   width?: 's' | 'm' | 'l', wide?: boolean, actions?: boolean }} Column
 */

/**
 * A table whose rows become cards on a phone. `sort` is the `sort` of a column, after "-" for
 * descending order. The columns and rows of a `steady` table keep their size whatever they show.
 * Without `rows`, it shows the state of the reading `of`.
 * @template T
 * @param {{ label: string, columns: Column<T>[], of: Reading<unknown>, rows?: T[], rowKey: (row: T) => string | number,
 *   empty?: Child, steady?: boolean, sort?: string, onSort?: (sort: string) => void }} props
 */
export function Table({ label, columns, of, rows, rowKey, empty, steady, sort, onSort }) {
  if (!rows) return html`<${Missing} of=${of} />`;
  if (rows.length === 0 && empty) return empty;
  const kind = (/** @type {Column<T>} */ column) => (column.actions ? 'row-actions' : column.numeric ? 'numeric' : column.wide ? 'wide' : '');
  const head = (/** @type {Column<T>} */ column) => {
    const order = !column.sort ? undefined : sort === column.sort ? 'ascending' : sort === `-${column.sort}` ? 'descending' : undefined;
    const isNextDescending = order ? order === 'ascending' : column.numeric;
    return html`<th scope="col" class="${kind(column)} ${column.width ? `width-${column.width}` : ''}" aria-sort=${order}>
      ${column.sort && onSort
        ? html`<button onClick=${() => onSort(`${isNextDescending ? '-' : ''}${column.sort}`)}>${column.name}</button>`
        : html`<span class=${column.actions ? 'hidden' : undefined}>${column.name}</span>`}
    </th>`;
  };
  const cells = (/** @type {T} */ row) =>
    columns.map((column, at) =>
      at === 0
        ? html`<th scope="row">${column.cell(row)}</th>`
        : html`<td class=${kind(column)} data-label=${column.actions ? undefined : column.name}>${column.cell(row)}</td>`,
    );
  return html`<table aria-label=${label} class=${steady ? 'steady' : undefined}>
    <thead><tr>${columns.map(head)}</tr></thead>
    <tbody>${rows.map((row) => html`<tr key=${rowKey(row)}>${cells(row)}</tr>`)}</tbody>
  </table>`;
}

/** `page` counts from 0. @param {{ page: number, size: number, total: number, onPage: (page: number) => void }} props */
export function Pager({ page, size, total, onPage }) {
  if (page === 0 && total <= size) return null;
  const end = Math.min(total, (page + 1) * size);
  // A disabled button would lose the focus.
  const button = (/** @type {string} */ name, /** @type {number} */ to, /** @type {boolean} */ isOff) =>
    html`<button class="small" aria-disabled=${isOff} onClick=${() => isOff || onPage(to)}>${name}</button>`;
  return html`<div class="pager">
    <span class="muted">${count(Math.min(end, page * size + 1))}–${count(end)} of ${count(total)}</span>
    ${button('Previous', page - 1, page === 0)}${button('Next', page + 1, end >= total)}
  </div>`;
}

const CARD_ROWS = 10;

/**
 * A card with a table and a pager.
 * @template T
 * @param {{ label: string, help?: string, note?: Child, columns: Column<T>[], rows?: T[], rowKey: (row: T) => unknown, empty: string }} props
 */
export function Paged({ label, help, note, rows, empty, ...rest }) {
  const [requested, setPage] = useState(0);
  const total = rows?.length ?? 0;
  const page = Math.max(0, Math.min(requested, Math.ceil(total / CARD_ROWS) - 1));
  return html`<${Card} title=${label} help=${help} note=${note} flush>
    <${Table} label=${label} rows=${rows?.slice(page * CARD_ROWS, (page + 1) * CARD_ROWS)} empty=${html`<${Empty} title=${empty} />`} ...${rest} />
    <${Pager} page=${page} size=${CARD_ROWS} total=${total} onPage=${setPage} />
  <//>`;
}
