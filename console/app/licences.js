// The licences view: usage, retry costs, advice, and creation of API keys.

import { call, get } from './api.js';
import { Live, Table, Trouble, date, html } from './parts.js';

export class Licences extends Live {
  async read() {
    if (!this.props.visitor.operator) {
      // An API key with a prefix may not read the costs of all locks.
      const read = Promise.all([get('/v1/optimize?goal=cost'), get('/v1/stats/keys?limit=1000')]);
      return read
        .then(([{ settings }, { keys }]) => ({ settings, keys }))
        .catch((error) => {
          if (error.status !== 403) throw error;
        });
    }
    const { licences, cursor } = await get('/admin/licences?limit=200');
    const limited = licences.filter(({ limit, period }) => limit !== null && period !== 'none');
    const usage = await Promise.all(limited.map(({ id }) => get(`/admin/licences/${id}/usage`)));
    const forecasts = new Map(limited.map(({ id }, index) => [id, usage[index].forecast]));
    return { licences, forecasts, hasMore: Boolean(cursor) };
  }

  create = (event) => {
    event.preventDefault();
    const form = new FormData(event.target);
    const body = { licenceKey: form.get('licence') };
    if (form.get('name')) body.name = form.get('name');
    event.target.reset();
    void this.act(() => call('POST', '/api-key', body));
  };

  row = ({ id, name, identity, status, used, limit, expires, apiKeys }) => {
    const forecast = this.state.forecasts.get(id);
    return html`
      <tr key=${id}>
        <th scope="row">${name}</th>
        <td>${identity}</td>
        <td>${status}</td>
        <td>
          ${used.toLocaleString()}${limit !== null && ` of ${limit.toLocaleString()}`}
          ${limit !== null &&
          html`<progress max=${limit || 1} value=${Math.min(used, limit)} aria-label=${`Usage of ${name}`}></progress>`}
        </td>
        <td class="number">${forecast == null ? '–' : forecast.toLocaleString()}</td>
        <td>${expires ? date(expires) : 'never'}</td>
        <td class="number">${apiKeys}</td>
      </tr>
    `;
  };

  cost = ({ retryAttempts, retryDelay, retryJitter, waits, refused, attempts, advised }) => html`
    <tr key=${`${retryAttempts} ${retryDelay} ${retryJitter}`}>
      <th scope="row">${retryAttempts} × ${retryDelay} ms${retryJitter > 0 && ` + up to ${retryJitter} ms jitter`}</th>
      <td class="number">${waits.toLocaleString()}</td>
      <td class="number">${refused.toLocaleString()}</td>
      <td class="number">${attempts.toLocaleString()}</td>
      <td>${advised.retryAttempts} × ${advised.retryDelay} ms</td>
      <td class="number">${advised.attempts.toLocaleString()}</td>
    </tr>
  `;

  advice = ({ key, lease, window, advice }) =>
    advice.map(
      ({ setting, value, confidence, why }) => html`
        <tr key=${`${setting} ${key}`}>
          <th scope="row">${key}</th>
          <td>${setting}</td>
          <td>${{ lease: `${lease} ms`, window: `${window} ms` }[setting] ?? 'one key'}</td>
          <td>${value === null ? 'several keys' : `${value} ms`}</td>
          <td>${confidence}</td>
          <td>${why}</td>
        </tr>
      `,
    );

  use = ({ key, acquires, holds, waits }) => {
    // One scale for the row, so that its waits can be compared with its holds.
    const times = [holds.p50, holds.p99, waits.p50, waits.p99];
    const max = Math.max(1, ...times);
    const bar = (ms) => html`${ms.toLocaleString()} ms<progress max=${max} value=${ms} aria-hidden="true"></progress>`;
    return html`
      <tr key=${key}>
        <th scope="row">${key}</th>
        <td class="number">${acquires.toLocaleString()}</td>
        ${times.map((ms) => html`<td>${ms === null ? 'unknown' : bar(ms)}</td>`)}
      </tr>
    `;
  };

  render({ visitor }, { licences, settings, keys, hasMore, error, failed, done }) {
    return html`
      <${Trouble} error=${failed ?? error} />
      ${visitor.operator &&
      licences &&
      html`<${Table}
        caption="Licences"
        head=${['Name', 'Identity', 'Status', 'Attempts in this period', 'Forecast for this period', 'Expires', 'API keys']}
        rows=${licences.map(this.row)}
        empty="There are no licences."
      />`}
      ${hasMore && html`<p>There are more: <code>evermind licences list</code> shows them all.</p>`}
      ${settings &&
      html`<${Table}
        caption="Cost of waits at this node, compared with fewer, longer retries"
        head=${['Retries', 'Waits', 'Refused', 'Attempts charged', 'Recommended retries', 'Estimated attempts']}
        rows=${settings.map(this.cost)}
        empty="No request has waited in the last hour."
      />`}
      ${keys &&
      html`<${Table}
        caption="Locks whose settings do not fit their use"
        head=${['Lock', 'Setting', 'Current', 'Recommended', 'Confidence', 'Reason']}
        rows=${keys.flatMap(this.advice)}
        empty="No advice yet. Advice needs 200 acquires of a lock within 15 minutes."
      />`}
      ${keys &&
      html`<${Table}
        caption="Holds and waits of the 20 busiest locks"
        head=${['Lock', 'Acquires', 'Hold, median', 'Hold, p99', 'Wait, median', 'Wait, p99']}
        rows=${keys.slice(0, 20).map(this.use)}
        empty="No lock was used in the last 15 minutes."
      />`}
      <form onSubmit=${this.create}>
        <h2>Create an API key</h2>
        <label>Licence key <input name="licence" type="password" required autocomplete="off" /></label>
        <label>Display name <input name="name" maxlength="128" /></label>
        <button>Create</button>
      </form>
      ${done?.apiKey && html`<p role="status">The new key, which is shown only once: <code>${done.apiKey}</code></p>`}
    `;
  }
}
