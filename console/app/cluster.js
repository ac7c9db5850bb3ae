// The cluster view: leader, members and failure tolerance.

import { call, get } from './api.js';
import { Live, Table, Trouble, duration, html } from './parts.js';

/** A member that has been silent for longer than this, in ms, counts as down. */
const SILENCE_MAX = 3000;

/** Returns the name of the node `id`, or `node-ID` if it has none. */
const nameOf = (members, id) => members.find((member) => member.id === id)?.name || `node-${id}`;

/** Returns the start of a sentence about the node `id`. */
const label = (members, id) => `Node ${id} (${nameOf(members, id)})`;

/** Describes the leader and, on the leader, the number of voters that may still fail. */
function tolerance({ members, id, leader }) {
  const voters = members.filter((member) => member.voter);
  const majority = Math.floor(voters.length / 2) + 1;
  if (!leader) return `${label(members, id)} reports no leader: locks cannot be granted.`;
  if (leader !== id) return `${label(members, leader)} is the leader. Its console shows which nodes respond.`;
  const there = voters.filter(({ id: other, silenceMs }) => other === id || (silenceMs ?? Infinity) < SILENCE_MAX);
  const spare = there.length - majority;
  const nodes = `${label(members, id)} is the leader. ${there.length} of ${voters.length} voters are responding`;
  if (spare < 0) return `${nodes}: locks cannot be granted.`;
  return spare > 0 ? `${nodes}: ${spare} more may fail.` : `${nodes}: one more failure causes an outage.`;
}

export class Cluster extends Live {
  every = 1000;

  async read() {
    const cluster = await get(this.props.visitor.operator ? '/admin/cluster' : '/v1/cluster');
    this.props.onCluster(cluster);
    return { cluster };
  }

  row = (member) => {
    const { cluster } = this.state;
    const { id, voter, wanted, version, lag, silenceMs, region, http } = member;
    const isLeader = id === cluster.leader;
    const role = isLeader ? 'leader' : voter ? 'voter' : wanted === 'voter' ? 'joining' : wanted;
    const lead = () => call('POST', '/admin/cluster/leader', { node: id });
    const canLead = this.props.visitor.operator && voter && !isLeader;
    return html`
      <tr key=${id}>
        <th scope="row">${nameOf(cluster.members, id)}</th>
        <td class="number">${id}</td>
        <td>${silenceMs >= SILENCE_MAX && !isLeader ? `${role}, down` : role}</td>
        <td><a href=${`${http}/console/`}>${http}</a></td>
        <td>${version || '–'}</td>
        <td>${region || '–'}</td>
        <td class="number">${lag ?? '–'}</td>
        <td class="number">${silenceMs == null ? '–' : duration(silenceMs)}</td>
        <td>${canLead && html`<button onClick=${() => this.act(lead)}>Make leader</button>`}</td>
      </tr>
    `;
  };

  render({ visitor }, { cluster, error, failed, done }) {
    if (!cluster) return html`<${Trouble} error=${error} />`;
    const token = () => call('POST', '/admin/cluster/tokens', {});
    return html`
      <p class="status">${tolerance(cluster)}</p>
      <${Trouble} error=${failed ?? error} />
      <${Table}
        caption=${`Members, as reported by ${nameOf(cluster.members, cluster.id)}`}
        head=${['Node', 'Id', 'Role', 'Address', 'Version', 'Region', 'Lag (entries)', 'Last contact', 'Actions']}
        rows=${cluster.members.map(this.row)}
        empty="This node has no member list yet."
      />
      <dl>
        <dt>Admitted, not joined</dt><dd>${cluster.pendingNames.map(({ name }) => name).join(', ') || '–'}</dd>
        <dt>Term</dt><dd>${cluster.term}</dd>
        <dt>Applied log entries</dt><dd>${cluster.appliedIndex.toLocaleString()}</dd>
        <dt>Cluster version</dt><dd>${cluster.level}</dd>
      </dl>
      ${visitor.operator && html`<button onClick=${() => this.act(token)}>Create a join token</button>`}
      ${done?.token &&
      html`<p role="status">Start a new node with this token, which is shown only once: <code>${done.token}</code></p>`}
    `;
  }
}
