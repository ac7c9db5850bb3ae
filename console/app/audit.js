// The audit log view.

import { get } from './api.js';
import { Live, Table, Trouble, date, html } from './parts.js';

export class Audit extends Live {
  async read() {
    return get('/admin/audit?limit=200');
  }

  row = ({ id, time, by, action, details, outcome, address }) => html`
    <tr key=${id}>
      <td>${date(time)}</td>
      <th scope="row">${by}</th>
      <td>${action}</td>
      <td>${details}</td>
      <td>${outcome ?? 'unknown'}</td>
      <td>${address}</td>
    </tr>
  `;

  render(_, { events, error }) {
    return html`
      <${Trouble} error=${error} />
      ${events &&
      html`<${Table}
        caption="The newest 200 changes"
        head=${['Time', 'Actor', 'Action', 'Details', 'Outcome', 'Address']}
        rows=${events.map(this.row).reverse()}
        empty="The audit log is empty."
      />`}
    `;
  }
}
