// The quota that waits use, and the settings that do not fit the use of their locks.

/** @import { Schemas } from '../../data/types.js' */
/** @import { Column } from '../../ui/table.js' */
import { count, duration } from '../../ui/format.js';
import { html } from '../../ui/html.js';
import { Card, Empty, LockLink } from '../../ui/parts.js';
import { Table } from '../../ui/table.js';
import { Advice, WaitCosts, useAdvice, useStatistics } from '../advice.js';

/** @typedef {Schemas['KeyStatistics']} Lock */

const BUSIEST = 20;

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
  const advice = useAdvice();
  const statistics = useStatistics();
  const locks = statistics.data?.keys;
  return html`
    <${WaitCosts} of=${advice} all />
    <${Advice} of=${advice} locks=${advice.data?.locks.keys} empty="No advice for the recently used locks" />
    <${Card} title="Busiest locks" flush>
      <${Table} label="Busiest locks" columns=${USE} of=${statistics} rows=${locks?.slice(0, BUSIEST)} rowKey=${(/** @type {Lock} */ lock) => lock.key} empty=${html`<${Empty} title="No lock was used in the last 15 minutes" />`} />
    <//>
  `;
}
