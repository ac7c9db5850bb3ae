// The timeline: a lane for each client, with a bar for each wait and each grant.

import { startOf } from '../../data/requests.js';
import { count, date, duration, plural, shortDate, time, withoutPid } from '../../ui/format.js';
import { html } from '../../ui/html.js';
import { Icon } from '../../ui/icon.js';
import { outcomeOf } from '../../ui/outcome.js';
import { Card, Empty, Owner } from '../../ui/parts.js';
import { Missing } from '../../ui/reading.js';
import { lanesOf } from './lanes.js';

/** @import { FreezePeriod, Request } from '../../data/types.js' */
/** @import { Lane } from './lanes.js' */
/** @typedef {{ from: number, to: number, now: number }} Scale */

const MINUTE = 60_000;
const DAY = 1440 * MINUTE;
/** The intervals between the labels of the axis. */
const STEPS_MS = [
  ...[5000, 15_000, 30_000],
  ...[1, 2, 5, 15, 30, 60, 120, 360, 720].map((minutes) => minutes * MINUTE),
  ...[1, 2, 4, 8, 30, 100].map((days) => days * DAY),
];
const STEPS = 4;
/** The automatic span covers this number of requests. */
const FIT = 10;
const FREEZES_MAX = 8;

/** @param {number} span */
const stepOf = (span) => STEPS_MS.find((step) => step * STEPS >= span) ?? STEPS_MS[STEPS_MS.length - 1];

/** Returns the position of a time, in percent. @param {number} at @param {Scale} scale */
const x = (at, { from, to }) => Math.min(100, Math.max(0, (100 * (at - from)) / (to - from)));

/** Returns the style of an element that spans these times. @param {number} from @param {number} to @param {Scale} scale */
const extent = (from, to, scale) => ({ right: `${100 - x(to, scale)}%`, width: `${x(to, scale) - x(from, scale)}%` });

/** Returns round local times, with their labels and positions. @param {Scale} scale */
function ticksOf(scale) {
  const step = stepOf(scale.to - scale.from);
  const zone = (/** @type {number} */ at) => new Date(at).getTimezoneOffset() * MINUTE;
  const last = Math.floor((scale.to - zone(scale.to)) / step) * step;
  return Array.from({ length: STEPS }, (_, n) => {
    const local = last - n * step;
    const at = local + zone(local + zone(local));
    const clock = step < MINUTE ? time(at) : time(at).slice(0, -3);
    return { label: local % DAY === 0 ? shortDate(at) : clock, left: x(at, scale) };
  }).filter(({ left }) => left > 0);
}

/** @param {{ request: Request, scale: Scale }} props */
function Bars({ request, scale }) {
  const { owner = '', queued, granted, finished, decided, ended, fencingToken, admittedBy } = request;
  const [state, tone] = outcomeOf(request);
  const bar = (/** @type {string} */ kind, /** @type {number} */ from, /** @type {number | undefined} */ end, /** @type {string} */ verb) => {
    const to = end ?? scale.now;
    if (to < scale.from || (from > scale.to && scale.to < scale.now)) return null;
    const [width, length] = [x(to, scale) - x(from, scale), duration(to - from)];
    const title = `${verb} ${length} from ${date(from)}\n${state}${fencingToken ? `, token ${fencingToken}` : ''}\n${owner}${admittedBy ? `, admitted by ${admittedBy}` : ''}`;
    return html`<i class="bar ${kind} ${end ? '' : 'open'}" title=${title} style=${extent(from, to, scale)}>
      ${width > 4 && kind !== 'cool' && html`<span class=${length.length > 6 ? 'long' : undefined}>${length}</span>`}
    </i>`;
  };
  const isMarked = tone === 'danger' && decided && decided >= scale.from && decided <= scale.to;
  return [
    queued !== undefined && bar('wait', queued, granted ?? ended, 'Waited'),
    finished && finished !== ended && bar('cool', finished, ended, 'Cooled down'),
    granted !== undefined && bar('hold', granted, finished, 'Held'),
    admittedBy && granted !== undefined && granted >= scale.from && granted <= scale.to &&
      html`<i class="admission" title="Admitted by ${admittedBy}" style=${{ left: `${x(granted, scale)}%` }} />`,
    isMarked && html`<i class="cross" title=${state} style=${{ left: `${x(decided, scale)}%` }} />`,
  ];
}

