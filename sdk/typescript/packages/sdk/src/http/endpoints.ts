import type { EvermindError } from '../errors.js';

/**
 * The class of a request. Each has its own request queue, and its own limit on requests in flight.
 * `wait` is for the requests that a node keeps open on purpose.
 */
export type Priority = 'renewal' | 'release' | 'normal' | 'wait';

/** One address of a node or a load balancer. */
export class Endpoint {
  /** The configured URL, without a trailing slash. */
  readonly url: string;
  /** An IP address of the URL's host. Undefined if the sender chooses it. */
  readonly address: string | undefined;
  /** True after a late or failed request, until a response arrives within its hedge delay. */
  isSlow = false;
  /** True until the first look-up of the host ends. Its addresses then replace this endpoint. */
  isResolving = false;
  readonly inFlight: Record<Priority, number> = { renewal: 0, release: 0, normal: 0, wait: 0 };
  /** The monotonic time in ms until which a queue sends no batch, because one was refused. */
  readonly singlesUntil: Partial<Record<Priority, number>> = {};
  /**
   * If a request is late, its connection may be dead, and so may the other idle connections. The
   * sender avoids those that were already idle at this wall-clock time in ms.
   */
  lateSince = 0;
  /** True if the next request must avoid the idle connections. */
  needsNewConnection = false;
  /** The monotonic time in ms since which a renewal has been opening a connection, if the sender knows. */
  handshakeSince = -Infinity;
  /** The number of late renewals that stay open, and no longer count in `inFlight`. */
  lateRenewals = 0;
  /** The monotonic time in ms at which such a renewal last got its response. */
  answeredLateAt = -Infinity;

  constructor(url: string, address?: string) {
    this.url = url;
    this.address = address;
  }
}

/** The nodes of `evermind dev`. */
const DEFAULT = ['http://127.0.0.1:7601', 'http://127.0.0.1:7602', 'http://127.0.0.1:7603'];

/** Replaces an endpoint that has a host name with an endpoint for each address. */
export interface Resolver {
  /** Starts to look up all host names, unless that was done before. */
  start(): void;
  /** Starts to look up the host names that have no address yet. */
  lookUpMissing(): void;
  /** Looks up the host name of an endpoint again. Never rejects. */
  lookUp(url: string): Promise<void>;
  /** Adds the names that were never resolved to the error of a call that no node has answered. */
  explain(error: EvermindError): EvermindError;
}

/** Creates the resolver of a client, in a runtime that can look up host names. */
export type ResolverFactory = (endpoints: Endpoints) => Resolver;

/** The endpoints of a cluster, in order of preference. */
export class Endpoints {
  /** Best first. Slow endpoints come last, the least recently marked first. Never empty. */
  all: readonly Endpoint[];
  readonly resolver: Resolver | undefined;
  readonly onChange: () => void;

  /** Takes one or more addresses as `http://host:port`, optionally with a proxy's path prefix. */
  constructor(
    urls: string | readonly string[] = DEFAULT,
    resolverFor: ResolverFactory | undefined,
    onChange: () => void,
  ) {
    this.all = shuffle((typeof urls === 'string' ? [urls] : urls).map(base).map((url) => new Endpoint(url)));
    if (this.all.length === 0) throw new TypeError('no endpoint given');
    this.onChange = onChange;
    this.resolver = resolverFor?.(this);
  }

  /** The endpoints that can get a request. Not empty once any request has been sent. */
  get resolved(): Endpoint[] {
    return this.all.filter(({ isResolving }) => !isResolving);
  }

  /** Records a late or failed request. */
  markSlow(endpoint: Endpoint): void {
    endpoint.isSlow = true;
    this.#move(endpoint, this.all.length - 1);
    void this.resolver?.lookUp(endpoint.url);
  }

  /** Records a response. Even a late one ranks the node above the other slow nodes, which may hang. */
  markResponsive(endpoint: Endpoint, isWithinHedgeDelay: boolean): void {
    if (!endpoint.isSlow) return;
    const firstSlow = this.all.findIndex(({ isSlow }) => isSlow);
    endpoint.isSlow = !isWithinHedgeDelay;
    this.#move(endpoint, firstSlow);
  }

  /** Makes later calls use this endpoint. */
  prefer(endpoint: Endpoint): void {
    endpoint.isSlow = false;
    this.#move(endpoint, 0);
  }

  /**
   * Gives an endpoint that keeps failing a new connection, on average once in `interval` ms. A load
   * balancer may have tied the old connection to a broken backend.
   */
  reconnect(endpoint: Endpoint, interval: number): void {
    endpoint.needsNewConnection ||= Math.abs(Date.now() - endpoint.lateSince) >= interval * this.all.length;
  }

  #move(endpoint: Endpoint, index: number): void {
    // A look-up may have removed the endpoint.
    if (this.all[index] === endpoint || !this.all.includes(endpoint)) return;
    const order = this.all.filter((other) => other !== endpoint);
    order.splice(index, 0, endpoint);
    this.all = order;
    this.onChange();
  }
}

/**
 * Returns a random order, so that clients with the same list start at different nodes, and fail
 * over to different nodes.
 */
export function shuffle(endpoints: readonly Endpoint[]): Endpoint[] {
  const ranked = endpoints.map((endpoint) => ({ endpoint, rank: Math.random() }));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ endpoint }) => endpoint);
}

function base(text: string, index: number): string {
  const url = parse(text.trim());
  if (!url || !/^https?:$/.test(url.protocol) || url.username || url.password || url.search || url.hash) {
    // The text may have a password, or be a misplaced API key.
    throw new TypeError(`invalid endpoint ${String(index + 1)}: expected http://host:port`);
  }
  return url.origin + url.pathname.replace(/\/+$/, '');
}

/** Parses a URL, or returns undefined. Some runtimes lack `URL.canParse`. */
function parse(text: string): URL | undefined {
  try {
    return new URL(text);
  } catch {
    return undefined;
  }
}
