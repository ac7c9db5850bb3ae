// The SDK's worker for the overload test. tests/interop/overload/README.md defines the protocol.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

import { Evermind } from '@evermind-sh/sdk';

const ACQUIRES_MAX = 64;
const [lockCount, callerCount] = [Number(process.env.LOCKS), Number(process.env.CALLERS)];

/** The signals of the requests that `fetch` has not answered, by origin. Probes are listed by URL. */
const inFlight = new Map();
const countOpen = (signals) => [...signals].filter(({ aborted }) => !aborted).length;
let dispatcher;

/** Returns Node's implementation of `fetch`, with the cluster's CA and no limit on connections. */
async function trustingFetch() {
  const { Agent, fetch } = await import('undici');
  dispatcher = new Agent({ connect: { ca: readFileSync(process.env.EVERMIND_CA_FILE) } });
  return (url, init) => fetch(url, { ...init, dispatcher });
}

/** Wraps a `fetch`, and records the most requests in flight to one endpoint in `report.requests`. */
function counting(fetch) {
  report.requests = 0;
  return async (url, init) => {
    const { origin, pathname } = new URL(url);
    // A probe for the leader is in no request queue.
    const isProbe = pathname === '/readyz';
    const target = isProbe ? url : origin;
    const signals = inFlight.get(target) ?? new Set();
    inFlight.set(target, signals.add(init.signal));
    if (!isProbe) report.requests = Math.max(report.requests, countOpen(signals));
    return fetch(url, init).finally(() => signals.delete(init.signal));
  };
}

const report = { succeeded: 0, failed: {}, longestAcquireMs: 0, longestReleaseMs: 0, callerThreads: 0 };
const options = process.argv.includes('--fetch') ? { fetch: counting(await trustingFetch()) } : {};
const evermind = new Evermind(options);
let isStopping = false;

async function cycle(key) {
  const start = performance.now();
  let granted;
  try {
    await evermind.withLock(key, { wait: 0 }, () => (granted = performance.now()));
    report.succeeded += 1;
  } catch ({ name }) {
    report.failed[name] = (report.failed[name] ?? 0) + 1;
  }
  const end = performance.now();
  report.longestAcquireMs = Math.max(report.longestAcquireMs, (granted ?? end) - start);
  report.longestReleaseMs = Math.max(report.longestReleaseMs, end - (granted ?? end));
}

async function caller(id) {
  for (let round = 0; !isStopping; round++) {
    await cycle(`caller-${id}-${round}`);
    await sleep(1_000);
  }
}

const locks = [];
while (locks.length < lockCount) {
  const length = Math.min(ACQUIRES_MAX, lockCount - locks.length);
  const keys = Array.from({ length }, (_, nth) => `held-${locks.length + nth}`);
  locks.push(...(await Promise.all(keys.map((key) => evermind.lock(key, { lease: 10_000 })))));
}
console.log('ready');

let callers = [];
for await (const line of createInterface({ input: process.stdin })) {
  if (line === 'go') callers = Array.from({ length: callerCount }, (_, id) => caller(id));
  if (line === 'stop') {
    isStopping = true;
    await Promise.all(callers);
    console.log(JSON.stringify({ ...report, lost: locks.filter(({ signal }) => signal.aborted).length }));
  }
}
isStopping = true;
await evermind.close();
for (const [target, signals] of inFlight) assert.equal(countOpen(signals), 0, `open requests to ${target}`);
// If a node never completes a handshake, undici would still connect for each aborted request in turn, for 10 s.
await dispatcher?.destroy();
