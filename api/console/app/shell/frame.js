// The navigation, the state of the connection, and the current view.

import { get, query } from '../data/api.js';
import { live, useLive } from '../data/live.js';
import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from '../ui/html.js';
import { Icon } from '../ui/icon.js';
import { Alert, Badge, Empty, Loading, Page } from '../ui/parts.js';
import { Overview } from '../views/overview/index.js';
import { Brand } from './login.js';
import { href, route } from './routes.js';

/** @import { Child, Schemas, ViewProps, Visitor } from '../data/types.js' */
/** @typedef {(props: ViewProps) => Child} View */

/** Returns a view whose code is fetched on first use. @param {() => Promise<View>} load @returns {View} */
const lazy = (load) => (props) => {
  const [{ View, hasFailed }, setState] = useState(/** @type {{ View?: View, hasFailed?: boolean }} */ ({}));
  useEffect(() => void load().then((View) => setState({ View }), () => setState({ hasFailed: true })), []);
  if (View) return html`<${View} ...${props} />`;
  if (!hasFailed) return html`<${Loading} />`;
  return html`<${Alert} tone="danger" title="This view could not be loaded">
    <button onClick=${() => location.reload()}>Reload the page</button>
  <//>`;
};

/** @type {Map<string, { View: View, label?: string }>} */
const VIEWS = new Map([
  ['', { label: 'Overview', View: Overview }],
  ['locks', { label: 'Locks', View: lazy(async () => (await import('../views/locks/index.js')).Locks) }],
  ['lock', { View: lazy(async () => (await import('../views/lock/index.js')).Lock) }],
  ['sessions', { label: 'Sessions', View: lazy(async () => (await import('../views/sessions.js')).Sessions) }],
  ['events', { label: 'Events', View: lazy(async () => (await import('../views/events.js')).Events) }],
  ['licences', { label: 'Licences', View: lazy(async () => (await import('../views/licences/index.js')).Licences) }],
  ['audit', { label: 'Audit log', View: lazy(async () => (await import('../views/audit.js')).Audit) }],
  ['help', { label: 'Help', View: lazy(async () => (await import('../views/help.js')).Help) }],
]);

const NotFound = () =>
  html`<${Page} title="Page not found"><${Empty} title="The console has no such page"><a href=${href('')}>Go to the overview</a><//><//>`;

/** Returns the tenants that an operator can choose. @param {Visitor} visitor @param {string} view */
function useIdentities(visitor, view) {
  const [identities, setIdentities] = useState(/** @type {string[] | undefined} */ (undefined));
  useEffect(() => {
    if (!visitor.operator) return;
    const read = async () => {
      const names = new Set();
      /** @type {Schemas['LicencesPage']} */
      let page = { licences: [], cursor: null };
      do {
        page = await get(`/admin/licences${query({ limit: 1000, cursor: page.cursor })}`);
        for (const licence of page.licences) names.add(licence.identity);
      } while (page.cursor);
      setIdentities([...names]);
    };
    // The next change of the view reads again.
    read().catch(() => setIdentities((old) => old ?? []));
  }, [visitor, view]);
  return identities;
}

function Connection() {
  useLive();
  const tone = /** @type {const} */ ({ Live: 'ok', Connecting: 'neutral', Reconnecting: 'warn' })[live.status];
  return html`<span role="status" aria-label="Connection"><${Badge} tone=${tone}>${live.status}<//></span>`;
}

function Outage() {
  useLive();
  if (live.status !== 'Reconnecting') return null;
  const { id, members = [] } = live.cluster ?? {};
  const others = members.filter((member) => member.id !== id && /^https?:/.test(member.http));
  return html`<div class="outage"><${Alert} tone="warn" title="The data may be out of date">
    ${live.error?.message ?? 'The console is reconnecting.'}
    ${others.length > 0 && html` Other nodes: ${others.map(({ http }) => html`<a href="${http}/console/${location.hash}">${http}</a> `)}`}
  <//></div>`;
}

/** @param {{ visitor: Visitor, onLogOut: () => void }} props */
export function Frame({ visitor, onLogOut }) {
  const [, setVersion] = useState(0);
  const [isMenuOpen, setMenuOpen] = useState(false);
  route.onChange = () => setVersion((version) => version + 1);
  const { view, params } = route;
  const identities = useIdentities(visitor, view);
  route.identity = visitor.operator ? params.get('identity') || route.identity || (identities && (identities[0] ?? 'default')) || '' : '';
  const identity = visitor.identity ?? route.identity;
  // The store starts before the view renders, so that the view reads the right tenant.
  useMemo(() => identity && live.start(visitor, identity), [visitor, identity]);
  useEffect(() => () => live.stop(), []);

  const main = useRef(/** @type {HTMLElement | null} */ (null));
  const page = `${identity} ${view} ${view === 'lock' ? params.get('key') : ''}`;
  useLayoutEffect(() => {
    setMenuOpen(false);
    scrollTo(0, 0);
    if (document.activeElement?.tagName !== 'SELECT') main.current?.focus({ preventScroll: true });
  }, [page]);

  const isAllowed = (/** @type {string} */ name) => name !== 'audit' || visitor.operator;
  const View = (isAllowed(view) && VIEWS.get(view)?.View) || NotFound;
  const section = view === 'lock' ? 'locks' : view;
  const choose = (/** @type {{ target: HTMLSelectElement }} */ event) => location.assign(href(section, { identity: event.target.value }));
  return html`<div class="frame">
    <header class=${isMenuOpen ? 'open' : undefined}>
      <button class="skip" onClick=${() => main.current?.focus()}>Skip to content</button>
      <div class="top">
        <${Brand} />
        <${Connection} />
        <button class="menu" aria-label="Menu" aria-expanded=${isMenuOpen} onClick=${() => setMenuOpen(!isMenuOpen)}><${Icon} name="menu" /></button>
      </div>
      <div class="identity">
        <small class="muted">Tenant</small>
        ${visitor.operator
          ? html`<select aria-label="Tenant" value=${identity} onChange=${choose}>
              ${[...new Set([identity, ...(identities ?? [])])].sort().map((name) => html`<option key=${name} value=${name}>${name}</option>`)}
            </select>`
          : html`<strong>${identity}</strong>${visitor.prefix && html`<small class="muted">Prefix <bdi class="mono">${visitor.prefix}</bdi></small>`}`}
      </div>
      <nav aria-label="Main">
        ${[...VIEWS].map(([name, { label }]) => label && isAllowed(name) &&
          html`<a href=${href(name)} aria-current=${name === section ? 'page' : undefined} onClick=${() => setMenuOpen(false)}>
            <${Icon} name=${name || 'overview'} />${label}
          </a>`)}
      </nav>
      <div class="visitor">
        <small class="muted">${visitor.operator ? `Operator ${visitor.operator}` : 'API key'}</small>
        <button class="small" onClick=${onLogOut}>Log out</button>
      </div>
    </header>
    <main ref=${main} tabindex="-1">
      ${identity ? html`<${View} key=${page} visitor=${visitor} identity=${identity} params=${params} />` : html`<${Loading} />`}
      <${Outage} />
      <div id="toasts" role="status" />
    </main>
  </div>`;
}
