import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';

import { Evermind, type EvermindOptions } from '@evermind-sh/sdk';

import { binary } from './binary.ts';
import { until } from './until.ts';

/** The `timeout` of clients in ms: on a busy machine a real cluster can stall for seconds. */
export const TIMEOUT = 30_000;

/** The output of `evermind dev --json`. */
export interface Announcement {
  readonly endpoints: readonly string[];
  readonly apiKey: string;
  readonly licenceKey: string;
  readonly adminToken: string;
  readonly nodes: readonly { readonly id: number; readonly pid: number; readonly http: string }[];
}

/** A real cluster of three processes, started by `evermind dev`. */
export class Cluster {
  readonly announcement: Announcement;
  readonly #dev: ChildProcess;
  readonly #gone: Promise<void>;

  private constructor(dev: ChildProcess, gone: Promise<void>, announcement: Announcement) {
    this.#dev = dev;
    this.#gone = gone;
    this.announcement = announcement;
  }

  /** Starts a cluster with additional flags for `evermind dev`. */
  static async start(...flags: string[]): Promise<Cluster> {
    const dev = spawn(binary(), ['dev', '--json', '--port', '0', ...flags], {
      // The user's commands must not find this cluster, and it must not read the user's contexts.
      env: { ...process.env, XDG_CONFIG_HOME: '/dev/null', XDG_RUNTIME_DIR: '/dev/null' },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let stderr = '';
    dev.stderr.setEncoding('utf8').on('data', (text: string) => (stderr += text));
    const gone = new Promise<void>((resolve) =>
      dev.once('exit', () => {
        resolve();
      }),
    );
    const line = await Promise.race([
      new Promise<string>((resolve) => createInterface(dev.stdout).once('line', resolve)),
      gone.then(() => undefined),
    ]);
    if (line === undefined) throw new Error(`evermind dev did not start:\n${stderr}`);
    return new Cluster(dev, gone, JSON.parse(line) as Announcement);
  }

  get endpoints(): readonly string[] {
    return this.announcement.endpoints;
  }

  /** A client of all three nodes. */
  client(options: Partial<EvermindOptions> = {}): Evermind {
    return new Evermind({
      apiKey: this.announcement.apiKey,
      endpoint: this.endpoints,
      timeout: TIMEOUT,
      ...options,
    });
  }

  /** The leader. */
  async leader(): Promise<Announcement['nodes'][number]> {
    return until('there is a leader', async () => {
      for (const node of this.announcement.nodes) {
        try {
          const status = await this.client({ endpoint: node.http }).cluster({
            signal: AbortSignal.timeout(500),
          });
          if (status.role === 'leader') return node;
        } catch {
          // The node may have been killed.
        }
      }
      return undefined;
    });
  }

  /** Sends a signal to every node. */
  signal(signal: NodeJS.Signals): void {
    for (const { pid } of this.announcement.nodes) {
      try {
        process.kill(pid, signal);
      } catch {
        // The process has exited.
      }
    }
  }

  /** Stops the cluster. */
  async stop(): Promise<void> {
    // A stopped process does not react to other signals.
    this.signal('SIGCONT');
    this.#dev.kill('SIGTERM');
    await this.#gone;
    // A process that still has the other ends must not keep this one alive.
    this.#dev.stdout?.destroy();
    this.#dev.stderr?.destroy();
  }
}
