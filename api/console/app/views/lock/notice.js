// Explains a lock that is blocked although no job runs.

import { ago, date, duration } from '../../ui/format.js';
import { html } from '../../ui/html.js';
import { Alert, HelpLink, Linked, Owner } from '../../ui/parts.js';

/** @import { Schemas } from '../../data/types.js' */

/** @param {{ lock: Schemas['LockView'], readAt: number, onEndHold?: () => void }} props */
export function Notice({ lock, readAt, onEndHold }) {
  const left = (/** @type {number} */ ms) => duration(readAt + ms - Date.now());
  const owner = html`<${Owner} name=${lock.owner} />`;
  if (lock.delay !== undefined) {
    return html`<${Alert} tone="warn" title="Lock delay">
      The lease of ${owner} has expired. The lock is not granted for another ${left(lock.delay)}.
    <//>`;
  }
  if (!lock.hold) return null;
  const reason = lock.metadata?.reason;
  // Rounded, because the time of a read varies.
  const end = Math.round((readAt + lock.expiresIn) / 10_000) * 10_000;
  return html`<${Alert} tone="warn" title=${typeof reason === 'string' ? html`On hold: <${Linked} text=${reason} />` : 'On hold'}>
    <p class="prompt">
      <span>
        Placed by <strong>${owner}</strong> ${ago(readAt - (lock.heldFor ?? 0))}.
        ${lock.noExpiry ? ' It has no expiry.' : ` It ends on ${date(end)}, in ${left(lock.expiresIn)}.`}
      </span>
      <span class="actions"><${HelpLink} topic="holds" />${onEndHold && html`<button class="small" onClick=${onEndHold}>End hold</button>`}</span>
    </p>
  <//>`;
}
