// The recent and the live events of a tenant.

/** @import { ViewProps } from '../data/types.js' */
/** @import { Column } from '../ui/table.js' */
/** @import { Entry, Feed } from './events/feed.js' */
import { setParams } from '../shell/routes.js';
import { count, date, duration, plural, shortDate, time, words } from '../ui/format.js';
import { FreezeOwner, TargetLink } from '../ui/freeze.js';
import { html, useEffect, useState } from '../ui/html.js';
import { Badge, Card, Empty, LockLink, Owner, Page, Search, Token } from '../ui/parts.js';
import { OwnPrefix } from '../ui/prefix.js';
import { TimeRange, rangeOf } from '../ui/range.js';
import { NoMatch } from '../ui/reading.js';
import { Pager, Table } from '../ui/table.js';
import { KEPT_MAX, LIVE_ONLY, useFeed } from './events/feed.js';

const PAGE_SIZE = 50;

/**
 * The label and the tone of each event type, and of each outcome of a job.
 * @type {Record<string, [string, string]>}
 */
const TYPES = {
  granted: ['Granted', 'info'],
  queued: ['Queued', 'warn'],
  released: ['Released', 'neutral'],
  success: ['Succeeded', 'ok'],
  failure: ['Failed', 'danger'],
  expired: ['Expired', 'danger'],
  force_released: ['Force-released', 'danger'],
  wait_ended: ['Wait ended', 'warn'],
  session_ended: ['Session ended', 'neutral'],
  downgraded: ['Downgraded', 'neutral'],
  delay_ended: ['Delay ended', 'neutral'],
  limit_changed: ['Limit changed', 'info'],
  frozen: ['Frozen', 'frozen'],
  unfrozen: ['Unfrozen', 'neutral'],
};

/** The types of the filter "Problems". */
const PROBLEMS = ['failure', 'expired', 'force_released', 'wait_ended'];

/** @type {Record<string, string>} */
const REASONS = { window_passed: 'timed out', released: 'cancelled' };

/** @param {Entry} entry */
function describe({ type, reason, heldMs, waitedMs, mode, permits, limit, freeze, outcomeMessage, forced }) {
  const isRequest = type === 'granted' || type === 'queued';
  const parts = [
    outcomeMessage,
    type === 'finished' && 'the lock is not free yet',
    forced && `by ${forced.by}${forced.reason ? `: ${forced.reason}` : ''}`,
    freeze?.reason,
    type === 'frozen' && (freeze?.noExpiry ? 'until removed' : freeze?.expiresIn !== undefined && `for ${duration(freeze.expiresIn)}`),
    reason && (REASONS[reason] ?? words(reason)),
    heldMs !== undefined && `held for ${duration(heldMs)}`,
    waitedMs !== undefined && `waited ${duration(waitedMs)}`,
    isRequest && mode,
    isRequest && permits && plural(permits, 'permit'),
    type === 'limit_changed' && `now ${plural(limit ?? 0, 'permit')}`,
  ];
  return parts.filter(Boolean).join(', ');
}

/** @param {Entry} entry */
function badge({ type, outcome }) {
  const [label, tone] = TYPES[(type === 'released' || type === 'finished') && outcome ? outcome : type] ?? [words(type), 'neutral'];
  return html`<${Badge} tone=${tone}>${label}<//>`;
}

/** The history reaches back for months, so an earlier day is named. @param {Entry} entry */
const when = ({ at }) => html`<time class="mono" title=${date(at)}>
  ${time(at)}${shortDate(at) !== shortDate(Date.now()) && html`<span class="below">${shortDate(at)}</span>`}
</time>`;

