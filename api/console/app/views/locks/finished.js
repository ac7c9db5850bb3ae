// The locks that have a history, held or not.

import { query } from '../../data/api.js';
import { live } from '../../data/live.js';
import { useRead } from '../../data/read.js';
import { nowOf, toRequest } from '../../data/requests.js';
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
 * @param {string | undefined} prefix @param {string} search @param {true} [failing] Selects the runs that failed, also in a stage of a grant that still lasts.
 * @returns {Reading<Schemas['History']>}
 */
export const useLatest = (prefix, search, failing) =>
  useRead(live.path('history') + query({ prefix, search, latest: true, finished: !failing, failing, limit: READ_MAX }));

/** Returns the number of locks that `useLatest` found. @param {ReturnType<typeof useLatest>} latest */
export const tally = ({ data }) => `${count(data?.records.length)}${data?.cursor ? '+' : ''}`;

/** @param {number} skew The browser's time minus the server's. @returns {import('../../ui/table.js').Column<Request>[]} */
const columnsOf = (skew) => [
  { name: 'Lock', sort: 'key', cell: ({ key }) => html`<${LockLink} name=${key} />` },
  { name: 'Last outcome', wide: true, cell: (request) => html`<${Outcome} request=${request} />` },
  { name: 'Owner', width: 'm', cell: ({ owner }) => html`<${Owner} name=${owner} />` },
  { name: 'Finished', sort: 'decided', width: 'm', cell: ({ decided = 0 }) => html`<time title=${date(decided)}>${ago(decided + skew)}</time>` },
  { name: 'Held', numeric: true, width: 's', cell: ({ granted, decided = 0 }) => duration(granted && decided - granted) },
  { name: 'Refused', numeric: true, width: 's', cell: ({ refused }) => count(refused) },
];

/** @param {{ latest: ReturnType<typeof useLatest>, failed: ReturnType<typeof useLatest>, isFailed?: boolean }} props */
export function Finished({ latest, failed, isFailed }) {
  const of = isFailed ? failed : latest;
  const [sort, setSort] = useState(isFailed ? '-decided' : 'key');
  const field = sort.endsWith('key') ? 'key' : 'decided';
  const sign = sort.startsWith('-') ? -1 : 1;
  // While a grant outlasts its failed stage, `latest` still has the run before it.
  const stages = failed.data?.records.filter(({ endedAt }) => !endedAt) ?? [];
  const runs = of.data && [...of.data.records, ...stages].map(toRequest).sort((a, b) => (a.decided ?? 0) - (b.decided ?? 0));
  const rows = runs && [...new Map(runs.map((run) => [run.key, run])).values()].sort((a, b) => ((a[field] ?? 0) < (b[field] ?? 0) ? -sign : sign));
  const [label, about, empty] = isFailed
    ? ['Failed', 'locks whose last run failed', 'No matching lock has failed']
    : ['Finished', 'the last run of each lock', 'No matching lock has a history'];
  const note = of.data?.cursor ? `only the ${READ_MAX} most recent; search or choose a prefix for others` : about;
  return html`<div class="finished"><${Paged} steady label=${label} help="runs" note=${note} columns=${columnsOf(of.data ? of.at - nowOf(of.data) : 0)} of=${of} rows=${rows} sort=${sort} onSort=${setSort}
    rowKey=${(/** @type {Request} */ request) => request.key} empty=${empty} /></div>`;
}
