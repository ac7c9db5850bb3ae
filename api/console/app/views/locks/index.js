// The list of locks.

import { query } from '../../data/api.js';
import { deadlockedKeys, live, useLive } from '../../data/live.js';
import { LOCKS_MAX, firstHolder, freeLock, heldSince, holding, isContended, isElection, listLocks, stateOf, waiting } from '../../data/locks.js';
import { useRead, useReading } from '../../data/read.js';
import { href, setParams } from '../../shell/routes.js';
import { count, duration } from '../../ui/format.js';
import { html, useMemo, useState } from '../../ui/html.js';
import { QueueLength, Status, kindOf } from '../../ui/lock.js';
import { Alert, Badge, Card, Empty, LockLink, Owner, Page, Search } from '../../ui/parts.js';
import { Crumbs, Folders, OwnPrefix } from '../../ui/prefix.js';
import { NoMatch } from '../../ui/reading.js';
import { Pager, Table } from '../../ui/table.js';
import { FreezeButton, FreezeTable } from '../freezes/index.js';
import { Finished, tally, useLatest } from './finished.js';
import { PAGE_SIZE, Rows } from './rows.js';

/** @import { LiveLock, Schemas, ViewProps } from '../../data/types.js' */

const SEARCH_MS = 2000;

/** @param {LiveLock} lock */
function holder(lock) {
  if (holding(lock) === 0) return html`<span class="muted">–</span>`;
  return html`<${Owner} name=${firstHolder(lock)?.owner} />${holding(lock) > 1 && html` <span class="muted">+${count(holding(lock) - 1)}</span>`}`;
}

/** @param {LiveLock} lock */
function kind(lock) {
  if (holding(lock) + lock.closed.size === 0) return '–';
  const pool = firstHolder(lock)?.anyOf;
  if (pool) return `Pool of ${pool.length}`;
  if (lock.limit === undefined || lock.moreHolders > 0) return kindOf(lock);
  // A grant that was released by force keeps its permits until its lease would have ended.
  const permits = [...lock.holders.values(), ...lock.closed.values()].reduce((sum, { permits = 1 }) => sum + permits, 0);
  return `${count(permits)} of ${count(lock.limit)} permits`;
}

/** @param {LiveLock} lock */
function heldFor(lock) {
  const since = heldSince(lock);
  return since === undefined ? html`<span class="muted">–</span>` : duration(live.table.now - since);
}

/** @param {LiveLock} lock */
function queue(lock) {
  if (waiting(lock) > 0 && isElection(lock)) return html`<span class="muted">${count(waiting(lock))} standby</span>`;
  return html`<${QueueLength} length=${waiting(lock)} />`;
}

/** Adds the pool of each grant, which no event reports. @param {string} prefix */
function usePools(prefix) {
  /** @type {{ data?: Schemas['LocksPage'] }} */
  const { data } = useRead(live.path('locks') + query({ prefix, limit: 1000 }));
  for (const { key, fencingToken, anyOf } of data?.locks ?? []) {
    const holder = anyOf && live.locks.get(key)?.holders.get(fencingToken);
    if (holder) holder.anyOf = anyOf;
  }
}

/** @param {ViewProps} props */
export function Locks(props) {
  const prefix = props.params.get('prefix');
  const isReadable = !prefix || prefix.startsWith(props.visitor.prefix ?? '');
  return isReadable ? html`<${List} ...${props} />` : html`<${Page} title="Locks" above=${html`<${Crumbs} path="" />`}><${OwnPrefix} /><//>`;
}

