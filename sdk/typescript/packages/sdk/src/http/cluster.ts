import type { Sender } from './exchange.js';

/**
 * Makes every request name the cluster with the highest first fencing token that has responded so
 * far, so that other clusters refuse it. See "Cluster identity" in `docs/reference/clients.md`.
 */
export function inOneCluster({ send, defer }: Sender): Sender {
  let known: string | undefined;
  // 0 stands for a cluster that has not recorded its first token. It is never remembered.
  let first = 0;
  return {
    defer,
    send: (request, done) => {
      if (known) request.headers['Evermind-Cluster'] = known;
      return send(request, (response, cause) => {
        const [id, token] = response?.header('evermind-cluster')?.split('/') ?? [];
        if (Number(token) > first) [known, first] = [id, Number(token)];
        // Unless it was refused, the request was sent before the client moved on to a newer cluster.
        // A grant would have a lower token.
        if (id && known && id !== known && response?.status !== 421)
          done(undefined, 'the response is from an older cluster');
        else done(response, cause);
      });
    },
  };
}
