import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';

import { path, run } from './processes.mjs';
import { median } from './statistics.mjs';

const DEVICE = 'delayed';
const CALIBRATION_STEPS = 3;

const ip = (command) => run('.', 'ip', ...command.split(' '));

/**
 * The loopback network of the benchmark's namespace. Not every kernel has netem, so a route leads the
 * packets for 127.0.0.1 through inject/link.c. Connections stay open when the delay changes.
 */
export class Network {
  #link = spawn(path('target/link'), [DEVICE], { stdio: ['pipe', 'pipe', 'inherit'] });

  static async start() {
    const network = new Network();
    await once(network.#link.stdout, 'readable');
    ip('link set lo up');
    ip(`link set ${DEVICE} mtu 9000 up`);
    const settings = {
      [`conf/${DEVICE}/route_localnet`]: 1,
      [`conf/${DEVICE}/accept_local`]: 1,
      [`conf/${DEVICE}/rp_filter`]: 0,
      'conf/all/rp_filter': 0,
      // BBR would pace a connection by the round trip of the previous row.
      tcp_congestion_control: 'reno',
    };
    for (const [name, value] of Object.entries(settings))
      writeFileSync(`/proc/sys/net/ipv4/${name}`, `${value}`);
    // Outgoing packets consult table 1 first. Packets that return from the device are delivered.
    ip('rule add priority 1 iif lo lookup 1');
    ip('rule add priority 2 lookup local');
    ip('rule delete priority 0');
    return network;
  }

  /** Sets the round trip of all connections. With 0, packets take the plain loopback device. */
  setRoundTrip(ms) {
    if (ms === 0) return ip('route replace throw 127.0.0.1 table 1');
    let delayMs = ms / 2;
    const apply = () => this.#link.stdin.write(`${Math.round(delayMs * 1e6)}\n`);
    apply();
    ip(`route replace 127.0.0.1 dev ${DEVICE} src 127.0.0.1 table 1`);
    // The kernel's work and the wake-ups are part of the round trip.
    for (let step = 0; step < CALIBRATION_STEPS; step++) {
      delayMs = Math.max(0, delayMs + (ms - this.measureRoundTrip()) / 2);
      apply();
    }
  }

  /** Returns the median round trip in ms. */
  measureRoundTrip() {
    const lines = execFileSync(path('target/ping'), { encoding: 'utf8', timeout: 10_000 });
    return median(lines.trim().split('\n').map(Number)) / 1e6;
  }
}
