// Explains why requests for a lock wait.

import { live } from '../../data/live.js';
import { duration } from '../../ui/format.js';
import { FreezeOwner } from '../../ui/freeze.js';
import { html } from '../../ui/html.js';
import { Party } from '../../ui/lock.js';
import { Card, Linked, LockLink } from '../../ui/parts.js';

/** @import { LiveFreeze, Schemas } from '../../data/types.js' */

const INDENT_MAX = 6;

/** Returns true if only the lock's own holders are in the way. The page already lists them. @param {Schemas['Blockers']} blockers */
const isPlain = ({ chain, complete }) => complete && chain.every(({ depth, blocker }) => depth === 0 && blocker.fencingToken !== undefined);

/** @param {Schemas['Blockers']} blockers */
const conclusion = ({ complete }) => (complete ? 'No deadlock was found.' : 'The search for a deadlock reached its bound, and found none.');

/** @param {{ waiters: Schemas['Waiter'][] }} props */
function Suspended({ waiters }) {
  const keys = [...new Set(waiters.flatMap(({ keys = [] }) => keys))].filter((key) => live.freezes.covers(key));
  return html`<p>
    A suspended request also needs a lock that is frozen${keys.map((key, at) => html`${at === 0 ? ': ' : ', '}<${LockLink} name=${key} />`)}.
    ${' Later requests can overtake it until the freeze ends.'}
  </p>`;
}

/**
 * `age` is the time since `blockers` was read.
 * @param {{ blockers: Schemas['Blockers'], age: number, freezes: LiveFreeze[], waiters?: Schemas['Waiter'][] }} props
 */
export function Why({ blockers, age, freezes, waiters = [] }) {
  const { chain, truncated, deadlock } = blockers;
  const isFrozen = freezes.length > 0;
  const suspended = isFrozen ? [] : waiters.filter((waiter) => waiter.suspended);
  const hasBlockers = isFrozen || (chain.length > 0 && !isPlain(blockers));
  if (!hasBlockers && suspended.length === 0) return null;
  const step = (/** @type {Schemas['WaitEdge']} */ { key, depth, waiter, blocker }) => {
    const isHolder = blocker.fencingToken !== undefined;
    return html`<li class=${waiter && 'nested'} style=${{ marginLeft: `${Math.min(Math.max(depth - 1, 0), INDENT_MAX) * 22}px` }}>
      ${waiter
        ? html`which waits for <${LockLink} name=${key} />, ${live.freezes.covers(key) && 'frozen and '}${isHolder ? 'held by ' : 'behind '}`
        : isHolder ? 'Held by ' : 'Reserved for '}
      <${Party} party=${blocker} />${isHolder && blocker.heldFor !== undefined && ` for ${duration(blocker.heldFor + age)}`}
    </li>`;
  };
  return html`<${Card} title="Why requests wait">
    ${hasBlockers && html`<ul class="chain">
      ${freezes.map((freeze) => html`<li>Frozen by <strong><${FreezeOwner} freeze=${freeze} /></strong>: <${Linked} text=${freeze.reason} /></li>`)}
      ${chain.map(step)}
    </ul>`}
    ${suspended.length > 0 && html`<${Suspended} waiters=${suspended} />`}
    ${hasBlockers && !deadlock && html`<p class="muted">
      ${isFrozen ? 'A frozen lock gets no new grant, even if it is free. The queue continues in order when its last freeze ends.' : conclusion(blockers)}
    </p>`}
    ${truncated && html`<p class="muted">The chain is longer than shown.</p>`}
  <//>`;
}
