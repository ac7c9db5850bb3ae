// The page of one lock.

import { percentile } from '../../data/activity.js';
import { query } from '../../data/api.js';
import { live, useLive } from '../../data/live.js';
import { isCandidate } from '../../data/locks.js';
import { useRead } from '../../data/read.js';
import { idOf, startOf, union, useRequests } from '../../data/requests.js';
import { count, duration, plural } from '../../ui/format.js';
import { html, useState } from '../../ui/html.js';
import { Deadlock, Status, kindOf } from '../../ui/lock.js';
import { Empty, Owner, Page, Stat } from '../../ui/parts.js';
import { Crumbs } from '../../ui/prefix.js';
import { TimeRange, rangeOf } from '../../ui/range.js';
import { Missing } from '../../ui/reading.js';
import { Advice, useStatistics } from '../advice.js';
import { FreezeButton, FreezeNotices, mayChange } from '../freezes/index.js';
import { Admit, Evict, ForceRelease, SetLimit } from './actions.js';
import { DelayNotice } from './notice.js';
import { Pool } from './pool.js';
import { Runs } from './runs.js';
import { History, Holders, Queue } from './tables.js';
import { Timeline } from './timeline.js';
import { FrozenWaits, Why } from './why.js';

/** @import { Reading } from '../../data/read.js' */
/** @import { Request, Schemas, ViewProps } from '../../data/types.js' */
/** @import { Holder } from './tables.js' */
/** @typedef {{ release?: Holder, admit?: Schemas['Waiter'], evict?: { name: string, owner?: string, ticket?: number }, limit?: number }} Dialog */

const POLL_MS = 2000;

/** Reads the lock, its queue and its blockers. @param {string} key */
function useLock(key) {
  const { path } = useLive();
  /** @type {Reading<Schemas['LockView'] | null>} */
  const view = useRead(path('locks') + query({ key }), POLL_MS);
  /** @type {Reading<Schemas['WaitersPage']>} */
  const queue = useRead(path('waiters') + query({ key, limit: 100 }), POLL_MS);
  /** @type {Reading<Schemas['Blockers']>} */
  const blockers = useRead(path('blockers') + query({ key }), POLL_MS);
  const lock = view.data ?? undefined;
  /** @type {Holder[] | undefined} */
  const holders = view.data === null || lock?.delay !== undefined ? [] : lock && (lock.holders ?? [lock]);
  const reload = () => [view, queue, blockers].forEach((read) => read.reload());
  return { view, lock, holders, queue, blockers: blockers.data, blockersAge: blockers.age, reload };
}

/** @param {{ label: string, times?: number[] }} props */
const Typical = ({ label, times }) => html`<${Stat} label=${label} value=${duration(percentile(times ?? [], 0.5))}
  note=${times?.length ? `longest ${duration(percentile(times, 1))}` : times && 'None in this time range'} />`;

/**
 * Completes the history with the current holders and waiters, and sorts it by start. It lacks those
 * that are older than `since`, and the metadata of waiters.
 * @param {Request[]} requests @param {Request[]} current @param {number} since
 */
function merge(requests, current, since) {
  const metadata = new Map(current.map((request) => [idOf(request), request.metadata]));
  return union(requests, current.filter((request) => startOf(request) <= since + 1000))
    .map((request) => ({ metadata: metadata.get(idOf(request)), ...request }))
    .sort((a, b) => startOf(a) - startOf(b));
}

/** @param {ViewProps} props */
export function Lock({ params }) {
  const name = params.get('key');
  if (name) return html`<${NamedLock} name=${name} params=${params} />`;
  return html`<${Page} title="Lock" above=${html`<${Crumbs} path="" />`}><${Empty} title="This link names no lock">Check that it is complete.<//><//>`;
}

