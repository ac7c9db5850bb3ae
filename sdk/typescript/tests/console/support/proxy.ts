import { once } from 'node:events';
import { Agent, createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';

/** A load balancer without affinity. */
export interface RoundRobin {
  readonly url: string;
  /** Stops using a node, as a failed health check would. Until then, a dead node causes a 502. */
  readonly remove: (endpoint: string) => void;
  readonly close: () => void;
}

/** Starts a proxy that sends each request to the next node. */
export async function roundRobin(endpoints: readonly string[]): Promise<RoundRobin> {
  let nodes = endpoints;
  let turn = 0;
  // A new connection for each request, so that none is used just as its node closes it.
  const agent = new Agent({ keepAlive: false });
  const server = createServer((incoming, outgoing) => {
    const { method, headers, url = '' } = incoming;
    const node = nodes[turn++ % nodes.length] ?? '';
    const upstream = request(node + url, { method, headers, agent }, (response) => {
      outgoing.writeHead(response.statusCode ?? 502, response.headers);
      response.on('error', () => outgoing.destroy()).pipe(outgoing);
    });
    upstream.on('error', () => {
      if (outgoing.headersSent) outgoing.destroy();
      else outgoing.writeHead(502).end('Bad Gateway');
    });
    outgoing.on('close', () => upstream.destroy());
    incoming.pipe(upstream);
  });
  server.keepAliveTimeout = 0;
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    remove: (endpoint) => (nodes = nodes.filter((node) => node !== endpoint)),
    close: () => {
      server.close().closeAllConnections();
    },
  };
}