/** @type {Column<Entry>[]} */
const COLUMNS = [
  { name: 'Time', width: 's', cell: when },
  { name: 'Event', width: 'm', cell: badge },
  { name: 'Lock', cell: ({ key, freeze }) => (freeze ? html`<${TargetLink} target=${freeze} />` : key && html`<${LockLink} name=${key} />`) },
  { name: 'Owner', cell: ({ owner, freeze }) => (freeze ? html`<${FreezeOwner} freeze=${freeze} />` : html`<${Owner} name=${owner} />`) },
  { name: 'Details', cell: (entry) => describe(entry) && html`<span class="muted" title=${describe(entry)}>${describe(entry)}</span>` },
  { name: 'Token', numeric: true, width: 's', cell: ({ fencingToken }) => fencingToken && html`<${Token} value=${fencingToken} />` },
];

/** @param {ViewProps} props */
export function Events({ params }) {
  const text = params.get('q') ?? '';
  const type = params.get('type') ?? '';
  const search = text.trim();
  const range = rangeOf(params);
  const feed = useFeed({ search, kinds: type === 'problems' ? PROBLEMS : Object.hasOwn(TYPES, type) ? [type] : [], ...range });
  const [paused, setPaused] = useState(/** @type {Feed | undefined} */ (undefined));
  const [page, setPage] = useState(0);
  useEffect(() => {
    setPage(0);
    setPaused(undefined);
  }, [feed]);

  const { entries: rows, completeSince, isPartial } = paused ?? feed.data ?? {};
  const newest = rows?.[0]?.number ?? 0;
  const missed = feed.data?.entries.filter(({ number }) => number > newest).length ?? 0;
  const toggle = () => {
    setPage(0);
    setPaused(paused ? undefined : feed.data);
  };
  // New events would push the rows of an older page along.
  const turn = (/** @type {number} */ to) => {
    setPaused(paused ?? feed.data);
    setPage(to);
  };
  const isLiveOnly = LIVE_ONLY.includes(type);
  const empty =
    search || type || range.span || range.to
      ? html`<${NoMatch} title="No event matches" searched=${(isPartial || isLiveOnly) && `the events since ${date(completeSince)}`}>
          ${!range.to && 'Matching events appear here as they happen.'}
        <//>`
      : html`<${Empty} title="No events yet">Grants, waits and releases appear here as they happen.<//>`;

  return html`
    <${Page} title="Events" subtitle="Grants, waits, releases and freezes, newest first." actions=${html`<${TimeRange} ...${range} />`}>
      <div class="toolbar">
        <${Search} label="Search events" placeholder="Lock, owner, metadata or message" value=${text} onInput=${(/** @type {string} */ q) => setParams({ q })} />
        <select aria-label="Event type" value=${type} onChange=${(/** @type {Event & { target: HTMLSelectElement }} */ event) => setParams({ type: event.target.value })}>
          <option value="">All events</option>
          <option value="problems">Problems only</option>
          ${Object.entries(TYPES).map(([value, [label]]) => html`<option value=${value}>${label}</option>`)}
        </select>
        <span class="playback">
          ${paused && html`<span class="muted">${missed < KEPT_MAX ? plural(missed, 'new event') : `${count(KEPT_MAX)}+ new events`}</span><${Badge} tone="warn">Paused<//>`}
          <button class=${paused ? 'primary' : undefined} disabled=${!rows} onClick=${toggle}>${paused ? 'Resume' : 'Pause'}</button>
        </span>
      </div>
      ${search && html`<${OwnPrefix} />`}
      <div class="events">
        <${Card} flush>
          <${Table} steady label="Events" columns=${COLUMNS} of=${feed} rows=${rows?.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE)} rowKey=${(/** @type {Entry} */ entry) => entry.number} empty=${empty} />
          <${Pager} page=${page} size=${PAGE_SIZE} total=${rows?.length ?? 0} onPage=${turn} />
        <//>
      </div>
      ${completeSince !== undefined &&
      html`<p class="footnote">
        ${isLiveOnly ? 'The history does not keep these events.' : `Grants, waits and freezes are complete since ${date(completeSince)}.`}
        ${isPartial && ' For older events, narrow the search or go to a date.'}
      </p>`}
    <//>
  `;
}
