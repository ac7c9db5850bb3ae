import { monotonic } from '../clock.js';
import { Endpoint } from './endpoint.js';
import type { Sender } from './exchange.js';

/** The nodes of `evermind dev`. */
const DEFAULT = ['http://127.0.0.1:7601', 'http://127.0.0.1:7602', 'http://127.0.0.1:7603'];
/** The most addresses of one name. */
const ADDRESSES_MAX = 16;
/** The minimum interval in ms between two look-ups of a name. */
const LOOK_UP_EVERY = 1_000;

/** The endpoints of a cluster, in order of preference. */
export class Endpoints {
  /** Best first. Slow endpoints come last, the least recently marked first. Never empty. */
  all: readonly Endpoint[];
  readonly #resolve: Sender['resolve'];
  readonly #onChange: () => void;
  /** The earliest monotonic time of the next look-up, for each URL with a host name. */
  #lookUps: Map<string, number> | undefined;

  /** Takes one or more addresses as `http://host:port`, optionally with a proxy's path prefix. */
  constructor(urls: string | readonly string[] = DEFAULT, resolve: Sender['resolve'], onChange: () => void) {
    this.all = rotate((typeof urls === 'string' ? [urls] : urls).map((url) => new Endpoint(base(url))));
    if (this.all.length === 0) throw new TypeError('no endpoint given');
    this.#resolve = resolve;
    this.#onChange = onChange;
  }

  /** Starts to look up all host names, unless that was done before. */
  resolveOnce(): void {
    if (this.#lookUps || !this.#resolve) return;
    const named = this.all.filter(({ url }) => !/^(\[.*\]|[\d.]+)$/.test(new URL(url).hostname));
    this.#lookUps = new Map(named.map(({ url }) => [url, -Infinity]));
    for (const endpoint of named) {
      endpoint.isResolving = true;
      void this.#lookUp(endpoint.url);
    }
  }

  /** Records a late or failed request. */
  markSlow(endpoint: Endpoint): void {
    endpoint.isSlow = true;
    this.#move(endpoint, this.all.length - 1);
    void this.#lookUp(endpoint.url);
  }

  /** Records a response. Even a late one ranks the node above the other slow nodes, which may hang. */
  markResponsive(endpoint: Endpoint, isTimely: boolean): void {
    if (!endpoint.isSlow) return;
    const firstSlow = this.all.findIndex(({ isSlow }) => isSlow);
    endpoint.isSlow = !isTimely;
    this.#move(endpoint, firstSlow);
  }

  /** Makes later calls use this endpoint. */
  prefer(endpoint: Endpoint): void {
    endpoint.isSlow = false;
    this.#move(endpoint, 0);
  }

  #move(endpoint: Endpoint, index: number): void {
    // A look-up may have removed the endpoint.
    if (this.all[index] === endpoint || !this.all.includes(endpoint)) return;
    const order = this.all.filter((other) => other !== endpoint);
    order.splice(index, 0, endpoint);
    this.all = order;
    this.#onChange();
  }

  async #lookUp(url: string): Promise<void> {
    if (!this.#resolve || monotonic() < (this.#lookUps?.get(url) ?? Infinity)) return;
    this.#lookUps?.set(url, Infinity);
    // After an error the known addresses stay. Without any, a request reports the error.
    const addresses = await this.#resolve(new URL(url).hostname).catch(() => []);
    this.#lookUps?.set(url, monotonic() + LOOK_UP_EVERY);
    for (const endpoint of this.all) if (endpoint.url === url) endpoint.isResolving = false;
    if (addresses.length > 0) this.#replace(url, [...new Set(addresses)].slice(0, ADDRESSES_MAX));
    this.#onChange();
  }

  /** Sets the addresses of `url`. An address that stays keeps its endpoint, and so its state. */
  #replace(url: string, addresses: readonly string[]): void {
    const known = this.all.filter((endpoint) => endpoint.url === url);
    const added = addresses
      .filter((address) => !known.some((endpoint) => endpoint.address === address))
      .map((address) => new Endpoint(url, address));
    this.all = this.all
      .flatMap((endpoint) => (endpoint === known[0] ? [endpoint, ...rotate(added)] : endpoint))
      .filter((endpoint) => endpoint.url !== url || addresses.includes(endpoint.address ?? ''))
      .sort((a, b) => Number(a.isSlow) - Number(b.isSlow));
  }
}

/** Starts at a random endpoint, so that clients with the same list do not all use its first node. */
function rotate(endpoints: readonly Endpoint[]): Endpoint[] {
  const first = Math.floor(Math.random() * endpoints.length);
  return [...endpoints.slice(first), ...endpoints.slice(0, first)];
}

function base(text: string): string {
  const url = parse(text.trim());
  if (!url || !/^https?:$/.test(url.protocol) || url.username || url.password || url.search || url.hash) {
    // A password must not get into a log.
    const shown = JSON.stringify(text.replace(/^(\s*\w+:\/\/)?.*@/s, '$1…@'));
    throw new TypeError(`invalid endpoint ${shown}: expected http://host:port`);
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
