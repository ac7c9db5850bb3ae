import { createServer } from 'node:net';

async function isFree(port: number): Promise<boolean> {
  const server = createServer();
  return new Promise((resolve) => {
    server.once('error', () => {
      resolve(false);
    });
    server.listen(port, '127.0.0.1', () => {
      server.close(() => {
        resolve(true);
      });
    });
  });
}

/** A free port. Below the ephemeral ports, which the clusters use, so that it stays free. */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = 10_005 + 20 * Math.floor(Math.random() * 1_000);
    if (await isFree(port)) return port;
  }
}
