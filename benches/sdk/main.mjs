// Compares the SDK's `withLock` with the usual lock libraries for Redis and etcd.
// See docs/internals/benchmarks.md.
import { fork } from 'node:child_process';
import { parseArgs } from 'node:util';

import { SERVERS, stopServers } from './servers.mjs';

const { values: options } = parseArgs({
  options: {
    systems: { type: 'string', default: 'evermind,redlock,etcd' },
    callers: { type: 'string', default: '1,64' },
    rounds: { type: 'string', default: '5' },
    // In seconds: one measurement, and the warm-up of one system.
    duration: { type: 'string', default: '3' },
    'warm-up': { type: 'string', default: '10' },
    // The first port of `evermind dev`.
    port: { type: 'string', default: '21600' },
    json: { type: 'boolean', default: false },
  },
});
const systems = options.systems.split(',');
const counts = options.callers.split(',').map(Number);
if (!process.env.EVERMIND_BIN) throw new Error('set EVERMIND_BIN to the path of the evermind binary');
if (!systems.every((system) => system in SERVERS)) throw new Error(`systems: ${Object.keys(SERVERS)}`);

/** Resolves to the next message of a client process. */
function reply(client) {
  return new Promise((resolve, reject) => {
    const exited = () => reject(new Error('a client process failed'));
    client.once('exit', exited).once('message', (message) => {
      client.off('exit', exited);
      resolve(message);
    });
  });
}

function measure(client, callers, seconds) {
  client.send({ callers, ms: seconds * 1000 });
  return reply(client);
}

function median(values) {
  const sorted = values.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}

/** Returns the medians of one system. Ratios are taken within a round. */
function summarize(samples, system, callers) {
  const of = (name) => samples.filter((sample) => sample.system === name && sample.callers === callers);
  const ratios = of('evermind').map(({ perSecond }, round) => perSecond / of(system)[round].perSecond);
  return {
    system,
    callers,
    perSecond: Math.round(median(of(system).map(({ perSecond }) => perSecond))),
    cpuMicros: Math.round(median(of(system).map(({ cpuMicros }) => cpuMicros))),
    evermindRatio: Number(median(ratios).toFixed(2)),
  };
}

const clients = new Map();
async function stop() {
  for (const client of clients.values()) client.kill();
  await stopServers();
}
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => stop().then(() => process.exit(1)));

try {
  for (const system of systems) {
    const args = [system, JSON.stringify(await SERVERS[system](options))];
    const client = fork(new URL('client.mjs', import.meta.url), args);
    clients.set(system, client);
    await reply(client);
    await measure(client, Math.max(...counts), options['warm-up']);
  }
  const samples = [];
  for (let round = 0; round < options.rounds; round++) {
    for (const callers of counts) {
      // Each round starts with another system.
      for (const nth of systems.keys()) {
        const system = systems[(nth + round) % systems.length];
        const sample = await measure(clients.get(system), callers, options.duration);
        samples.push({ round, system, callers, ...sample });
      }
    }
  }
  const medians = counts.flatMap((callers) => systems.map((system) => summarize(samples, system, callers)));
  if (options.json) console.log(JSON.stringify({ node: process.version, options, medians, samples }));
  else console.table(medians);
} finally {
  await stop();
}
