// The navigation, the state of the connection, and the current view.

import { query } from '../data/api.js';
import { live, useLive } from '../data/live.js';
import { readings, useReading } from '../data/read.js';
import { ago, list, visible } from '../ui/format.js';
import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from '../ui/html.js';
import { Icon } from '../ui/icon.js';
import { Alert, Badge, Empty, Loading, Page } from '../ui/parts.js';
import { Missing } from '../ui/reading.js';
import { nameOf } from '../views/overview/cluster.js';
import { Overview } from '../views/overview/index.js';
import { Brand } from './login.js';
import { href, route, setParams } from './routes.js';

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

/** These views work for a user who may not read locks. */
const WITHOUT_LOCKS = ['licences', 'audit', 'help'];
/** These views show the live store. The others read their own data. */
const FROM_STORE = ['', 'locks'];
const TENANTS_MS = 30_000;
const TENANT_NAME = /^[\w-]{1,64}$/;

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

/** Reads the tenants that an operator can choose. The node's own copy needs no leader. @param {Visitor} visitor */
const useTenants = (visitor) => useReading(visitor.operator, async ({ get }) => {
  /** @type {Set<string>} */
  const names = new Set();
  /** @type {Schemas['LicencesPage']} */
  let page = { licences: [], cursor: null };
  do {
    page = await get(`/admin/licences${query({ consistency: 'stale', limit: 1000, cursor: page.cursor })}`);
    for (const licence of page.licences) names.add(licence.identity);
  } while (page.cursor);
  return [...names];
}, TENANTS_MS);

function Connection() {
  const { state, error } = useLive().table;
  const [tone, text] = state === 'current' ? ['ok', 'Live'] : state === 'refused' ? ['danger', 'Refused'] : error ? ['warn', 'Reconnecting'] : ['neutral', 'Connecting'];
  return html`<span role="status" aria-label="Connection"><${Badge} tone=${tone}>${text}<//></span>`;
}

/** Tells the age of the oldest stale data on the page, and the cause. @param {{ view: string, tenants: ReturnType<typeof useTenants> }} props */
function Outage({ view, tenants }) {
  const { cluster, deadlocks, table } = useLive();
  /** @type {Set<unknown>} */
  const unseen = new Set([tenants, ...(FROM_STORE.includes(view) ? [] : [cluster, deadlocks, table])]);
  const [stale] = [...readings].filter((reading) => reading.state === 'stale' && !unseen.has(reading)).sort((a, b) => a.at - b.at);
  const { id, leader, members = [] } = cluster.data ?? {};
  // Behind a load balancer, other nodes may still serve the page.
  const isLeaderless = cluster.state === 'current' && leader === null && table.state !== 'current';
  const error = stale?.error ?? (table.state === 'none' ? table.error : undefined);
  if (!error && !isLeaderless) return null;
  const down = cluster.state === 'current' ? members.filter(({ state }) => state === 'unreachable') : [];
  const others = members.filter((member) => member.id !== id && !down.includes(member) && /^https?:/.test(member.http));
  return html`<div class="outage"><${Alert} tone="warn" title=${isLeaderless ? 'No leader' : stale ? 'The data is out of date' : 'No data yet'}>
    ${stale && `This page shows the state of ${ago(stale.at)}. `}
    ${isLeaderless ? 'This node cannot read or grant locks.' : error?.message}
    ${down.length > 0 && ` Down: ${list(down.map(nameOf))}.`}
    ${others.length > 0 && html` Other nodes: ${others.map(({ http }) => html`<a href="${http}/console/${location.hash}">${http}</a> `)}`}
  <//></div>`;
}

/** @param {{ named: string, own: string, onLogOut: () => void }} props */
const OtherTenant = ({ named, own, onLogOut }) => html`<${Page} title="Another tenant">
  <${Alert} tone="warn" title=${html`This page belongs to the tenant <bdi>${named}</bdi>`}>
    This browser is logged in to the tenant <strong>${own}</strong>, whose locks are separate even if their keys are equal. All tabs share one log-in.
    <p class="remedy"><a href=${href('')}>Go to the overview of ${own}</a><button class="small" onClick=${onLogOut}>Log in with another key</button></p>
  <//>
<//>`;

