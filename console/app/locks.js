// The locks view: holders, waiters, forced release and eviction.

import { call, get } from './api.js';
import { Live, Table, Trouble, duration, follow, html } from './parts.js';

/** Returns the API path of the visitor's `locks` or `waiters`. An operator selects the identity. */
const base = (visitor, identity, collection = 'locks') =>
  visitor.operator ? `/admin/${collection}/${encodeURIComponent(identity)}` : `/v1/${collection}`;

/** Returns the URL for one lock. Its key is in the query, because proxies rewrite paths. */
const at = ({ visitor, identity, name }, collection, rest = '') =>
  `${base(visitor, identity, collection)}${rest}?key=${encodeURIComponent(name)}`;

function share({ mode, permits, limit, holderCount }) {
  if (limit) return `${permits} of ${limit} permits`;
  return mode === 'shared' ? `shared by ${holderCount}` : 'exclusive';
}

const heldFor = (lock) => (lock.heldFor === undefined ? '–' : duration(lock.heldFor));

/** One lock, with its queue. */
class Lock extends Live {
  every = 1000;

  async read() {
    const waiting = get(`${at(this.props, 'waiters')}&limit=100`);
    const lock = await get(at(this.props, 'locks')).catch((error) => {
      if (error.code !== 'lock_not_found') throw error;
    });
    return { lock, waiters: (await waiting).waiters };
  }

  release = (event) => {
    event.preventDefault();
    const form = new FormData(event.target);
    const query = new URLSearchParams({ fencingToken: this.state.token, reason: form.get('reason') });
    event.target.reset();
    this.setState({ token: undefined });
    void this.act(() => call('DELETE', `${at(this.props, 'locks')}&${query}`));
  };

  /**
   * Pins the holder shown at the first input, because another client may get the lock meanwhile.
   */
  input = ({ target, currentTarget }) => {
    if (target.name === 'token' || this.state.token === undefined) {
      this.setState({ token: Number(currentTarget.elements.token.value) });
    }
  };

  waiter = ({ ticket, owner, waited, connected, mode, permits }) => {
    const evict = () => call('DELETE', at(this.props, 'waiters', `/${ticket}`));
    return html`
      <tr key=${ticket}>
        <th scope="row">${owner ?? `ticket ${ticket}`}</th>
        <td>${duration(waited)}</td>
        <td>${permits ? `${permits} permits` : (mode ?? 'exclusive')}</td>
        <td>${connected ? 'yes' : 'no'}</td>
        <td><button onClick=${() => this.act(evict)}>Evict<span class="hidden"> ${owner ?? ticket}</span></button></td>
      </tr>
    `;
  };

  holder = (holder, token) => html`
    <option key=${holder.fencingToken} value=${holder.fencingToken} selected=${holder.fencingToken === token}>
      ${`\u2068${holder.owner ?? 'an unnamed client'}\u2069, token ${holder.fencingToken}`}
    </option>
  `;

