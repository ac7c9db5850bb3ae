// The locks that have a history, held or not.

import { query } from '../../data/api.js';
import { live } from '../../data/live.js';
import { useRead } from '../../data/read.js';
import { toRequest } from '../../data/requests.js';
import { ago, count, date, duration } from '../../ui/format.js';
import { html, useState } from '../../ui/html.js';
import { Outcome } from '../../ui/outcome.js';
import { LockLink, Owner } from '../../ui/parts.js';
import { Paged } from '../../ui/table.js';

/** @import { Reading } from '../../data/read.js' */
/** @import { Request, Schemas } from '../../data/types.js' */

const READ_MAX = 200;

/**
 * Reads the last run of each lock that matches `search`, newest first.
 * @param {string | undefined} prefix @param {string} search @param {true} [failing] Omits the runs that did not fail.
 * @returns {Reading<Schemas['History']>}
 */
export const useLatest = (prefix, search, failing) =>
  useRead(live.path('history') + query({ prefix, search, latest: true, finished: true, failing, limit: READ_MAX }));

/** Returns the number of locks that `useLatest` found. @param {ReturnType<typeof useLatest>} latest */
export const tally = ({ data }) => `${count(data?.records.length)}${data?.cursor ? '+' : ''}`;

/** @type {import('../../ui/table.js').Column<Request>[]} */
const COLUMNS = [
  { name: 'Lock', sort: 'key', cell: ({ key }) => html`<${LockLink} name=${key} />` },
  { name: 'Last outcome', wide: true, cell: (request) => html`<${Outcome} request=${request} />` },
  { name: 'Owner', width: 'm', cell: ({ owner }) => html`<${Owner} name=${owner} />` },
  { name: 'Finished', sort: 'finished', width: 'm', cell: ({ finished = 0 }) => html`<time title=${date(finished)}>${ago(finished)}</time>` },
  { name: 'Held', numeric: true, width: 's', cell: ({ granted, finished = 0 }) => duration(granted && finished - granted) },
  { name: 'Refused', numeric: true, width: 's', cell: ({ refused }) => count(refused) },
];

/** @param {{ of: ReturnType<typeof useLatest>, isFailed?: boolean }} props */
export function Finished({ of, isFailed }) {
  const [sort, setSort] = useState(isFailed ? '-finished' : 'key');
  const field = sort.endsWith('key') ? 'key' : 'finished';
  const sign = sort.startsWith('-') ? -1 : 1;
  // A grant can outlast the stage that failed.
  const runs = of.data?.records.map(toRequest).map((run) => ({ ...run, finished: run.stageFailedAt ? Date.parse(run.stageFailedAt) : run.finished }));
  const rows = runs?.sort((a, b) => ((a[field] ?? 0) < (b[field] ?? 0) ? -sign : sign));
  const [label, about, empty] = isFailed
    ? ['Failed', 'locks whose last run failed', 'No matching lock has failed']
    : ['Finished', 'the last run of each lock', 'No matching lock has a history'];
  const note = of.data?.cursor ? `only the ${READ_MAX} most recent; search or choose a prefix for others` : about;
  return html`<div class="finished"><${Paged} steady label=${label} help="runs" note=${note} columns=${COLUMNS} of=${of} rows=${rows} sort=${sort} onSort=${setSort}
    rowKey=${(/** @type {Request} */ request) => request.key} empty=${empty} /></div>`;
}
