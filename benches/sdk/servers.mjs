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

/** Starts a server, and resolves to the first line of its output that matches `ready`. */
function start(program, args, ready) {
  // A node refuses unknown variables.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !name.startsWith('EVERMIND_')),
  );
  // The user's commands must not find this cluster.
  Object.assign(env, { XDG_CONFIG_HOME: '/dev/null', XDG_RUNTIME_DIR: '/dev/null' });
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

/** The function that starts each system. It resolves to the options of the system's client. */
export const SERVERS = {
  async evermind({ port }) {
    const args = ['dev', '--json', '--port', port, '--data-dir', join(directory, 'evermind')];
    const { endpoints, apiKey } = JSON.parse(await start(process.env.EVERMIND_BIN, args, /^\{.*"apiKey"/));
    return { endpoint: endpoints, apiKey };
  },

  async redlock() {
    const ports = await freePorts(3);
    for (const port of ports) {
      const data = join(directory, `redis-${port}`);
      mkdirSync(data);
      const durable = ['--appendonly', 'yes', '--appendfsync', 'always', '--save', '', '--dir', data];
      await start('redis-server', ['--bind', '127.0.0.1', '--port', port, ...durable], /Ready to accept/);
    }
    return { ports };
  },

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
    return { hosts };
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
