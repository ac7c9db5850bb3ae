// Compares the self-renewing lock of an SDK with the usual lock libraries of its language.
// See docs/internals/benchmarks.md.
import { spawn } from 'node:child_process';
import { resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { parseArgs } from 'node:util';

import { LANGUAGES } from './languages.mjs';
import { ENVIRONMENT, SERVERS, stopServers } from './servers.mjs';

const { values: options } = parseArgs({
  options: {
    language: { type: 'string', default: 'typescript' },
    systems: { type: 'string' },
    callers: { type: 'string', default: '1,64' },
    rounds: { type: 'string', default: '5' },
    // In seconds: one measurement, and the warm-up of one system.
    duration: { type: 'string', default: '3' },
    'warm-up': { type: 'string' },
    // Evermind's client does not get the leader's address.
    followers: { type: 'boolean', default: false },
    // Another checkout. Its SDK is the system `baseline`, and uses the same cluster.
    baseline: { type: 'string' },
    // The first port of `evermind dev`.
    port: { type: 'string', default: '21600' },
    json: { type: 'boolean', default: false },
  },
});
const language = LANGUAGES[options.language];
if (!language) throw new Error(`languages: ${Object.keys(LANGUAGES)}`);
options.systems ??= language.systems.join();
options['warm-up'] ??= String(language.warmUpSeconds);
const systems = options.systems.split(',');
const counts = options.callers.split(',').map(Number);
if (!process.env.EVERMIND_BIN) throw new Error('set EVERMIND_BIN to the path of the evermind binary');
if (!systems.every((system) => language.systems.includes(system)))
  throw new Error(`systems: ${language.systems}`);

const servers = {};

/** Starts a client process of a system, and the system's servers unless they are running. */
async function startClient([program, ...args], system) {
  servers[system] ??= await SERVERS[system](options);
  const { addresses, env, readNodes } = servers[system];
  const child = spawn(program, [...args, system, ...addresses], {
    env: { ...ENVIRONMENT, ...env },
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  // `measure` reports a client that has exited.
  child.stdin.on('error', () => {});
  return { system, child, lines: createInterface(child.stdout)[Symbol.asyncIterator](), readNodes };
}

/** Describes the requests that Evermind's nodes got between two readings of their metrics. */
function traffic(before, after) {
  const added = (name) => after.map((node, nth) => node[name] - before[nth][name]);
  const sum = (values) => values.reduce((a, b) => a + b, 0);
  const [operations, batches] = [added('operations'), sum(added('batches'))];
  return {
    perBatch: batches && sum(operations) / batches,
    atLeader: sum(operations.filter((_, nth) => after[nth].isLeader)) / sum(operations),
  };
}

async function measure({ system, child, lines, readNodes }, callers, seconds) {
  const before = await readNodes?.();
  const ms = Math.round(seconds * 1000);
  const timer = setTimeout(() => child.kill('SIGKILL'), ms + 60_000);
  child.stdin.write(`${callers} ${ms}\n`);
  const { value: line = '' } = await lines.next();
  clearTimeout(timer);
  const [cycles, elapsed, cpu] = line.split(' ').map(Number);
  if (!(cycles > 0)) throw new Error(`the client of ${system} failed or hung: ${line || 'no result'}`);
  return {
    perSecond: cycles / elapsed,
    cpuMicros: (cpu * 1e6) / cycles,
    ...(before && traffic(before, await readNodes())),
  };
}

function median(values) {
  const sorted = values.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}

/** Returns the medians of one system. Ratios are taken within a round. */
function summarize(samples, system, callers) {
  const of = (name) => samples.filter((sample) => sample.system === name && sample.callers === callers);
  const ratiosOf = (name) => of('evermind').map((sample, round) => sample[name] / of(system)[round][name]);
  const ratios = ratiosOf('perSecond');
  const medianOf = (name, digits) => Number(median(of(system).map((sample) => sample[name])).toFixed(digits));
  return {
    system,
    callers,
    perSecond: medianOf('perSecond', 0),
    cpuMicros: medianOf('cpuMicros', 0),
    ...(system === 'evermind'
      ? { perBatch: medianOf('perBatch', 1), atLeader: medianOf('atLeader', 2) }
      : {
          evermindRatio: Number(median(ratios).toFixed(2)),
          ratioMin: Number(Math.min(...ratios).toFixed(2)),
          ratioMax: Number(Math.max(...ratios).toFixed(2)),
          cpuRatio: Number(median(ratiosOf('cpuMicros')).toFixed(2)),
        }),
  };
}

const clients = new Map();
async function stop() {
  for (const { child } of clients.values()) child.kill();
  await stopServers();
}
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => stop().then(() => process.exit(1)));

try {
  // Builds block the event loop, so they come before the first connection.
  const command = language.build();
  const other = options.baseline && (await import(resolve(options.baseline, 'benches/sdk/languages.mjs')));
  const baseline = other?.LANGUAGES[options.language].build();
  for (const system of systems) clients.set(system, await startClient(command, system));
  if (baseline) {
    clients.set('baseline', await startClient(baseline, 'evermind'));
    systems.push('baseline');
  }
  for (const client of clients.values()) {
    // A lone caller takes other code paths, which a JIT compiler must have seen too.
    for (const callers of counts) await measure(client, callers, options['warm-up'] / counts.length);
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
