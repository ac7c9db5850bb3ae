// The members of the pools that a lock's holder and waiters asked for.

import { live } from '../../data/live.js';
import { firstHolder, freeLock, holding, stateOf } from '../../data/locks.js';
import { html, useRef } from '../../ui/html.js';
import { Status } from '../../ui/lock.js';
import { LockLink, Owner } from '../../ui/parts.js';
import { Paged } from '../../ui/table.js';

/** @import { LiveLock } from '../../data/types.js' */

/** @type {import('../../ui/table.js').Column<LiveLock>[]} */
const COLUMNS = [
  { name: 'Member', cell: ({ key }) => html`<${LockLink} name=${key} />` },
  { name: 'Status', width: 'l', cell: (lock) => html`<${Status} ...${stateOf(lock)} />` },
  { name: 'Holder', width: 'l', cell: (lock) => (holding(lock) > 0 ? html`<${Owner} name=${firstHolder(lock)?.owner} />` : '–') },
];

/** @param {{ requests: { anyOf?: string[] }[] }} props */
export function Pool({ requests }) {
  // A pool exists only in requests. The card stays between them, so that the page does not jump.
  const keys = useRef(/** @type {string[]} */ ([]));
  const named = new Set(requests.flatMap(({ anyOf = [] }) => anyOf));
  if (named.size > 0) keys.current = [...named].sort();
  if (keys.current.length === 0 || !live.isLoaded) return null;
  const members = keys.current.map((key) => live.locks.get(key) ?? freeLock(key));
  return html`<${Paged} label="Pool" help="pools" note="${members.filter(holding).length} of ${members.length} members in use"
    columns=${COLUMNS} rows=${members} rowKey=${(/** @type {LiveLock} */ lock) => lock.key} />`;
}