/** @param {{ name: string, children?: Child }} props */
const NoTenant = ({ name, children }) => html`<${Alert} tone="warn" title=${html`No licence has the tenant <bdi>${visible(name)}</bdi>`}>${children}<//>`;

/** Replaces a view that could only repeat the refusal. @param {{ children: Child }} props */
function IfReadable({ children }) {
  const { table } = useLive();
  return table.state === 'refused' ? html`<${Page} title="No access"><${Missing} of=${table} refusal="This log-in cannot read the locks" /><//>` : children;
}

/** `linkError` is the failure of a login link that left an earlier log-in in place. @param {{ visitor: Visitor, linkError?: Error, onLogOut: () => void }} props */
export function Frame({ visitor, linkError, onLogOut }) {
  const [, setVersion] = useState(0);
  const [isMenuOpen, setMenuOpen] = useState(false);
  route.onChange = () => setVersion((version) => version + 1);
  const { view, params } = route;
  const tenants = useTenants(visitor);
  const identities = tenants.data;
  const first = identities && (identities[0] ?? 'default');
  const named = params.get('identity');
  route.identity = visitor.identity ?? (named || route.identity || first || '');
  const { identity } = route;
  // The store starts before the view renders, so that the view reads the right tenant.
  useMemo(() => identity && live.start(visitor, identity), [visitor, identity]);
  useEffect(() => () => live.stop(), []);
  // A copy of the URL must name the tenant too.
  useLayoutEffect(() => {
    if (identity && !named && VIEWS.has(view)) setParams({ identity });
  });

  const main = useRef(/** @type {HTMLElement | null} */ (null));
  const page = `${identity} ${view} ${view === 'lock' ? params.get('key') : ''}`;
  useLayoutEffect(() => {
    tenants.reload();
    setMenuOpen(false);
    scrollTo(0, 0);
    if (document.activeElement?.tagName !== 'SELECT') main.current?.focus({ preventScroll: true });
  }, [page]);

  const guessed = useRef('');
  const isGuess = visitor.operator && !named && view === 'lock' && params.get('key');
  guessed.current = isGuess || guessed.current === page ? page : '';
  // The server shows an operator every lock of an unknown tenant as free.
  const isUnknown = visitor.operator ? identities?.includes(identity) === false : Boolean(named && !TENANT_NAME.test(named));
  const needsTenant = !visitor.operator || (!WITHOUT_LOCKS.includes(view) && identity !== first);

  const isAllowed = (/** @type {string} */ name) => name !== 'audit' || visitor.operator;
  const View = (isAllowed(view) && VIEWS.get(view)?.View) || NotFound;
  const section = view === 'lock' ? 'locks' : view;
  // Another tab can replace the log-in with one that reads other locks of the same tenant.
  const content = html`<${View} key=${JSON.stringify([visitor, page])} visitor=${visitor} identity=${identity} params=${params} />`;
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
          : html`<strong>${identity}</strong>${visitor.prefix && html`<small class="muted">Prefix <bdi class="mono">${visible(visitor.prefix)}</bdi></small>`}`}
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
      ${linkError && html`<${Alert} tone="danger" title="The login link did not work">
        You are still logged in ${visitor.operator ? `as the operator ${visitor.operator}` : `with an API key of the tenant ${identity}`}. <span class="sentence">${linkError.message}</span>
      <//>`}
      ${guessed.current === page && identities && identities.length > 1 && html`<${Alert} tone="warn" title="This link names no tenant">
        The page shows the lock of the tenant <strong>${identity}</strong>. Another tenant may have a lock with the same key.
      <//>`}
      ${isUnknown && !needsTenant && html`<${NoTenant} name=${identity} />`}
      ${!identity || (visitor.operator && needsTenant && !identities) ? html`<${Missing} of=${tenants} />`
        : isUnknown && needsTenant ? html`<${Page} title=${VIEWS.get(section)?.label ?? 'Page not found'}><${NoTenant} name=${named ?? identity}>
            Check the link for a typing error or a space${visitor.operator && ', or choose a tenant in the menu'}.
          <//><//>`
        : named && named !== identity ? html`<${OtherTenant} named=${named} own=${identity} onLogOut=${onLogOut} />`
        : WITHOUT_LOCKS.includes(view) ? content : html`<${IfReadable}>${content}<//>`}
      <${Outage} view=${view} tenants=${tenants} />
      <div id="toasts" role="status" />
    </main>
  </div>`;
}
