// Starts the servers of each system on loopback, with empty data directories.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

const directory = mkdtempSync(join(tmpdir(), 'evermind-sdk-bench-'));
const children = [];

/** The environment of servers and clients, without the user's own settings for Evermind. */
export const ENVIRONMENT = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !name.startsWith('EVERMIND_')),
);

/** Starts a server, and resolves to the first line of its output that matches `ready`. */
function start(program, args, ready) {
  // The user's commands must not find this cluster.
  const env = { ...ENVIRONMENT, XDG_CONFIG_HOME: '/dev/null', XDG_RUNTIME_DIR: '/dev/null' };
  const child = spawn(program, args, { env, stdio: ['ignore', 'pipe', 'pipe'] });
  children.push(child);
  return new Promise((resolve, reject) => {
    let last = '';
    for (const stream of [child.stdout, child.stderr]) {
      createInterface(stream).on('line', (line) => ready.test((last = line)) && resolve(line));
    }
    child.on('error', reject);
    child.on('close', () => reject(new Error(`${program} exited: ${last}`)));
    setTimeout(() => reject(new Error(`${program} was not ready after 60 s: ${last}`)), 60_000).unref();
  });
}

async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

async function startRedis(count) {
  const ports = await freePorts(count);
  for (const port of ports) {
    const data = join(directory, `redis-${port}`);
    mkdirSync(data);
    const durable = ['--appendonly', 'yes', '--appendfsync', 'always', '--save', '', '--dir', data];
    await start('redis-server', ['--bind', '127.0.0.1', '--port', port, ...durable], /Ready to accept/);
  }
  return { addresses: ports.map((port) => `127.0.0.1:${port}`) };
}

/** Reads the role of an Evermind node, and its counts of lock operations and of batches. */
async function readNode(endpoint) {
  const page = await (await fetch(`${endpoint}/metrics`, { signal: AbortSignal.timeout(10_000) })).text();
  const value = (series) => Number(page.split(`\n${series} `)[1]?.split('\n', 1)[0] ?? 0);
  const count = (operation) => value(`evermind_http_requests_total{operation="${operation}",outcome="ok"}`);
  return {
    isLeader: value('evermind_is_leader') === 1,
    operations: count('acquire') + count('release'),
    batches: count('batch'),
  };
}

/**
 * The function that starts each system. It resolves to the `addresses` and the `env` of the
 * system's client. For Evermind, `readNodes` reads the metrics.
 */
export const SERVERS = {
  async evermind({ port, followers }) {
    const args = ['dev', '--json', '--port', port, '--data-dir', join(directory, 'evermind')];
    const { endpoints, apiKey } = JSON.parse(await start(process.env.EVERMIND_BIN, args, /^\{.*"apiKey"/));
    const readNodes = () => Promise.all(endpoints.map(readNode));
    const nodes = await readNodes();
    const used = endpoints.filter((_, nth) => !(followers && nodes[nth].isLeader));
    return { addresses: [], env: { EVERMIND_BASE_URL: used.join(), EVERMIND_API_KEY: apiKey }, readNodes };
  },

  redis: () => startRedis(1),

  redlock: () => startRedis(3),

  async etcd() {
    const urls = (await freePorts(6)).map((port) => `http://127.0.0.1:${port}`);
    const [hosts, peers] = [urls.slice(0, 3), urls.slice(3)];
    const member = (host, nth) => [
      `--name=n${nth}`,
      `--data-dir=${join(directory, `etcd-${nth}`)}`,
      `--listen-client-urls=${host}`,
      `--advertise-client-urls=${host}`,
      `--listen-peer-urls=${peers[nth]}`,
      `--initial-advertise-peer-urls=${peers[nth]}`,
      `--initial-cluster=${peers.map((peer, at) => `n${at}=${peer}`).join()}`,
    ];
    await Promise.all(hosts.map((host, nth) => start('etcd', member(host, nth), /ready to serve client/)));
    return { addresses: hosts };
  },
};

/** Stops all servers, and removes their data. */
export async function stopServers() {
  // One at a time: an etcd leader waits to hand over to a member that is stopping too.
  for (const child of children) {
    if (child.pid && child.exitCode === null && child.kill()) await once(child, 'exit');
  }
  rmSync(directory, { recursive: true, force: true });
}