/** @param {Lane} lane */
function nameOf({ requests, last }) {
  if (requests.every(({ owner }) => owner === last.owner)) return html`<${Owner} name=${last.owner} />`;
  const clients = new Set(requests.map(({ owner }) => withoutPid(owner)));
  return clients.size > 1 ? plural(clients.size, 'client') : html`<${Owner} name=${withoutPid(last.owner)} />`;
}

/** @param {{ of: ReturnType<typeof import('../../data/requests.js').useRequests>, requests?: Request[], now: number, range: import('../../ui/range.js').Range }} props */
export function Timeline({ of, requests, now, range }) {
  if (!requests || !of.data) return html`<${Card} title="Timeline"><${Missing} of=${of} /><//>`;
  const { freezes, since } = of.data;
  const to = range.to ?? now;
  const oldest = requests.at(-FIT) ?? requests[0];
  const scale = { from: to - (range.span ?? STEPS * stepOf(oldest ? to - startOf(oldest) : 0)), to, now };
  const { lanes, more } = lanesOf(requests, scale.from);
  const ticks = ticksOf(scale);
  const periods = freezes.filter(({ started, ended = Infinity }) => ended >= scale.from && started <= (range.to ?? Infinity));
  // Freezes that are in effect are the last to be left out.
  const bands = periods.toSorted((a, b) => (a.ended ?? now) - (b.ended ?? now)).slice(-FREEZES_MAX).sort((a, b) => a.started - b.started);
  const hidden = more + periods.length - bands.length;
  const background = () => [
    bands.map(({ started, ended = now }) => html`<i class="band" style=${extent(started, ended, scale)} />`),
    ticks.map(({ left }) => html`<i class="tick" style=${{ left: `${left}%` }} />`),
  ];
  const freezeRow = (/** @type {FreezePeriod} */ { id, owner, reason, started, ended }) => {
    const title = `Frozen ${duration((ended ?? now) - started)} from ${date(started)}\n${reason}\n${owner ? `${owner}, ` : ''}${id}`;
    return html`<li>
      <span class="owner frozen" title=${title}><${Icon} name="frozen" /><bdi>${reason}</bdi></span>
      <span class="track" aria-hidden="true">
        ${background()}
        <i class="bar freeze ${ended ? '' : 'open'}" title=${title} style=${extent(started, ended ?? now, scale)}>
          <span class="long">${owner && html`<bdi>${owner}</bdi>: `}<bdi>${reason}</bdi></span>
        </i>
      </span>
      <span class="state ${ended ? 'neutral' : 'frozen'}"> ${ended ? 'freeze ended' : 'frozen'}</span>
    </li>`;
  };
  const row = (/** @type {Lane} */ lane) => {
    const [state, tone] = outcomeOf(lane.last);
    return html`<li>
      <span class="owner">${nameOf(lane)}</span>
      <span class="track" aria-hidden="true">
        ${background()}
        ${lane.requests.map((request) => html`<${Bars} request=${request} scale=${scale} />`)}
      </span>
      <span class="state ${tone}"> ${state.toLowerCase()}</span>
    </li>`;
  };
  return html`<${Card} title="Timeline" note="${duration(to - scale.from)} until ${range.to ? date(to) : 'now'}">
    ${lanes.length + bands.length === 0
      ? html`<${Empty} title="No requests in this time range" />`
      : html`<div class="timeline">
          <div class="axis" aria-hidden="true">
            ${ticks.map(({ label, left }) => left > 3 && left < 97 && html`<span style=${{ left: `${left}%` }}>${label}</span>`)}
          </div>
          <ul aria-label="Timeline">${bands.map(freezeRow)}${lanes.map(row)}</ul>
        </div>`}
    <div class="legend">
      <span><i class="bar hold" />Held</span>
      <span><i class="bar wait" />Waited</span>
      ${requests.some(({ releasedAt }) => releasedAt) && html`<span><i class="bar cool" />Cooled down</span>`}
      ${bands.length > 0 && html`<span><i class="bar freeze" />Frozen</span>`}
      ${requests.some(({ admittedBy }) => admittedBy) && html`<span><i class="admission" />Admitted</span>`}
      <span><i class="cross" />Failed, expired, timed out or forced</span>
      <span class="end">
        ${hidden > 0 && `${count(hidden)} more not shown. `}${since > scale.from && `History is complete since ${date(since)}.`}
      </span>
    </div>
  <//>`;
}
