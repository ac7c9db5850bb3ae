// The quota that waits use, and the settings that do not fit the use of their locks.

/** @import { Schemas } from '../../data/types.js' */
/** @import { Column } from '../../ui/table.js' */
import { query } from '../../data/api.js';
import { live } from '../../data/live.js';
import { useRead } from '../../data/read.js';
import { count, duration } from '../../ui/format.js';
import { html } from '../../ui/html.js';
import { Card, Empty, Failed, LockLink } from '../../ui/parts.js';
import { Table } from '../../ui/table.js';
import { Advice, useStatistics } from '../advice.js';

/** @typedef {Schemas['KeyStatistics']} Lock */
/** @typedef {Schemas['SettingsCost']} Cost */

const BUSIEST = 20;
const REFRESH_MS = 15_000;

/** @param {{ retryAttempts: number, retryDelay: number, retryJitter: number }} settings */
const retries = ({ retryAttempts, retryDelay, retryJitter }) =>
  `${count(retryAttempts)} × ${count(retryDelay)} ms${retryJitter > 0 ? ` + up to ${count(retryJitter)} ms` : ''}`;

/** @type {Column<Cost>[]} */
const COST = [
  { name: 'Retries', cell: retries },
  { name: 'Waits', numeric: true, cell: ({ waits }) => count(waits) },
  { name: 'Timed out', numeric: true, cell: ({ refused }) => count(refused) },
  { name: 'Attempts charged', numeric: true, cell: ({ attempts }) => count(attempts) },
  { name: 'Cheapest retries', numeric: true, cell: ({ advised }) => retries(advised) },
  { name: 'Would charge', numeric: true, cell: ({ advised }) => count(advised.attempts) },
];

/** @type {Column<Lock>[]} */
const USE = [
  { name: 'Lock', cell: ({ key }) => html`<${LockLink} name=${key} />` },
  { name: 'Acquires', numeric: true, width: 's', cell: ({ acquires }) => count(acquires) },
  { name: 'Hold, median', numeric: true, width: 'm', cell: ({ holds }) => duration(holds.p50) },
  { name: 'Hold, p99', numeric: true, width: 'm', cell: ({ holds }) => duration(holds.p99) },
  { name: 'Wait, median', numeric: true, width: 'm', cell: ({ waits }) => duration(waits.p50) },
  { name: 'Wait, p99', numeric: true, width: 'm', cell: ({ waits }) => duration(waits.p99) },
];

export function Costs() {
  const { prefix } = live.visitor;
  const costs = useRead(`/v1/optimize${query({ goal: 'cost', prefix })}`, REFRESH_MS);
  const statistics = useStatistics();
  const error = costs.error ?? statistics.error;
  // The API key lacks the permission to read.
  if (error?.status === 403) return null;
  const locks = statistics.data?.keys;
  return html`
    <${Failed} error=${error} />
    <${Card} title="Cost of waits" note="at the node that answered" flush>
      <${Table} label="Cost of waits" columns=${COST} rows=${costs.data?.settings} rowKey=${retries} empty=${html`<${Empty} title="No recent waits at this node" />`} />
    <//>
    <${Advice} locks=${locks} empty="No advice for the recently used locks" />
    <${Card} title="Busiest locks" flush>
      <${Table} label="Busiest locks" columns=${USE} rows=${locks?.slice(0, BUSIEST)} rowKey=${(/** @type {Lock} */ lock) => lock.key} empty=${html`<${Empty} title="No lock was used in the last 15 minutes" />`} />
    <//>
  `;
}
