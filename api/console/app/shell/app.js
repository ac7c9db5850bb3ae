// Decides between the log-in and the console.

import { SESSION, call, get, logIn, retry } from '../data/api.js';
import { toast } from '../ui/dialog.js';
import { html, useEffect, useState } from '../ui/html.js';
import { Failed, Loading } from '../ui/parts.js';
import { Frame } from './frame.js';
import { Brand, LogIn } from './login.js';
import { takeTicket } from './routes.js';

/** @import { Failure } from '../data/api.js' */
/** @import { Visitor } from '../data/types.js' */

const RETRY_MS = 2000;
/** Announces a new cookie to the other tabs. They may have seen the end of the old log-in before it arrived. */
const tabs = new BroadcastChannel('log-in');
/** Counts the log-ins and the checks of the cookie, so that a late response cannot replace a newer one. */
let turn = 0;

/** `error` is the failure of a log-in, or of the check of the cookie. @typedef {{ visitor?: Visitor | null, reason?: string, error?: Failure }} State */

export function App() {
  const [{ visitor, reason, error }, setState] = useState(/** @type {State} */ ({}));
  const onVisitor = (/** @type {Visitor | null} */ visitor) => {
    turn++;
    setState({ visitor });
    tabs.postMessage(null);
  };
  useEffect(() => {
    // The log-in has ended, or another tab has replaced it.
    let checks = 0;
    const check = async () => {
      const own = ++turn;
      checks++;
      /** @type {State | undefined} */
      const next = await get(SESSION).then(
        (visitor) => ({ visitor }),
        (/** @type {Failure} */ error) => (error.isTransient ? undefined : { visitor: null, reason: error.message }),
      );
      checks--;
      if (!next || own !== turn) return;
      setState((old) => (old.visitor === undefined || JSON.stringify(old.visitor) === JSON.stringify(next.visitor) ? old : next));
    };
    logIn.addEventListener('refused', () => checks === 0 && check());
    tabs.addEventListener('message', check);
    const resume = (/** @type {Failure | undefined} */ refusal) =>
      get(SESSION).then((visitor) => setState({ visitor, error: refusal }), (/** @type {Failure} */ error) => {
        setState(error.isTransient ? { error } : { visitor: null, error: refusal ?? (error.code === 'unauthorized' ? undefined : error) });
        if (error.isTransient) setTimeout(resume, RETRY_MS, refusal);
      });
    const redeem = () => {
      const ticket = takeTicket();
      if (ticket) setState({});
      return ticket && retry(() => call('POST', SESSION, { ticket })).then(onVisitor, resume);
    };
    // A link that is pasted into an open console changes only the fragment.
    addEventListener('hashchange', redeem);
    if (!redeem()) void resume(undefined);
  }, []);
  const logOut = () =>
    retry(() => call('DELETE', SESSION)).then(
      () => onVisitor(null),
      (failure) => toast(`You are still logged in. ${failure.message}`),
    );
  if (visitor) return html`<${Frame} visitor=${visitor} linkError=${error} onLogOut=${logOut} />`;
  if (visitor === null) return html`<${LogIn} reason=${reason} error=${error} onVisitor=${onVisitor} />`;
  return html`<main class="log-in">
    <h1><${Brand} /></h1>
    ${error ? html`<${Failed} title="Reconnecting" error=${error} />` : html`<${Loading} />`}
  </main>`;
}
