import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';

import { onTestFinished } from 'vitest';

import { Cluster } from '../tests/harness/cluster.ts';

/** Starts a cluster for the current test. */
export async function startCluster(): Promise<Cluster> {
  const cluster = await Cluster.start();
  onTestFinished(() => cluster.stop());
  return cluster;
}

/** Starts a client program, and collects the lines of its output. Its process group ends with the test. */
export function start(cluster: Cluster, [program = '', ...args]: string[], variables: object = {}) {
  const { apiKey, endpoints } = cluster.announcement;
  const env = { ...process.env, EVERMIND_API_KEY: apiKey, EVERMIND_BASE_URL: endpoints.join(), ...variables };
  const child = spawn(program, args, { cwd: import.meta.dirname, env, detached: true });
  const lines: string[] = [];
  for (const stream of [child.stdout, child.stderr])
    createInterface(stream).on('line', (line) => lines.push(line));
  onTestFinished(({ task }) => {
    if (task.result?.state === 'fail') console.log(lines.join('\n'));
    if (child.pid && (child.exitCode ?? child.signalCode) === null) process.kill(-child.pid, 'SIGKILL');
  });
  return { child, lines, exitCode: once(child, 'close').then(([code]) => code as number | null) };
}

/** Returns the outcomes in the history of the lock `key`, such as `success` and `failure TypeError`. */
export async function outcomes(cluster: Cluster, key: string): Promise<string[]> {
  const headers = { Authorization: `Bearer ${cluster.announcement.apiKey}` };
  const response = await fetch(`${(await cluster.leader()).http}/v1/history?key=${key}`, { headers });
  const { records } = (await response.json()) as { records: { outcome?: string; outcomeMessage?: string }[] };
  return records.flatMap(({ outcome, outcomeMessage = '' }) =>
    outcome ? `${outcome} ${outcomeMessage}`.trim() : [],
  );
}
