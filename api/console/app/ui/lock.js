// Descriptions of a lock's state, for all views.

import { live } from '../data/live.js';
import { count, duration } from './format.js';
import { html } from './html.js';
import { Alert, Badge, LockLink, Owner } from './parts.js';

/** @import { Child, LockState, Schemas } from '../data/types.js' */

/** @param {LockState} props */
export function Status({ name, holders, waiters, isReleased, isForced, isDelayed, isElection, isDeadlocked }) {
  if (isDeadlocked && waiters > 0) return html`<${Badge} tone="danger">Deadlocked<//>`;
  if (live.freezes.covers(name)) return html`<${Badge} tone="frozen">Frozen<//>`;
  if (isReleased) return html`<${Badge} icon="warn">${isForced ? 'Force released' : 'Cooling down'}<//>`;
  if (isDelayed) return html`<${Badge} icon="warn">Lock delay<//>`;
  if (isElection) return html`<${Badge} tone="ok">Elected<//>`;
  if (waiters > 0) return html`<${Badge} tone="warn">Contended<//>`;
  return holders > 0 ? html`<${Badge} tone="info">Held<//>` : html`<${Badge}>Free<//>`;
}

/** Describes the live stage of a grant, which was read `age` ms ago. @param {{ stage: Schemas['StageInfo'], age: number }} props */
export const Stage = ({ stage, age }) => html`Stage ${stage.number} of <${Owner} name=${stage.owner} /> has run for ${duration(stage.runningFor + age)}.
  ${stage.releasePending && ' The lock is released when it ends.'}`;

/** @param {{ mode?: string, limit?: number }} lock */
export const kindOf = ({ mode, limit }) => (limit !== undefined ? 'Semaphore' : mode === 'shared' ? 'Shared' : 'Exclusive');

/** Shows a queue's length as a number and as up to 8 marks. @param {{ length: number }} props */
export const QueueLength = ({ length }) =>
  length === 0
    ? html`<span class="muted">–</span>`
    : html`<span class="queue">${Array.from({ length: Math.min(length, 8) }, () => html`<i />`)}<strong>${count(length)}</strong></span>`;

/** @param {{ party?: Schemas['WaitParty'] }} props */
export const Party = ({ party }) =>
  html`<strong><${Owner} name=${party?.owner} /></strong>${party?.session && html` <span class="muted">(${party.session})</span>`}`;

/** @param {{ deadlock: Schemas['Deadlock'], title?: string, children?: Child }} props */
export const Deadlock = ({ deadlock, title = 'Deadlock: these clients wait for each other', children }) => html`
  <${Alert} tone="danger" title=${title}>
    <ul class="cycle">
      ${deadlock.cycle.map(({ key, waiter, blocker }) => html`<li>
        <${Party} party=${waiter} /> waits for <${LockLink} name=${key} />,
        ${blocker.fencingToken === undefined ? ' behind ' : ' held by '}<${Party} party=${blocker} />
      </li>`)}
    </ul>
    ${children}
  <//>
`;
