// The freezes as a table or as notices, and the buttons that change them.

import { textOf } from '../../data/freezes.js';
import { live } from '../../data/live.js';
import { ago, date, duration } from '../../ui/format.js';
import { FreezeId, FreezeOwner, Scope, TargetLink, ending, roundEnd } from '../../ui/freeze.js';
import { html, useState } from '../../ui/html.js';
import { Alert, HelpLink, Linked } from '../../ui/parts.js';
import { Paged } from '../../ui/table.js';
import { AddFreeze, ChangeFreeze, RemoveFreeze } from './dialogs.js';

/** @import { LiveFreeze, Target } from '../../data/types.js' */

/** An API key with a prefix also sees the wider freezes, but cannot change them. @param {Target} target */
export const mayChange = (target) => live.may('freeze') && textOf(target).startsWith(live.visitor.prefix ?? '');

/** @param {LiveFreeze} freeze */
const idOf = ({ id }) => id;

/** Returns the buttons of a freeze, and the open dialog, which outlasts the freeze. */
function useActions() {
  const [{ Dialog, freeze }, setOpen] = useState(/** @type {{ Dialog?: typeof ChangeFreeze, freeze?: LiveFreeze }} */ ({}));
  const buttons = (/** @type {LiveFreeze} */ freeze) => {
    const name = html`<span class="hidden"> the freeze of ${textOf(freeze) || 'all locks'}: ${freeze.reason}</span>`;
    return mayChange(freeze) && html`
      <button class="small" onClick=${() => setOpen({ Dialog: ChangeFreeze, freeze })}>Change${name}</button>
      <button class="small danger" onClick=${() => setOpen({ Dialog: RemoveFreeze, freeze })}>Remove${name}</button>
    `;
  };
  return { buttons, dialog: Dialog && html`<${Dialog} freeze=${freeze} onClose=${() => setOpen({})} />` };
}

/** Opens the form for a new freeze. @param {{ suggested: Target }} props */
export function FreezeButton({ suggested }) {
  const [isOpen, setOpen] = useState(false);
  return html`
    ${mayChange(suggested) && html`<button onClick=${() => setOpen(true)}>${suggested.prefix ? 'Freeze folder' : 'Freeze'}</button>`}
    ${isOpen && html`<${AddFreeze} suggested=${suggested} onClose=${() => setOpen(false)} />`}
  `;
}

/** @param {LiveFreeze} freeze */
const end = ({ until }) =>
  until === undefined ? 'When removed' : html`in ${duration(until - Date.now())}<time class="below">${date(roundEnd(until))}</time>`;

/** Without freezes, it shows nothing. @param {{ freezes: LiveFreeze[] }} props */
export function FreezeTable({ freezes }) {
  const { buttons, dialog } = useActions();
  /** @type {import('../../ui/table.js').Column<LiveFreeze>[]} */
  const columns = [
    { name: 'Covers', cell: (freeze) => html`<${TargetLink} target=${freeze} /><span class="below"><${FreezeId} freeze=${freeze} /></span>` },
    { name: 'Reason', wide: true, cell: ({ reason }) => html`<${Linked} text=${reason} />` },
    { name: 'Owner', width: 'm', cell: (freeze) => html`<${FreezeOwner} freeze=${freeze} /><span class="below">${ago(freeze.since)}</span>` },
    { name: 'Ends', width: 'm', cell: end },
    ...(freezes.some(mayChange) ? [{ name: 'Actions', actions: true, cell: buttons }] : []),
  ];
  return html`
    ${freezes.length > 0 && html`<div class="freezes">
      <${Paged} label="Freezes" help="freezes" note="these locks get no new grant" columns=${columns} rows=${freezes} rowKey=${idOf} />
    </div>`}
    ${dialog}
  `;
}

/** @param {{ freezes: LiveFreeze[] }} props */
export function FreezeNotices({ freezes }) {
  const { buttons, dialog } = useActions();
  const notice = (/** @type {LiveFreeze} */ freeze) => html`
    <${Alert} key=${idOf(freeze)} tone="frozen" title=${html`Frozen: <${Linked} text=${freeze.reason} /> <${FreezeId} freeze=${freeze} />`}>
      <p class="prompt">
        <span>
          <strong><${FreezeOwner} freeze=${freeze} /></strong> froze ${freeze.key === undefined ? html`<${Scope} target=${freeze} />` : 'this lock'}
          ${` ${ago(freeze.since)}. ${ending(freeze)}`}
        </span>
        <span class="actions"><${HelpLink} topic="freezes" />${buttons(freeze)}</span>
      </p>
    <//>
  `;
  return html`${freezes.map(notice)}${dialog}`;
}
