// The timeline: a lane for each owner, with a bar for each wait and each grant.

import { count, duration, time } from '../../ui/format.js';
import { html, useState } from '../../ui/html.js';
import { Card, Empty, Failed, Loading, Owner } from '../../ui/parts.js';
import { outcome, startOf } from './requests.js';

/** @import { Request } from './requests.js' */

const MINUTE = 60_000;
/** Each span divides into 4 round intervals. */
const SPANS_MS = [1 / 3, 1, 2, 4, 8, 20, 60, 240, 720, 1440].map((minutes) => minutes * MINUTE);
const CHOICES_MS = [0, MINUTE, 20 * MINUTE, 60 * MINUTE];
/** The automatic span covers this number of requests. */
const FIT = 10;
const LANES_MAX = 24;

/** Puts each request into the first lane of its owner that is free. @param {Request[]} requests @param {number} from */
function lanesOf(requests, from) {
  /** @type {Map<string | undefined, Request[][]>} */
  const owners = new Map();
  for (const request of requests) {
    const lanes = owners.get(request.owner) ?? [];
    owners.set(request.owner, lanes);
    if ((request.ended ?? Infinity) < from) continue;
    const lane = lanes.find((lane) => (lane.at(-1)?.ended ?? Infinity) <= startOf(request));
    if (lane) lane.push(request);
    else lanes.push([request]);
  }
  const all = [...owners.values()].flat().map((requests) => ({ requests, last: requests[requests.length - 1] }));
  // Half of the lanes are for the oldest holders, and the rest for the latest activity.
  const holders = all.filter(({ last }) => !last.end && last.granted !== undefined).slice(0, LANES_MAX / 2);
  const latest = [...all].sort((a, b) => Number(!b.last.end) - Number(!a.last.end) || startOf(b.last) - startOf(a.last));
  const shown = new Set([...new Set([...holders, ...latest])].slice(0, LANES_MAX));
  return { lanes: all.filter((lane) => shown.has(lane)), more: all.length - shown.size };
}

/** @param {{ request: Request, now: number, span: number }} props */
function Bars({ request, now, span }) {
  const { queued, granted, ended, fencingToken } = request;
  const [state, tone] = outcome(request);
  const x = (/** @type {number} */ at) => Math.max(0, 100 - (100 * (now - at)) / span);
  const bar = (/** @type {string} */ kind, /** @type {number} */ from, /** @type {number | undefined} */ to, /** @type {string} */ verb) => {
    if ((to ?? now) < now - span) return null;
    const [width, length] = [x(to ?? now) - x(from), duration((to ?? now) - from)];
    const title = `${verb} ${length} from ${time(from)}\n${state}${fencingToken ? `, token ${fencingToken}` : ''}`;
    return html`<i class="bar ${kind} ${to ? '' : 'open'}" title=${title} style=${{ right: `${100 - x(to ?? now)}%`, width: `${width}%` }}>
      ${width > 4 && html`<span class=${length.length > 6 ? 'long' : undefined}>${length}</span>`}
    </i>`;
  };
  return [
    queued !== undefined && bar('wait', queued, granted ?? ended, 'Waited'),
    granted !== undefined && bar('hold', granted, ended, 'Held'),
    ended && tone === 'danger' && html`<i class="cross" title=${state} style=${{ left: `${x(ended)}%` }} />`,
  ];
}

/** @param {{ requests?: Request[], since?: number, error?: Error }} props */
export function Timeline({ requests, since = 0, error }) {
  const [choice, setChoice] = useState(0);
  if (!requests) return html`<${Card} title="Timeline">${error ? html`<${Failed} error=${error} />` : html`<${Loading} />`}<//>`;
  const now = Date.now();
  const oldest = requests.at(-FIT) ?? requests[0];
  const span = choice || (SPANS_MS.find((span) => !oldest || now - startOf(oldest) <= span) ?? SPANS_MS[SPANS_MS.length - 1]);
  const { lanes, more } = lanesOf(requests, now - span);
  const choices = html`<div class="segmented" role="group" aria-label="Time span">
    ${CHOICES_MS.map((ms) => html`<button aria-pressed=${ms === choice} onClick=${() => setChoice(ms)}>${ms ? duration(ms) : 'Fit'}</button>`)}
  </div>`;
  const lane = (/** @type {{ requests: Request[], last: Request }} */ { requests, last }) => {
    const [state, tone] = outcome(last);
    return html`<li>
      <span class="owner"><${Owner} name=${last.owner} /></span>
      <span class="track" aria-hidden="true">${requests.map((request) => html`<${Bars} request=${request} now=${now} span=${span} />`)}</span>
      <span class="state ${last.end && tone !== 'danger' ? 'neutral' : tone}"> ${state.toLowerCase()}</span>
    </li>`;
  };
  return html`<${Card} title="Timeline" actions=${choices}>
    ${lanes.length === 0
      ? html`<${Empty} title="No requests in this time span">A request for this lock appears here at once.<//>`
      : html`<div class="timeline">
          <div class="axis" aria-hidden="true">${[4, 3, 2, 1, 0].map((n) => html`<span>${n ? `−${duration((span * n) / 4)}` : 'now'}</span>`)}</div>
          <ul aria-label="Timeline">${lanes.map(lane)}</ul>
        </div>`}
    <div class="legend">
      <span><i class="bar hold" />Held</span>
      <span><i class="bar wait" />Waited</span>
      <span><i class="cross" />Expired, timed out or forced</span>
      <span class="end">
        ${more > 0 && `${count(more)} more not shown. `}${since > now - span && `History is complete since ${time(since)}.`}
      </span>
    </div>
  <//>`;
}
