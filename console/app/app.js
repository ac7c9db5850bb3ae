// The page: log-in, navigation, and handling of an unreachable node.

import { call, get, watchNode } from './api.js';
import { Audit } from './audit.js';
import { Cluster } from './cluster.js';
import { Events } from './events.js';
import { Licences } from './licences.js';
import { Locks } from './locks.js';
import { Trouble, html } from './parts.js';
import { Component, render } from './preact.js';

/** The views, by URL fragment. */
const VIEWS = {
  locks: ['Locks', Locks],
  cluster: ['Cluster', Cluster],
  events: ['Events', Events],
  licences: ['Licences and keys', Licences],
  audit: ['Audit log', Audit],
};

/** Interval between checks whether an unreachable node has recovered, in ms. */
const RETRY = 2000;

class App extends Component {
  state = { view: this.chosen(), isUp: true, others: [] };

  chosen() {
    const name = location.hash.slice(1);
    return name in VIEWS ? name : 'locks';
  }

  async componentDidMount() {
    addEventListener('hashchange', () => this.setState({ view: this.chosen() }));
    watchNode((isUp, isKnown) => {
      if (!isKnown && this.state.visitor) this.setState({ visitor: null });
      if (isUp === this.state.isUp) return;
      this.setState({ isUp });
      if (!isUp) this.retry();
    });
    await this.start();
  }

  /** Loads the logged-in user and the addresses of the other nodes. */
  async start() {
    const visitor = await get('/console/session').catch(() => null);
    this.setState({ visitor });
    if (visitor) this.know(await get(visitor.operator ? '/admin/cluster' : '/v1/cluster'));
  }

  know = ({ id, members }) => {
    const others = members.filter((member) => member.id !== id && member.http);
    this.setState({ others: others.map((member) => member.http) });
  };

  retry() {
    setTimeout(async () => {
      await get('/livez').catch(() => undefined);
      if (!this.state.isUp) this.retry();
      // A restarted node has lost its log-ins.
      else await this.start();
    }, RETRY);
  }

  logIn = async (event) => {
    event.preventDefault();
    const secret = new FormData(event.target).get('secret');
    try {
      const visitor = await call('POST', '/console/session', { secret });
      this.setState({ visitor, error: undefined });
      await this.start();
    } catch (error) {
      this.setState({ error });
    }
  };

  logOut = async () => {
    await call('DELETE', '/console/session').catch(() => undefined);
    this.setState({ visitor: null });
  };

  gone() {
    const { others } = this.state;
    return html`
      <div role="alert" class="gone">
        <p>This node is not responding. The cluster may still be available. The data below is stale.</p>
        ${others.length > 0 &&
        html`<p>Continue at ${others.map((http) => html`<a key=${http} href=${`${http}/console/`}>${http}</a> `)}</p>`}
      </div>
    `;
  }

  welcome() {
    return html`
      <main class="welcome">
        <h1>Evermind</h1>
        <form onSubmit=${this.logIn}>
          <label>API key or admin token
            <input name="secret" type="password" required autofocus autocomplete="current-password" />
          </label>
          <button>Log in</button>
          <${Trouble} error=${this.state.error} />
          <p>An API key shows the locks of its team, an admin token the whole cluster.</p>
        </form>
      </main>
    `;
  }

  render(_, { visitor, view, isUp }) {
    if (visitor === undefined) return isUp ? null : this.gone();
    if (visitor === null) return html`${!isUp && this.gone()}${this.welcome()}`;
    const [title, View] = VIEWS[view];
    const names = Object.keys(VIEWS).filter((name) => name !== 'audit' || visitor.operator);
    return html`
      <header>
        <strong>Evermind</strong>
        <nav aria-label="Views">
          ${names.map(
            (name) => html`<a key=${name} href=${`#${name}`} aria-current=${name === view ? 'page' : undefined}>${VIEWS[name][0]}</a>`,
          )}
        </nav>
        <span>${visitor.operator ? `operator ${visitor.operator}` : `team ${visitor.identity}`}</span>
        <button onClick=${this.logOut}>Log out</button>
      </header>
      ${!isUp && this.gone()}
      <main>
        <h1>${title}</h1>
        <${View} key=${view} visitor=${visitor} onCluster=${this.know} />
      </main>
    `;
  }
}

render(html`<${App} />`, document.getElementById('app'));