/** @param {ViewProps} props */
function List({ visitor, params }) {
  const { locks, freezes, table, isLoaded, isPartial } = useLive();
  const [round, setRound] = useState(0);
  const prefix = params.get('prefix') || visitor.prefix || '';
  const [text, status, sort] = [params.get('q') ?? '', params.get('status') ?? '', params.get('sort') ?? '-waiting'];
  const page = Math.trunc(Number(params.get('page'))) || 0;
  const change = (/** @type {Record<string, string>} */ changes) => setParams({ ...changes, page: '' });

  const search = text.trim();
  const latest = useLatest(prefix, search);
  const failed = useLatest(prefix, search, true);
  const hits = useReading(search && query({ prefix, search }), ({ get }) => listLocks(get, live.path('locks'), { prefix, search, waiters: true }), SEARCH_MS);
  usePools(prefix);
  const source = search && isLoaded ? hits : table;
  const isKnown = source.data !== undefined;
  const deadlocked = deadlockedKeys();
  const applying = freezes.overlapping({ prefix });
  const finished = (latest.data?.records ?? []).map(({ key }) => key);
  // A frozen lock is listed without a holder too, if its freeze or the history names it.
  const named = new Set([...(search ? (latest.data?.freezes ?? []) : applying).flatMap(({ key }) => key ?? []), ...finished]);
  const idle = [...named].filter((key) => !locks.has(key) && freezes.covers(key)).map(freeLock);
  // The search chooses the locks. Their state is the live one, which is newer.
  const active = search ? [...(hits.data?.locks.values() ?? [])].flatMap((hit) => locks.get(hit.key) ?? (isPartial ? hit : [])) : locks.values();
  const found = [...active, ...idle].filter(({ key }) => key.startsWith(prefix));
  const isCut = search ? hits.data?.isPartial : isPartial;
  /** @type {{ id: string, name: string, locks: LiveLock[], total?: string }[]} */
  const filters = [
    { id: '', name: 'Active', locks: found },
    { id: 'contended', name: 'Contended', locks: found.filter(isContended) },
    { id: 'frozen', name: 'Frozen', locks: found.filter(({ key }) => freezes.covers(key)) },
    { id: 'failed', name: 'Failed', locks: [], total: tally(failed) },
    { id: 'deadlocked', name: 'Deadlocked', locks: found.filter((lock) => deadlocked.has(lock.key) && waiting(lock)) },
  ];
  const matches = filters.find(({ id }) => id === status)?.locks ?? found;
  const rows = useMemo(() => new Rows(matches, sort, page), [locks, isKnown, prefix, text, status, sort, page, round]);

  /** @type {import('../../ui/table.js').Column<LiveLock>[]} */
  const columns = [
    { name: 'Lock', sort: 'key', cell: ({ key }) => html`<${LockLink} name=${key} />` },
    { name: 'Status', width: 'm', cell: (lock) => html`<${Status} ...${stateOf(lock)} isDeadlocked=${deadlocked.has(lock.key)} />` },
    { name: 'Holder', sort: 'owner', width: 'l', cell: holder },
    { name: 'Mode', width: 'm', cell: (lock) => html`<span class="muted">${kind(lock)}</span>` },
    { name: 'Held for', sort: 'held', numeric: true, width: 's', cell: heldFor },
    { name: 'Waiting', sort: 'waiting', numeric: true, width: 's', cell: queue },
  ];
  const open = search && latest.data?.records.length === 0 &&
    html`<a href=${href('lock', { key: search })}>Open the lock <bdi class="mono">${search}</bdi></a>`;
  const empty = text || status || params.has('prefix')
    ? html`<${NoMatch} title="No held or awaited lock matches" searched=${isCut && `the first ${count(LOCKS_MAX)} locks`}>${open}<//>`
    : html`<${Empty} title="No locks are held">Try <code>evermind lock run demo -- sleep 60</code>, and it appears here.<//>`;
  const actions = html`
    <button onClick=${() => setRound(round + 1)}>Sort again</button>
    <${FreezeButton} suggested=${{ prefix }} />
  `;
  const badge = freezes.coversPrefix(prefix) && html`<${Badge} tone="frozen">Frozen<//>`;
  return html`<${Page} title="Locks" badge=${badge} subtitle="Rows keep their place." actions=${actions}>
    ${isCut && html`<${Alert} tone="warn" title="The list is incomplete">
      The console tracks up to ${count(LOCKS_MAX)} locks. A search covers all locks, and finds up to that number.
    <//>`}
    <div class="toolbar">
      <${Search} label="Search locks" placeholder="Search keys, owners and metadata" value=${text} onInput=${(/** @type {string} */ q) => change({ q })} />
      <div class="segmented" role="group" aria-label="Status">
        ${filters.map(({ id, name, locks, total }) => html`<button aria-pressed=${id === status} onClick=${() => change({ status: id })}>
          ${name} <span class="tally">${total ?? `${count(isKnown ? locks.length : undefined)}${isCut ? '+' : ''}`}</span>
        </button>`)}
      </div>
    </div>
    ${search && html`<${OwnPrefix} />`}
    <${Folders} prefix=${prefix} keys=${found.map(({ key }) => key)} finished=${finished} />
    <${FreezeTable} freezes=${status === 'frozen' || !(status || text) ? applying : []} />
    ${status === 'failed' ? html`<${Finished} key="failed" isFailed latest=${latest} failed=${failed} />` : html`<div class="lock-list"><${Card} flush>
      <${Table} steady label="Locks" columns=${columns} of=${source} rows=${isKnown ? rows.update(matches, locks) : undefined}
        rowKey=${(/** @type {LiveLock} */ lock) => lock.key} empty=${empty} sort=${sort} onSort=${(/** @type {string} */ sort) => change({ sort })} />
      <${Pager} page=${rows.page} size=${PAGE_SIZE} total=${matches.length} onPage=${(/** @type {number} */ page) => setParams({ page: page || '' })} />
    <//></div>`}
    ${!status && html`<${Finished} latest=${latest} failed=${failed} />`}
  <//>`;
}
