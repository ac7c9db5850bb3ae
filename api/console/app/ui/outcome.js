// The state or the result of a request.

import { isCandidate } from '../data/locks.js';
import { words } from './format.js';
import { html } from './html.js';
import { Badge, Linked } from './parts.js';

/** @import { Request, Tone } from '../data/types.js' */

/** Only a reported success is green: a plain release says nothing about the job. @param {Request} request @returns {[string, Tone]} */
export function outcomeOf(request) {
  const { fencingToken, outcome, end, finished } = request;
  const isWait = fencingToken === undefined;
  if (outcome) return outcome === 'success' ? ['Succeeded', 'ok'] : ['Failed', 'danger'];
  if (!finished && isWait) return isCandidate(request) ? ['Standby', 'neutral'] : ['Waiting', 'warn'];
  if (!finished) return ['Holding', 'info'];
  if (!end || end === 'released' || request.releasedAt) return [isWait ? 'Cancelled' : 'Released', 'neutral'];
  const text = end === 'window_passed' ? 'timed out' : words(end);
  return [text[0].toUpperCase() + text.slice(1), 'danger'];
}

/** @param {{ forced?: Request['forced'] }} props */
export const ForcedBy = ({ forced }) => forced && html`<span class="below">
  Forced by <bdi>${forced.by}</bdi>${forced.reason && html`: <${Linked} text=${forced.reason} />`}
</span>`;

/** @param {{ request: Request }} props */
export function Outcome({ request }) {
  const [state, tone] = outcomeOf(request);
  return html`<${Badge} tone=${tone}>${state}<//>
    ${request.outcomeMessage && html`<span class="below"><${Linked} text=${request.outcomeMessage} /></span>`}
    <${ForcedBy} forced=${request.forced} />`;
}
