// Explains why requests for a lock wait.

import { duration } from '../../ui/format.js';
import { html } from '../../ui/html.js';
import { Party } from '../../ui/lock.js';
import { Card, LockLink } from '../../ui/parts.js';

/** @import { Schemas } from '../../data/types.js' */

const INDENT_MAX = 6;

/** `age` is the time since `blockers` was read. @param {{ blockers: Schemas['Blockers'], age: number }} props */
export function Why({ blockers: { chain, truncated, complete, deadlock }, age }) {
  const step = (/** @type {Schemas['WaitEdge']} */ { key, depth, waiter, blocker }) => {
    const isHolder = blocker.fencingToken !== undefined;
    return html`<li class=${waiter && 'nested'} style=${{ marginLeft: `${Math.min(Math.max(depth - 1, 0), INDENT_MAX) * 22}px` }}>
      ${waiter
        ? html`which waits for <${LockLink} name=${key} />, ${isHolder ? 'held by ' : 'behind '}`
        : isHolder ? 'Held by ' : 'Reserved for '}
      <${Party} party=${blocker} />${isHolder && blocker.heldFor !== undefined && ` for ${duration(blocker.heldFor + age)}`}
    </li>`;
  };
  const isPlain = complete && !truncated && chain.every(({ depth, blocker }) => depth === 0 && blocker.fencingToken !== undefined);
  return html`<${Card} title="Why requests wait">
    <ul class="chain">${chain.map(step)}</ul>
    ${!deadlock && html`<p class="muted">
      ${isPlain
        ? 'No holder waits for another lock in its session. The queue moves when a holder releases the lock, or its lease expires.'
        : complete ? 'No deadlock was found.' : 'The search for a deadlock reached its bound, and found none.'}
    </p>`}
    ${truncated && html`<p class="muted">The chain is longer than shown.</p>`}
  <//>`;
}
