// The help. It is part of the console, because a cluster's network often reaches no other server.

import { html, useEffect } from '../ui/html.js';
import { Card, Facts, Page } from '../ui/parts.js';

/** @import { ViewProps } from '../data/types.js' */

const STATES = [
  ['Held', 'A client has the lock, and no request waits.'],
  ['Contended', 'Requests wait in the queue.'],
  ['Elected', 'A leader has the lock. Other candidates stand by, which is normal.'],
  ['Frozen', 'A person has stopped new grants, and has given a reason. A holder can still finish.'],
  ['Cooling down', 'The job has finished. The lock stays blocked for its minimum hold time.'],
  ['Force released', 'A person has taken the lock from its holder, which may still be working. The lock stays closed for the rest of the lease.'],
  ['Lock delay', 'The lease has expired, and the holder may still be working. The lock stays closed for the delay that the holder asked for.'],
  ['Deadlocked', 'Sessions wait for each other. Evict a waiter to break the cycle.'],
];

/** `operation` is the tag and the id of a route in the API reference. */
const TOPICS = [
  {
    id: 'runs',
    title: 'Runs and history',
    text: `Each grant is a run. A client reports success or failure with its release; otherwise the run is only "Released".
      "Expired" means that the holder stopped renewing its lease. Refused tries are requests that failed while the run had the lock.
      The filter "Failed" lists the locks whose last run failed.`,
    command: 'evermind lock history KEY --check 25h',
    operation: 'reads/getHistory',
  },
  {
    id: 'freezes',
    title: 'Freezes',
    text: `A freeze stops new grants on a key or a prefix, until a date or until a person removes it. Holders can finish, and waiters keep their place.
      A lock can have several freezes, and is frozen until the last one ends. A request for several locks is suspended while one of them is frozen.
      To let one request pass, such as a rollback, press Admit in the queue of its lock.
      Changing a freeze needs the admin token or the permission "freeze", and admitting a waiter also needs "force".`,
    command: 'evermind freeze add --prefix deploy/ --reason TEXT',
    operation: 'lock-admin/addFreeze',
  },
  {
    id: 'pools',
    title: 'Pools',
    text: `A request for a pool names several locks, and gets any free member. It waits in the queue of every member,
      and leaves all queues at its grant. To take a member out of use, freeze it.`,
    command: 'evermind lock run --any-of staging/a staging/b -- COMMAND',
    operation: 'locks/acquireLock',
  },
  {
    id: 'leases',
    title: 'Leases and fencing tokens',
    text: `A holder loses the lock unless it renews its lease. Each grant has a higher fencing token than the last, so a resource can refuse
      a former holder. Tables show the last digits: point at a token to read it, or click it and copy.`,
    command: 'evermind lock run --help',
    operation: 'locks/extendLock',
  },
  {
    id: 'advice',
    title: 'Advice',
    text: `Nodes compare the lease and the maximum wait of busy locks with their recent use.
      Advice names a better setting and the reason, or retries that use less quota. Change the setting in the client.`,
    command: 'evermind optimize KEY',
    operation: 'reads/getLockStatistics',
  },
  {
    id: 'health',
    title: 'Cluster health',
    text: `A cluster grants locks while a majority of its voters is up. "Degraded" means that a member is unreachable, lags or is changing its role.
      Only the leader knows the lag, so a follower that reaches all members reports "Available".`,
    command: 'evermind doctor',
    operation: 'reads/getCluster',
  },
];

/** @param {ViewProps} props */
export function Help({ params }) {
  const topic = params.get('topic');
  useEffect(() => void document.getElementById(`topic-${topic}`)?.scrollIntoView(), [topic]);
  const subtitle = html`This node also serves the <a href="../docs/">API reference</a>. Every command has <code>--help</code>.`;
  return html`<${Page} title="Help" subtitle=${subtitle}>
    <div class="states"><${Card} title="States of a lock"><${Facts} items=${STATES} /><//></div>
    <div class="columns level">
      ${TOPICS.map(({ id, title, text, command, operation }) => html`<div id="topic-${id}" class="topic" aria-current=${id === topic}>
        <${Card} title=${title} actions=${html`<a href="../docs/#/${operation}">HTTP API<span class="hidden">: ${title}</span></a>`}>
          <p>${text}</p>
          <pre>${command}</pre>
        <//>
      </div>`)}
    </div>
  <//>`;
}
