// The overview: health, deadlocks, freezes, failed jobs, activity and contention.

import { deadlockedKeys, live, useLive } from '../../data/live.js';
import { freeLock, holding, isContended, isElection, stateOf, waiting } from '../../data/locks.js';
import { href } from '../../shell/routes.js';
import { count, duration, plural } from '../../ui/format.js';
import { html } from '../../ui/html.js';
import { Deadlock, QueueLength, Status } from '../../ui/lock.js';
import { Card, Empty, LockLink, Page, Stat } from '../../ui/parts.js';
import { Missing } from '../../ui/reading.js';
import { Table } from '../../ui/table.js';
import { Advice, WaitCosts, useAdvice } from '../advice.js';
import { FreezeTable } from '../freezes/index.js';
import { tally, useLatest } from '../locks/finished.js';
import { Charts } from './charts.js';
import { Health, Members } from './cluster.js';

/** @import { Activity } from '../../data/activity.js' */
/** @import { LiveLock, ViewProps } from '../../data/types.js' */
/** @typedef {{ key: string, waits: number, totalMs: number, longestMs: number }} Contention */

const CONTENDED_MAX = 6;
const DEADLOCKS_MAX = 3;

/** Ranks locks other than elections by the sum of their recent and current waits. @param {Activity} activity @param {{ key: string, ms: number }[]} current */
function mostContended(activity, current) {
  /** @type {Map<string, Contention>} */
  const locks = new Map();
  for (const { key, ms } of [...activity.waits, ...current]) {
    const lock = locks.get(key) ?? { key, waits: 0, totalMs: 0, longestMs: 0 };
    lock.waits++;
    lock.totalMs += ms;
    lock.longestMs = Math.max(lock.longestMs, ms);
    locks.set(key, lock);
  }
  const contended = [...locks.values()].filter(({ key }) => !isElection(live.locks.get(key) ?? freeLock(key)));
  return contended.sort((a, b) => b.totalMs - a.totalMs).slice(0, CONTENDED_MAX);
}

/** @param {{ rows?: Contention[], locks: Map<string, LiveLock> }} props */
function Contended({ rows, locks }) {
  const deadlocked = deadlockedKeys();
  const lockOf = (/** @type {string} */ key) => locks.get(key) ?? freeLock(key);
  /** @type {import('../../ui/table.js').Column<Contention>[]} */
  const columns = [
    { name: 'Lock', cell: ({ key }) => html`<${LockLink} name=${key} />` },
    { name: 'Status', width: 'm', cell: ({ key }) => html`<${Status} ...${stateOf(lockOf(key))} isDeadlocked=${deadlocked.has(key)} />` },
    { name: 'Total wait', width: 'l', cell: ({ totalMs }) => html`<span class="share">
      <span>${duration(totalMs)}</span><span><i style=${{ width: `${(100 * totalMs) / (rows?.[0].totalMs || 1)}%` }} /></span>
    </span>` },
    { name: 'Waits', numeric: true, width: 's', cell: ({ waits }) => count(waits) },
    { name: 'Longest', numeric: true, width: 's', cell: ({ longestMs }) => duration(longestMs) },
    { name: 'Waiting', numeric: true, width: 's', cell: ({ key }) => html`<${QueueLength} length=${waiting(lockOf(key))} />` },
  ];
  return html`<div class="lock-list"><${Card} title="Most contended locks" note="up to the last 15 min" flush>
    <${Table} steady label="Most contended locks" columns=${columns} of=${live.table} rows=${rows} rowKey=${(/** @type {Contention} */ row) => row.key}
      empty=${html`<${Empty} title="No contention">No request has had to wait recently.<//>`} />
  <//></div>`;
}

/** @param {ViewProps} props */
export function Overview({ visitor }) {
  const { locks, freezes, activity, table, cluster, isLoaded, isPartial } = useLive();
  const deadlocks = live.deadlocks.data;
  const advice = useAdvice();
  const failed = useLatest(visitor.prefix, '', true);
  const { now } = table;
  const all = [...locks.values()];
  const queues = all.filter(isContended);
  const waits = queues.flatMap(({ key, waiters }) => [...waiters].map(([ticket, { since = now }]) => ({ key, ticket, ms: now - since })));
  const longest = waits.reduce((a, b) => (b.ms > a.ms ? b : a), waits[0]);
  const sum = (/** @type {typeof waiting} */ read) => all.reduce((total, lock) => total + read(lock), 0);
  // A request for a pool or for several locks stands in several queues.
  const requests = new Set(waits.map(({ ticket }) => ticket)).size + sum((lock) => (isElection(lock) ? 0 : lock.moreWaiters));
  const standbys = sum((lock) => (isElection(lock) ? waiting(lock) : 0));
  const known = (/** @type {number} */ n) => (isLoaded ? `${count(n)}${isPartial ? '+' : ''}` : '–');
  // Before the data, a blank keeps the height of the line.
  const note = (/** @type {string} */ text) => (isLoaded ? text : '\u00a0');
  const more = (deadlocks?.count ?? 0) - DEADLOCKS_MAX;
  return html`<${Page} title="Overview">
    ${deadlocks?.deadlocks.slice(0, DEADLOCKS_MAX).map((deadlock) => html`<${Deadlock} deadlock=${deadlock} />`)}
    ${more > 0 && html`<a href=${href('locks', { status: 'deadlocked' })}>${plural(more, 'more deadlock')}</a>`}
    <div class="stats">
      <${Health} of=${cluster} />
      <${Stat} label="Held locks" value=${known(all.filter(holding).length)} note=${note(plural(sum(holding), 'holder'))} />
      <${Stat} label="Waiting requests" value=${known(requests)} note=${note(`on ${plural(queues.length, 'lock')}${standbys > 0 ? `, plus ${plural(standbys, 'standby')}` : ''}`)} />
      <${Stat} label="Longest current wait" value=${duration(longest?.ms)} note=${longest ? html`<${LockLink} name=${longest.key} />` : note('No request waits')} />
      <${Stat} label="Failed locks" value=${tally(failed)} tone=${failed.data?.records.length ? 'danger' : undefined}
        note=${html`<a href=${href('locks', { status: 'failed' })}>By their last run</a>`} />
    </div>
    <${FreezeTable} freezes=${freezes.overlapping({ prefix: '' })} />
    ${isLoaded ? html`<${Charts} activity=${activity} now=${now} />` : html`<${Card}><${Missing} of=${table} /><//>`}
    <${Contended} rows=${isLoaded ? mostContended(activity, waits) : undefined} locks=${locks} />
    <${Advice} of=${advice} locks=${advice.data?.locks.keys} />
    <${WaitCosts} of=${advice} />
    <${Members} of=${cluster} isOperator=${Boolean(visitor.operator)} />
  <//>`;
}
