import { html, useLayoutEffect, useRef, useState } from './html.js';
import { Failed } from './parts.js';

/** @import { Child } from '../data/types.js' */

const TOAST_MS = 6000;

/**
 * A modal form. It closes when `onSubmit` succeeds; otherwise it shows the error and keeps the input.
 * `tenant` is the tenant that the form changes. On a phone, nothing else on the screen names it.
 * @param {{ title: string, tenant?: string, submit?: string, danger?: boolean, onClose: () => void,
 *   onSubmit?: (form: FormData) => Promise<unknown>, children?: Child }} props
 */
export function FormDialog({ title, tenant, submit, danger, onSubmit, onClose, children }) {
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  const [state, setState] = useState(/** @type {{ isBusy?: boolean, error?: Error }} */ ({}));
  useLayoutEffect(() => {
    dialog.current?.showModal();
    // The browser would focus a link in the text.
    /** @type {HTMLElement | null | undefined} */
    const control = dialog.current?.querySelector('[autofocus]') ?? dialog.current?.querySelector('input:not([type=radio]), textarea, button');
    control?.focus();
  }, []);
  const close = () => dialog.current?.close();
  // The dialog stays during a request, whose response may be an error or the only copy of a secret.
  // It opens again, because a page cannot prevent a second press of Esc from closing it.
  const isBusy = useRef(false);
  const onClosed = () => (isBusy.current ? dialog.current?.showModal() : onClose());
  const send = async (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    if (isBusy.current) return;
    isBusy.current = true;
    setState({ isBusy: true });
    try {
      await onSubmit?.(new FormData(/** @type {HTMLFormElement} */ (event.target)));
      close();
    } catch (failure) {
      const error = /** @type {Error} */ (failure);
      setState({ error });
      // The user has left the view, or another tab has changed the log-in.
      if (!dialog.current?.isConnected) toast(`${title} failed: ${error.message}`, tenant);
    }
    isBusy.current = false;
  };
  return html`<dialog ref=${dialog} aria-label=${title} onClose=${onClosed}>
    <form onSubmit=${send}>
      <hgroup><h2>${title}</h2>${tenant && html`<p class="muted">Tenant <strong>${tenant}</strong></p>`}</hgroup>
      ${children}
      <${Failed} error=${state.error} />
      <div class="actions">
        <button type="button" aria-disabled=${state.isBusy} onClick=${close}>${onSubmit ? 'Cancel' : 'Close'}</button>
        ${onSubmit && html`<button class=${danger ? 'primary danger' : 'primary'} aria-disabled=${state.isBusy}>${submit}</button>`}
      </div>
    </form>
  </dialog>`;
}

/** @param {{ label: string, hint?: Child, children?: Child }} props */
export const Field = ({ label, hint, children }) => html`
  <div class="field"><label><span>${label}</span>${children}</label>${hint && html`<small class="muted">${hint}</small>`}</div>
`;

/** Confirms an action, also to screen readers. @param {string} text @param {string} [tenant] The tenant that the action changed. */
export function toast(text, tenant) {
  const note = document.createElement('p');
  note.textContent = text;
  if (tenant) note.append(' ', Object.assign(document.createElement('small'), { textContent: `Tenant ${tenant}` }));
  document.getElementById('toasts')?.append(note);
  setTimeout(() => note.remove(), TOAST_MS);
}
