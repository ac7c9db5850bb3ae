/** The nodes of `evermind dev`. */
const DEFAULT = ['http://127.0.0.1:7601', 'http://127.0.0.1:7602', 'http://127.0.0.1:7603'];

/**
 * The endpoints of a cluster in round-robin order. An endpoint is identified by an increasing
 * counter, whose value modulo the number of endpoints is the index. Higher values are more recent.
 */
export class Endpoints {
  /** The URLs of all endpoints, without trailing slashes. */
  urls: readonly string[];
  #current: number;

  /** Takes one or more addresses as `http://host:port`, optionally with a proxy's path prefix. */
  constructor(endpoint: string | readonly string[] = DEFAULT) {
    this.urls = (typeof endpoint === 'string' ? [endpoint] : endpoint).map(base);
    if (this.count === 0) throw new TypeError('no endpoint given');
    // Random, so that clients with the same list do not all use its first node.
    this.#current = Math.floor(Math.random() * this.count);
  }

  /** The endpoint for the next call. */
  get current(): number {
    return this.#current;
  }

  get count(): number {
    return this.urls.length;
  }

  /** Returns the URL of an endpoint, without a trailing slash. */
  url(endpoint: number): string {
    return this.urls[endpoint % this.count] ?? '';
  }

  /** Sorts the endpoints by latency, given in the order of {@link urls}, and selects the first. */
  sort(distances: readonly number[]): void {
    const order = distances.map((distance, at) => ({ distance, base: this.urls[at] ?? '' }));
    // The difference of two infinite distances is NaN, which `sort` treats as 0.
    order.sort((a, b) => a.distance - b.distance);
    this.urls = order.map(({ base }) => base);
    // A new round: calls in progress do not change the choice.
    this.#current += this.count - (this.#current % this.count);
  }

  /** Makes later calls use this endpoint, unless another call has already failed over to a later one. */
  stay(endpoint: number): void {
    this.#current = Math.max(this.#current, endpoint);
  }

  /** Moves later calls past the failed `endpoint`, unless they have already moved on. */
  leave(endpoint: number): void {
    if (this.#current === endpoint) this.#current += 1;
  }

  /** Returns the endpoint to try after a call has failed at `endpoint`. */
  after(endpoint: number): number {
    return Math.max(endpoint + 1, this.#current);
  }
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
