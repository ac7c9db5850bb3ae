// The settings that do not fit the use of their locks.

import { query } from '../data/api.js';
import { live } from '../data/live.js';
import { useRead } from '../data/read.js';
import { count } from '../ui/format.js';
import { html } from '../ui/html.js';
import { LockLink } from '../ui/parts.js';
import { Paged } from '../ui/table.js';

/** @import { Child, Schemas } from '../data/types.js' */
/** @typedef {Schemas['LockAdvice'] & { lock: Schemas['KeyStatistics'] }} Row */

const REFRESH_MS = 15_000;

/** Reads the statistics of the busiest locks. @returns {ReturnType<typeof useRead<Schemas['LockStatistics']>>} */
export const useStatistics = (prefix = live.visitor.prefix) => useRead(live.path('stats') + query({ prefix, limit: 1000 }), REFRESH_MS);

/** @param {Row} advice */
function change({ lock, setting, value }) {
  if (value == null) return 'Use finer-grained keys';
  const [name, current] = setting === 'lease' ? ['lease', lock.lease] : ['maximum wait', lock.window];
  return `Set the ${name} to ${count(value)} ms instead of ${count(current)} ms`;
}

/** @type {import('../ui/table.js').Column<Row>[]} */
const COLUMNS = [
  { name: 'Lock', width: 'l', cell: ({ lock }) => html`<${LockLink} name=${lock.key} />` },
  { name: 'Change', wide: true, cell: (advice) => html`${change(advice)}<span class="below sentence">${advice.why}</span>` },
  { name: 'Improves', width: 's', cell: ({ goal }) => goal },
  { name: 'Confidence', width: 's', cell: ({ confidence }) => confidence },
];

/** Without advice, it shows `empty` or nothing. @param {{ locks?: Schemas['KeyStatistics'][], empty?: Child }} props */
export function Advice({ locks, empty }) {
  const rows = locks?.flatMap((lock) => lock.advice.map((advice) => ({ ...advice, lock })));
  if (!rows?.length && !empty) return null;
  return html`<${Paged} label="Advice" help="advice" columns=${COLUMNS} rows=${rows} empty=${empty}
    rowKey=${(/** @type {Row} */ { setting, lock }) => `${setting} ${lock.key}`} />`;
}
