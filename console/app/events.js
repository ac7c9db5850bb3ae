// The live view of lock events.

import { Component } from './preact.js';
import { Table, follow, html } from './parts.js';

const SHOWN_MAX = 200;

export class Events extends Component {
  state = { events: [] };
  #seen = 0;

  componentDidMount() {
    this.stop = follow(this.props.visitor, (event) => {
      if (event.type === 'progress') return;
      const seen = { ...event, number: ++this.#seen, time: new Date().toLocaleTimeString() };
      this.setState(({ events }) => ({ events: [seen, ...events].slice(0, SHOWN_MAX) }));
    });
  }

  componentWillUnmount() {
    this.stop();
  }

  row = ({ number, time, type, identity, key, owner, fencingToken, ticket, reason }) => html`
    <tr key=${number}>
      <td>${time}</td>
      <td>${type.replaceAll('_', ' ')}${reason && `: ${reason.replaceAll('_', ' ')}`}</td>
      <th scope="row">${identity ? `${identity}: ${key}` : (key ?? '–')}</th>
      <td>${owner ?? '–'}</td>
      <td class="number">${fencingToken ?? '–'}</td>
      <td class="number">${ticket ?? '–'}</td>
    </tr>
  `;

  render(_, { events }) {
    return html`<${Table}
      caption="Events since this view was opened, newest first"
      head=${['Time', 'Event', 'Lock', 'Owner', 'Token', 'Ticket']}
      rows=${events.map(this.row)}
      empty="No events yet."
    />`;
  }
}
