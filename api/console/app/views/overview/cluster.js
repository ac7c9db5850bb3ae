// The cluster's health and members.

import { call } from '../../data/api.js';
import { FormDialog, toast } from '../../ui/dialog.js';
import { count, duration, plural } from '../../ui/format.js';
import { html, useState } from '../../ui/html.js';
import { Badge, Card, Stat } from '../../ui/parts.js';
import { Table } from '../../ui/table.js';

/** @import { Reading } from '../../data/read.js' */
/** @import { Schemas, Tone } from '../../data/types.js' */
/** @typedef {Schemas['ClusterStatus']} Cluster */
/** @typedef {Schemas['Member']} Member */

/** The label of each state in which a member is not healthy. @type {Partial<Record<Member['state'], string>>} */
const PROBLEMS = {
  unreachable: 'Unreachable',
  disk_stalled: 'Disk stalled',
  writes_stalled: 'Writes stalled',
  no_leader: 'No leader',
  lagging: 'Lagging',
  starting: 'Starting',
};

/** @param {Member} member */
export const nameOf = ({ name, id }) => name || `node-${id}`;

/** @param {Member} member */
const isDown = ({ state }) => state in PROBLEMS;

/** @param {Cluster} cluster @returns {[Tone, string, string]} */
function health({ id, leader, healthy, failureTolerance, holdOffMs, diskStalled, members }) {
  if (leader === null) return ['danger', 'No leader', 'This node cannot grant locks'];
  if (diskStalled) return ['danger', 'Disk stalled', `On node ${id}`];
  if (holdOffMs > 0) return ['warn', 'Holding off', `No grants for ${duration(holdOffMs)}`];
  const spare = failureTolerance ? `Tolerates ${plural(failureTolerance, 'failure')}` : 'Tolerates no failure';
  const down = members.filter(isDown);
  const word = down.every(({ state }) => state === 'unreachable') ? 'unreachable' : 'not healthy';
  if (down.some((member) => member.id === leader && member.state === 'writes_stalled')) return ['danger', 'Writes stalled', 'Locks cannot be granted'];
  // The leader may reach a member that this follower does not.
  if (down.length > 0 && id !== leader) return ['warn', 'Degraded', `${plural(down.length, 'node')} ${word}, as seen from this node`];
  if (down.length > 0) return ['warn', 'Degraded', `${plural(down.length, 'node')} ${word}. ${spare}`];
  if (healthy === null && !members.every(({ reachable }) => reachable)) return ['neutral', 'Unknown', 'Only the leader can tell'];
  // Only the leader knows whether the members are caught up.
  if (healthy === null) return ['ok', 'Available', `All ${members.length} nodes respond`];
  return [healthy ? 'ok' : 'warn', healthy ? 'Healthy' : 'Degraded', members.length === 1 ? 'A single node' : spare];
}

/** @param {{ of: Reading<Cluster> }} props */
export function Health({ of: { state, data } }) {
  const [tone, value, note] = state === 'current' && data ? health(data) : ['neutral', 'Unknown', 'Waiting for a response'];
  return html`<${Stat} label="Cluster" tone=${tone} value=${value} note=${note} />`;
}

/** @param {Member} member @param {Cluster} cluster */
function role(member, { leader }) {
  const { id, voter, wanted } = member;
  if (isDown(member)) return html`<${Badge} tone="danger">${PROBLEMS[member.state]}<//>`;
  if (id === leader) return html`<${Badge} tone="ok">Leader<//>`;
  if (wanted === 'leaving') return html`<${Badge} tone="warn">Leaving<//>`;
  if (!voter && wanted === 'voter') return html`<${Badge} tone="warn">Joining<//>`;
  return html`<${Badge}>${voter ? 'Follower' : 'Learner'}<//>`;
}

/** @param {{ of: Reading<Cluster>, isOperator: boolean }} props */
export function Members({ of, isOperator }) {
  // An old report still names the members, but any of them may have failed since.
  const cluster = of.state === 'current' ? of.data : undefined;
  const [dialog, setDialog] = useState(/** @type {Member | undefined} */ (undefined));
  const close = () => setDialog(undefined);
  const lead = async (/** @type {Member} */ member) => {
    await call('POST', '/admin/cluster/leader', { node: member.id });
    toast(`The leadership was transferred to ${nameOf(member)}.`);
  };
  /** @type {import('../../ui/table.js').Column<Member>[]} */
  const columns = [
    { name: 'Node', cell: (member) => html`${nameOf(member)} <span class="muted">id ${member.id}</span>` },
    { name: 'Role', cell: (member) => (cluster ? role(member, cluster) : html`<${Badge}>Unknown<//>`) },
    { name: 'Address', cell: ({ http, region }) => html`<span class="mono">${http || '–'}</span>${region && html` <span class="muted">${region}</span>`}` },
    { name: 'Version', cell: ({ version }) => version || '–' },
    { name: 'Lag (entries)', numeric: true, width: 'm', cell: ({ lag }) => count(cluster && lag) },
    { name: 'Last contact', numeric: true, width: 'm', cell: ({ id, silenceMs }) => duration(!cluster || id === cluster.leader ? null : silenceMs) },
  ];
  if (isOperator) {
    const button = (/** @type {Member} */ member) =>
      html`<button class="small" onClick=${() => setDialog(member)}>Make leader<span class="hidden">: ${nameOf(member)}</span></button>`;
    const canLead = (/** @type {Member} */ member) => cluster?.leader != null && member.voter && member.id !== cluster.leader && !isDown(member);
    columns.push({ name: 'Actions', actions: true, cell: (member) => canLead(member) && button(member) });
  }
  const note = cluster && [
    `Term ${cluster.term}`,
    `cluster version ${cluster.clusterVersion}`,
    cluster.role !== 'leader' && `reported by node ${cluster.id}; only the leader reports lag and contact`,
    cluster.pendingNames.length > 0 && `not yet joined: ${cluster.pendingNames.map(({ name }) => name).join(', ')}`,
  ].filter(Boolean).join(' · ');
  return html`<${Card} title="Members" help="health" note=${note} flush>
    <${Table} label="Members" columns=${columns} of=${of} rows=${of.data?.members} rowKey=${(/** @type {Member} */ member) => member.id} />
    ${dialog && html`<${FormDialog} title="Transfer the leadership" submit="Make leader" onSubmit=${() => lead(dialog)} onClose=${close}>
      <p><strong>${nameOf(dialog)}</strong> becomes the leader. Requests pause briefly, and no lock is lost.</p>
    <//>`}
  <//>`;
}