  render({ name, onClose }, { lock, waiters, error, failed, done, token }) {
    const holders = lock ? (lock.holders ?? [lock]) : [];
    const isGone = token !== undefined && holders.every((one) => one.fencingToken !== token);
    const pattern = name.replace(/[\\^$.*+?()[\]{}|/]/g, '\\$&');
    return html`
      <section aria-label=${`Lock ${name}`} class="lock">
        <h2><bdi>${name}</bdi> <button onClick=${onClose}>Close</button></h2>
        <${Trouble} error=${failed ?? error} />
        ${done?.released && html`<p role="status">Released.</p>`}
        ${lock
          ? html`
              <p>
                Held by <bdi>${lock.owner ?? 'an unnamed client'}</bdi>, ${share(lock)}, for another
                ${' '}${duration(lock.expiresIn)} ${lock.released ? 'although it was released' : 'unless it is extended'}.
              </p>
              ${lock.apiKey && html`<p>Acquired ${heldFor(lock)} ago, with the API key ${lock.apiKey}.</p>`}
              ${lock.keys && html`<p>Held together: ${lock.keys.map((key, at) => html`${at > 0 && ', '}<bdi>${key}</bdi>`)}</p>`}
              ${lock.metadata && html`<pre>${JSON.stringify(lock.metadata, null, 2)}</pre>`}
            `
          : waiters && html`<p>The lock is free.</p>`}
        ${waiters &&
        html`<${Table}
          caption="Queue"
          head=${['Owner', 'Waited', 'Mode', 'Connected', 'Actions']}
          rows=${waiters.map(this.waiter)}
          empty="No waiters."
        />`}
        ${holders.length > 0 &&
        html`
          <form onSubmit=${this.release} onInput=${this.input}>
            <h3>Force release</h3>
            <p>The holder may keep working until it detects the release. Stop the holder first.</p>
            <label>Holder <select name="token" disabled=${isGone}>
              ${holders.map((one) => this.holder(one, token ?? lock.fencingToken))}
            </select></label>
            ${isGone &&
            html`<p role="alert" class="trouble">
              The holder with token ${token} has lost the lock.
              ${' '}<button type="button" onClick=${() => this.setState({ token: lock.fencingToken })}>Select the current holder</button>
            </p>`}
            <label>Reason (shown to the holder) <input name="reason" required maxlength="200" /></label>
            <label>To confirm, type the name of the lock
              <input name="name" required pattern=${pattern} autocomplete="off" title="The name of the lock" />
            </label>
            <button class="danger" disabled=${isGone}>Release</button>
          </form>
        `}
      </section>
    `;
  }
}

export class Locks extends Live {
  state = { prefix: '', identity: '' };

  componentDidMount() {
    super.componentDidMount();
    this.stop = follow(this.props.visitor, ({ type }) => {
      if (type !== 'progress') this.refreshSoon();
    });
  }

  componentWillUnmount() {
    super.componentWillUnmount();
    this.stop();
  }

  async read() {
    const { visitor } = this.props;
    let { identity, identities } = this.state;
    if (visitor.operator) {
      const { licences } = await get('/admin/licences?limit=1000');
      identities = [...new Set(licences.map((licence) => licence.identity))].sort();
      identity ||= identities[0] ?? '';
      if (!identity) return { identities, locks: [] };
    }
    const query = new URLSearchParams({ limit: '200', prefix: this.state.prefix });
    if (!this.state.prefix) query.delete('prefix');
    const { locks, cursor } = await get(`${base(visitor, identity)}?${query}`);
    return { identity, identities, locks, hasMore: Boolean(cursor) };
  }

  choose = (state) => {
    this.setState(state, this.refresh);
  };

  row = (lock) => html`
    <tr key=${lock.key}>
      <th scope="row"><button class="link" onClick=${() => this.setState({ open: lock.key })}>${lock.key}</button></th>
      <td>${lock.owner ?? '–'}</td>
      <td>${lock.apiKey ?? '–'}</td>
      <td>${lock.released ? 'released' : share(lock)}</td>
      <td class="number">${heldFor(lock)}</td>
      <td class="number">${duration(lock.expiresIn)}</td>
      <td class="number">${lock.waiting}</td>
      <td class="number">${lock.fencingToken}</td>
    </tr>
  `;

  render({ visitor }, { locks, prefix, identity, identities, hasMore, open, error }) {
    return html`
      <form class="filter" onSubmit=${(event) => event.preventDefault()}>
        ${visitor.operator &&
        html`<label>Identity
          <select value=${identity} onChange=${(event) => this.choose({ identity: event.target.value, open: undefined })}>
            ${identities?.map((one) => html`<option value=${one}>${one}</option>`)}
          </select>
        </label>`}
        <label>Name prefix
          <input value=${prefix} onInput=${(event) => this.choose({ prefix: event.target.value })} />
        </label>
      </form>
      <${Trouble} error=${error} />
      ${locks &&
      html`<${Table}
        caption="Held locks"
        head=${['Lock', 'Holder', 'API key', 'Mode', 'Held for', 'Lease left', 'Waiting', 'Token']}
        rows=${locks.map(this.row)}
        empty="No locks are held."
      />`}
      ${hasMore && html`<p>More locks are held. Enter a name prefix to narrow the list.</p>`}
      ${open &&
      html`<${Lock}
        key=${`${identity} ${open}`}
        visitor=${visitor}
        identity=${identity}
        name=${open}
        onClose=${() => this.setState({ open: undefined })}
      />`}
    `;
  }
}
