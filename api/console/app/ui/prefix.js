// Navigation by the prefixes of keys.

import { live } from '../data/live.js';
import { href } from '../shell/routes.js';
import { count, visible } from './format.js';
import { html } from './html.js';
import { Icon } from './icon.js';
import { Alert } from './parts.js';

/** A level of a key ends with a slash or a colon. */
const LEVEL = /[^/:]*[/:]+/gy;
const FOLDERS_MAX = 30;

/** Tells an API key with a prefix that a result omits all other locks. */
export const OwnPrefix = () => live.visitor.prefix ? html`<${Alert} title=${html`This API key reads only the prefix <bdi class="mono">${visible(live.visitor.prefix)}</bdi>`}>
  To see other locks, log in with another key.
<//>` : null;

/** Returns a link to each level of `path` that the user may read. @param {{ path: string }} props */
export function Crumbs({ path }) {
  const links = [...path.matchAll(LEVEL)].map(({ 0: name, index }) => {
    const prefix = path.slice(0, index) + name;
    return prefix.startsWith(live.visitor.prefix ?? '') && html`<a class="mono" href=${href('locks', { prefix })}><bdi>${visible(name)}</bdi></a>`;
  });
  return html`<span class="crumbs"><a href=${href('locks')}>All locks</a>${links}</span>`;
}

/**
 * Shows the path to `prefix`, and the largest levels below it, each with its number of `keys`. The
 * `finished` keys only add folders. Those have no number, because 0 would suggest that they are empty.
 * @param {{ prefix: string, keys: string[], finished: string[] }} props
 */
export function Folders({ prefix, keys, finished }) {
  const levelOf = (/** @type {string} */ key) => key.slice(prefix.length).match(LEVEL)?.[0] ?? '';
  // A frozen folder is shown even if it has no locks.
  const frozen = live.freezes.overlapping({ prefix }).flatMap((freeze) => freeze.prefix ?? []);
  const empty = [...frozen, ...finished.toSorted()].map((key) => /** @type {[string, string[]]} */ ([levelOf(key), []]));
  const folders = [...new Map([...empty, ...Map.groupBy(keys, levelOf)])].filter(([name]) => name);
  const isFrozen = (/** @type {string} */ name) => live.freezes.coversPrefix(prefix + name);
  const largest = folders.sort(([, a], [, b]) => b.length - a.length).slice(0, FOLDERS_MAX).sort(([a], [b]) => (a < b ? -1 : 1));
  return html`<div class="folders" role="group" aria-label="Prefixes">
    <${Crumbs} path=${prefix} />
    ${largest.map(([name, { length }]) => html`<a key=${name} class=${isFrozen(name) ? 'frozen' : undefined} href=${href('locks', { prefix: prefix + name })}>
      ${isFrozen(name) && html`<${Icon} name="frozen" /><i class="hidden">Frozen: </i>`}
      <bdi class="mono">${visible(name)}</bdi> ${length > 0 && html`<span class="muted">${count(length)}</span>`}
    </a>`)}
    ${folders.length > FOLDERS_MAX && html`<span class="muted">${count(folders.length - FOLDERS_MAX)} more</span>`}
  </div>`;
}
