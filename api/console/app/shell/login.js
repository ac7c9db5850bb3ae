import { SESSION, call, retry } from '../data/api.js';
import { Field } from '../ui/dialog.js';
import { html, useEffect, useRef, useState } from '../ui/html.js';
import { Icon } from '../ui/icon.js';
import { Alert, Failed } from '../ui/parts.js';

/** @import { Visitor } from '../data/types.js' */

export const Brand = () => html`<span class="brand"><${Icon} name="locks" />Evermind</span>`;

/** @param {{ reason?: string, error?: Error, onVisitor: (visitor: Visitor) => void }} props */
export function LogIn({ reason, error, onVisitor }) {
  const [state, setState] = useState(/** @type {{ isBusy?: boolean, error?: Error }} */ ({ error }));
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  useEffect(() => {
    document.title = 'Log in · Evermind';
    input.current?.focus();
  }, []);
  const send = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const secret = input.current?.value;
    setState({ isBusy: true });
    retry(() => call('POST', SESSION, { secret })).then(onVisitor, (error) => setState({ error }));
  };
  return html`<main class="log-in">
    <${Brand} />
    <form class="card" onSubmit=${send}>
      <h1>Log in to the console</h1>
      ${reason && html`<${Alert} tone="warn" title="You were logged out">${reason}<//>`}
      <${Field} label="API key or admin token" hint="An API key shows the locks of its tenant. An admin token shows the whole cluster.">
        <input ref=${input} name="secret" type="password" required autocomplete="current-password" />
      <//>
      <${Failed} title="The log-in failed" error=${state.error} />
      <button class="primary" aria-disabled=${state.isBusy}>Log in</button>
    </form>
    <p class="muted">Or run <code>evermind console</code>, which logs you in.</p>
  </main>`;
}
