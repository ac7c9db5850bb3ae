// Descriptions of a freeze, for all views.

import { href } from '../shell/routes.js';
import { date, duration, plural, visible } from './format.js';
import { html } from './html.js';
import { Linked, LockLink } from './parts.js';

/** @import { LiveFreeze, Target } from '../data/types.js' */

/** Links to the locks of a target. The star tells a prefix from a key. @param {{ target: Target }} props */
export function TargetLink({ target: { key, prefix } }) {
  if (key !== undefined) return html`<${LockLink} name=${key} />`;
  if (!prefix) return html`<a href=${href('locks')}>All locks</a>`;
  return html`<a class="mono" title="Every key that starts with ${prefix}" href=${href('locks', { prefix })}><bdi>${visible(prefix)}*</bdi></a>`;
}

/** Names the locks of a target within a sentence. @param {{ target: Target }} props */
export function Scope({ target: { key, prefix } }) {
  const text = html`<strong><bdi class="mono">${visible(key ?? prefix ?? '')}</bdi></strong>`;
  if (key !== undefined) return html`the lock ${text}`;
  return prefix ? html`every lock whose key starts with ${text}` : html`<strong>all locks</strong>`;
}

/** Returns the words of `Scope` as plain text. @param {Target} target */
export const scopeOf = ({ key, prefix }) =>
  key !== undefined ? `the lock ${visible(key)}` : prefix ? `every lock whose key starts with ${visible(prefix)}` : 'all locks';

/** Unlike the owner of a lock, this owner has no locks to link to. @param {{ freeze: { owner?: string } }} props */
export const FreezeOwner = ({ freeze: { owner } }) => (owner ? html`<${Linked} text=${owner} />` : 'an unnamed client');

/** @param {{ freeze: { id: string } }} props */
export const FreezeId = ({ freeze: { id } }) => html`<small class="freeze-id token mono muted" title="The id of the freeze">${id}</small>`;

/** @param {{ freezes: LiveFreeze[], max?: number }} props */
export const FreezeList = ({ freezes, max = Infinity }) => html`<ul class="cycle">
  ${freezes.slice(0, max).map((freeze) => html`<li>
    <${TargetLink} target=${freeze} />: <${Linked} text=${freeze.reason} />
    <span class="below">by <${FreezeOwner} freeze=${freeze} /> · <${FreezeId} freeze=${freeze} /></span>
  </li>`)}
  ${freezes.length > max && html`<li>and ${plural(freezes.length - max, 'other')}</li>`}
</ul>`;

/** Rounded, because the time of a read varies. @param {number} until */
export const roundEnd = (until) => Math.round(until / 10_000) * 10_000;

/** Returns the end of a freeze as a sentence. @param {{ until?: number }} freeze */
export const ending = ({ until }) =>
  until === undefined ? 'The freeze lasts until it is removed.' : `The freeze ends on ${date(roundEnd(until))}, in ${duration(until - Date.now())}.`;