/** @param {{ name: string, params: URLSearchParams }} props */
function NamedLock({ name, params }) {
  const { view, lock, holders, queue, blockers, blockersAge, reload } = useLock(name);
  const range = rangeOf(params);
  const past = useRequests(name, range.to, reload);
  const { skew = 0, ...history } = past.data ?? { requests: undefined, since: 0 };
  const statistics = useStatistics(name);
  const [dialog, setDialog] = useState(/** @type {Dialog} */ ({}));
  const close = () => {
    setDialog({});
    reload();
  };
  const above = html`<${Crumbs} path=${name} />`;
  if (view.state === 'refused') return html`<${Page} title=${name} above=${above}><${Missing} of=${view} /><//>`;

  const { now, at: readAt } = view;
  const waiters = queue.data?.waiters;
  const waiting = (queue.data?.cursor ? lock?.waiting : undefined) ?? waiters?.length ?? lock?.waiting ?? 0;
  const holding = lock?.holderCount ?? holders?.length ?? 0;
  /** @type {Request[]} */
  const current = [
    ...(holders ?? []).map((holder) => ({ ...holder, forced: undefined, granted: readAt - skew - (holder.heldFor ?? readAt) })),
    ...(waiters ?? []).map((waiter) => ({ ...waiter, queued: queue.at - skew - waiter.waited })),
  ];
  const from = (range.to ?? now - skew) - (range.span ?? Infinity);
  const isInRange = (/** @type {Request} */ request) => (request.ended ?? Infinity) >= from && startOf(request) <= (range.to ?? Infinity);
  const requests = history.requests && merge(history.requests, current, history.since ?? 0).filter(isInRange);
  const spans = (/** @type {'queued' | 'granted'} */ from, /** @type {'granted' | 'finished'} */ to) =>
    requests?.map((request) => (request[to] ?? NaN) - (request[from] ?? NaN)).filter((ms) => ms >= 0);

  // The server lists the 100 oldest holders. The history has the others, without their leases.
  const later = holders && holding > holders.length
    ? (requests ?? []).flatMap(({ owner, fencingToken = 0, granted = now, ended }) =>
        !ended && fencingToken > (holders.at(-1)?.fencingToken ?? 0) ? [{ owner, fencingToken, heldFor: readAt - skew - granted }] : [])
    : [];
  const grants = new Map(history.requests?.map((request) => [request.fencingToken, request]));
  const allHolders = holders && [...holders, ...later].map((holder) => {
    const { admittedBy, forced } = grants.get(holder.fencingToken) ?? {};
    return { ...holder, admittedBy, forcedBy: forced };
  });

  const canForce = live.may('force');
  const freezes = live.freezes.overlapping({ key: name });
  const isFrozen = freezes.length > 0;
  const isElection = holding === 1 && current.every(isCandidate);
  // A grant that was released with a delay, or by force, still closes the lock. Its owner no longer holds it.
  const closing = holders?.filter(({ released }) => released) ?? [];
  const working = holding - closing.length;
  const isReleased = working === 0 && closing.length > 0;
  const isForced = closing.some(({ forced }) => forced);
  const first = allHolders?.find((/** @type {Holder} */ { released }) => !released);
  const deadlock = blockers?.deadlock;
  const newest = deadlock?.cycle[0];
  const permits = holders?.reduce((sum, { permits = 1 }) => sum + permits, 0) ?? 0;
  const kind = lock && `${kindOf(lock)}${lock.limit === undefined ? ' lock' : holding > (holders?.length ?? 0)
    ? ` with ${plural(lock.limit, 'permit')}` : `, ${count(permits)} of ${plural(lock.limit, 'permit')} in use`}`;
  // The status also depends on the freezes and the queue.
  const badge = holders && waiters && live.isLoaded && html`<${Status} name=${name} holders=${holding} waiters=${waiting}
    isReleased=${isReleased} isForced=${isForced} isDelayed=${lock?.delay !== undefined} isElection=${isElection} isDeadlocked=${blockers?.deadlocked} />`;
  const actions = html`
    <${TimeRange} ...${range} />
    ${canForce && lock?.limit !== undefined && html`<button onClick=${() => setDialog({ limit: lock.limit })}>Set limit</button>`}
    <${FreezeButton} suggested=${{ key: name }} />
  `;
  const stats = html`
    <div class="stats">
      ${isReleased
        ? html`<${Stat} label="Free in" value=${duration(Math.max(...closing.map(({ expiresIn = 0 }) => expiresIn)) + readAt - now)}
            note=${isForced ? 'The holder may still be working' : 'The job has finished'} />`
        : html`<${Stat} label="Held for" value=${duration(first?.heldFor === undefined ? null : first.heldFor + now - readAt)}
            note=${first ? html`by <${Owner} name=${first.owner} />${working > 1 && ` and ${count(working - 1)} more`}` : holders && 'No holder'} />`}
      <${Stat} label=${isElection ? 'Standing by' : 'Waiting'} value=${count(waiters && waiting)} note=${waiters?.[0] ? `longest ${duration(waiters[0].waited + queue.age)}` : waiters && 'The queue is empty'} />
      <${Typical} label="Median hold" times=${spans('granted', 'finished')} />
      <${Typical} label="Median wait" times=${spans('queued', 'granted')} />
    </div>
  `;
  // In an incident the queue matters most, so a frozen lock has it right below the notices.
  return html`<${Page} title=${name} above=${above} badge=${html`${badge}<span class="muted">${kind}</span>`} actions=${actions}>
    ${deadlock && html`<${Deadlock} deadlock=${deadlock} title=${blockers?.deadlocked ? undefined : 'Deadlock: this lock waits behind a cycle'}>
      <p class="remedy">
        Evermind does not break a deadlock. It lasts until a wait times out or is evicted, or a lock is released.
        ${canForce && html`<button class="small" onClick=${() => setDialog({ evict: { ...newest?.waiter, name: newest?.key ?? name } })}>Break the deadlock</button>`}
        ${!canForce && html`<span>To break it here, log in with the admin token or an API key that has the <code>force</code> permission.</span>`}
      </p>
    <//>`}
    <${FreezeNotices} freezes=${freezes} />
    <${FrozenWaits} blockers=${blockers} />
    ${lock?.delay !== undefined && html`<${DelayNotice} owner=${lock.owner ?? grants.get(lock.fencingToken)?.owner} leftMs=${lock.delay - view.age} />`}
    ${!isFrozen && stats}
    ${waiting > 0 && !isElection && blockers && !blockers.deadlocked &&
      html`<${Why} blockers=${blockers} age=${blockersAge} isFrozen=${isFrozen} waiters=${waiters} />`}
    ${(holding > 0 || !isFrozen) && html`<${Holders} of=${view} rows=${allHolders} total=${holding}
      onRelease=${canForce && ((/** @type {Holder} */ release) => setDialog({ release }))} />`}
    <${Queue} name=${name} of=${queue} rows=${waiters} total=${waiting}
      onAdmit=${(/** @type {Schemas['Waiter']} */ admit) => setDialog({ admit })}
      onEvict=${canForce && ((/** @type {Schemas['Waiter']} */ waiter) => setDialog({ evict: { ...waiter, name } }))} />
    ${isFrozen && waiting > 0 && !(canForce && freezes.every(mayChange)) &&
      html`<p class="muted">To admit a waiter, log in with the admin token or an API key that has the <code>force</code> permission and can remove each freeze.</p>`}
    ${!canForce && holding > 0 && !deadlock && html`<p class="muted">To release this lock or evict a waiter, log in with the admin token or an API key that has the <code>force</code> permission.</p>`}
    ${isFrozen && stats}
    <${Pool} requests=${current} />
    <${Timeline} of=${past} requests=${requests} now=${now - skew} range=${range} />
    <${Runs} requests=${requests} skew=${skew} />
    <${Advice} of=${statistics} locks=${statistics.data?.keys.filter(({ key }) => key === name)} />
    <${History} of=${past} requests=${requests} />
    ${dialog.release && html`<${ForceRelease} name=${name} ...${dialog.release} onClose=${close}
      age=${view.age} current=${allHolders?.find(({ fencingToken }) => fencingToken === dialog.release?.fencingToken)} />`}
    ${dialog.admit && html`<${Admit} name=${name} waiter=${dialog.admit} onClose=${close} />`}
    ${dialog.evict && html`<${Evict} ...${dialog.evict} onClose=${close} />`}
    ${dialog.limit !== undefined && html`<${SetLimit} name=${name} limit=${dialog.limit} onClose=${close} />`}
  <//>`;
}
