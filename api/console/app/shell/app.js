// Decides between the log-in and the console.

import { call, get, logIn, retry } from '../data/api.js';
import { toast } from '../ui/dialog.js';
import { html, useEffect, useState } from '../ui/html.js';
import { Failed, Loading } from '../ui/parts.js';
import { Frame } from './frame.js';
import { Brand, LogIn } from './login.js';
import { takeTicket } from './routes.js';

/** @import { Failure } from '../data/api.js' */
/** @import { Visitor } from '../data/types.js' */

const RETRY_MS = 2000;

export function App() {
  const [{ visitor, reason, error }, setState] = useState(
    /** @type {{ visitor?: Visitor | null, reason?: string, error?: Failure }} */ ({}),
  );
  const onVisitor = (/** @type {Visitor | null} */ visitor) => setState({ visitor });
  useEffect(() => {
    logIn.addEventListener('ended', (event) => {
      const reason = /** @type {CustomEvent<string>} */ (event).detail;
      setState((old) => (old.visitor ? { visitor: null, reason } : old));
    });
    const resume = (/** @type {Failure | undefined} */ refusal) =>
      get('/console/session').then(onVisitor, (/** @type {Failure} */ error) => {
        setState(error.isTransient ? { error } : { visitor: null, error: refusal });
        if (error.isTransient) setTimeout(resume, RETRY_MS, refusal);
      });
    const redeem = () => {
      const ticket = takeTicket();
      if (ticket) setState({});
      return ticket && retry(() => call('POST', '/console/session', { ticket })).then(onVisitor, resume);
    };
    // A link that is pasted into an open console changes only the fragment.
    addEventListener('hashchange', redeem);
    if (!redeem()) void resume(undefined);
  }, []);
  const logOut = () =>
    retry(() => call('DELETE', '/console/session')).then(
      () => onVisitor(null),
      (failure) => toast(`You are still logged in. ${failure.message}`),
    );
  if (visitor) return html`<${Frame} visitor=${visitor} onLogOut=${logOut} />`;
  if (visitor === null) return html`<${LogIn} reason=${reason} error=${error} onVisitor=${onVisitor} />`;
  return html`<main class="log-in">
    <h1><${Brand} /></h1>
    ${error ? html`<${Failed} title="Reconnecting" error=${error} />` : html`<${Loading} />`}
  </main>`;
}
