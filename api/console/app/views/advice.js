// The advice of `evermind optimize`: settings that do not fit the use of their locks, or waste attempts.

import { query } from '../data/api.js';
import { live } from '../data/live.js';
import { useRead } from '../data/read.js';
import { count } from '../ui/format.js';
import { html } from '../ui/html.js';
import { LockLink } from '../ui/parts.js';
import { Paged } from '../ui/table.js';

/** @import { Reading } from '../data/read.js' */
/** @import { Child, Schemas } from '../data/types.js' */
/** @import { Column } from '../ui/table.js' */
/** @typedef {Schemas['LockAdvice'] & { lock: Schemas['KeyStatistics'] }} Row */
/** @typedef {Schemas['SettingsCost']} Cost */

const REFRESH_MS = 15_000;

/** Reads the statistics of the busiest locks. @returns {Reading<Schemas['LockStatistics']>} */
export const useStatistics = (prefix = live.visitor.prefix) => useRead(live.path('stats') + query({ prefix, limit: 1000 }), REFRESH_MS);

/** Reads the advice for the tenant, from all nodes. @returns {Reading<Schemas['RetryCosts']>} */
export const useAdvice = () => useRead(live.path('optimize') + query({ prefix: live.visitor.prefix, allNodes: true }), REFRESH_MS);

/** @param {Row} advice */
function change({ lock, setting, value }) {
  if (value == null) return 'Use finer-grained keys';
  const [name, current] = setting === 'lease' ? ['lease', lock.lease] : ['maximum wait', lock.window];
  return `Set the ${name} to ${count(value)} ms instead of ${count(current)} ms`;
}

/** @type {Column<Row>[]} */
const COLUMNS = [
  { name: 'Lock', width: 'l', cell: ({ lock }) => html`<${LockLink} name=${lock.key} />` },
  { name: 'Change', wide: true, cell: (advice) => html`${change(advice)}<span class="below sentence">${advice.why}</span>` },
  { name: 'Improves', width: 's', cell: ({ goal }) => goal },
  { name: 'Confidence', width: 's', cell: ({ confidence }) => confidence },
];

/** Without advice, it shows `empty` or nothing. @param {{ of: Reading<unknown>, locks?: Schemas['KeyStatistics'][], empty?: Child }} props */
export function Advice({ of, locks, empty }) {
  const rows = locks?.flatMap((lock) => lock.advice.map((advice) => ({ ...advice, lock })));
  if (!rows?.length && !empty) return null;
  return html`<${Paged} label="Advice" help="advice" columns=${COLUMNS} of=${of} rows=${rows} empty=${empty}
    rowKey=${(/** @type {Row} */ { setting, lock }) => `${setting} ${lock.key}`} />`;
}

/** @param {{ retryAttempts: number, retryDelay: number, retryJitter: number }} settings */
const retries = ({ retryAttempts, retryDelay, retryJitter }) =>
  `${count(retryAttempts)} × ${count(retryDelay)} ms${retryJitter > 0 ? ` + up to ${count(retryJitter)} ms` : ''}`;

/** @type {Column<Cost>[]} */
const COST = [
  { name: 'Retries', cell: retries },
  { name: 'Waits', numeric: true, cell: ({ waits }) => count(waits) },
  { name: 'Timed out', numeric: true, cell: ({ refused }) => count(refused) },
  { name: 'Attempts charged', numeric: true, cell: ({ attempts }) => count(attempts) },
  { name: 'Advised retries', numeric: true, cell: ({ isAdvised, advised }) => (isAdvised ? retries(advised) : '–') },
  { name: 'Would charge', numeric: true, cell: ({ isAdvised, advised }) => count(isAdvised ? advised.attempts : null) },
];

/** With `all`, it also lists the settings without advice. @param {{ of: Reading<Schemas['RetryCosts']>, all?: boolean }} props */
export function WaitCosts({ of, all }) {
  const rows = of.data?.settings.filter(({ isAdvised }) => all || isAdvised);
  if (!rows?.length && !all) return null;
  const isPartial = of.data?.complete === false;
  return html`<${Paged} label="Cost of waits" help="advice" note=${isPartial && 'incomplete: a node did not answer'} columns=${COST} of=${of}
    rows=${rows} rowKey=${retries} empty=${isPartial ? 'No recent waits at the nodes that answered' : 'No recent waits'} />`;
}
