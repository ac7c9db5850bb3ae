import { BlockList, isIP, isIPv4 } from 'node:net';

import { variable } from '../src/client/environment.js';

const LOOPBACK = /^((.+\.)?localhost\.?|127(\.\d+){3}|\[::1\])$/;

/** An outbound HTTP proxy. */
export interface Proxy {
  /** Without the credentials, so that errors can show it. */
  readonly url: URL;
  readonly headers: Record<string, string>;
}

/**
 * Returns the proxy that the environment names for `target`. As in Node's own clients, the variables
 * count only with `NODE_USE_ENV_PROXY=1` or `--use-env-proxy`.
 *
 * @throws TypeError if the variable is not a URL of an HTTP proxy.
 */
export function proxyFor(target: URL): Proxy | undefined {
  const name = target.protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY';
  const text = isEnabled() && inEitherCase(name);
  if (!text || LOOPBACK.test(target.hostname)) return undefined;
  const exemptions = inEitherCase('NO_PROXY')
    ?.toLowerCase()
    .match(/[^\s,]+/g);
  if (exemptions?.some((entry) => matches(entry, target))) return undefined;
  const proxy = parse(text.includes('://') ? text : `http://${text}`);
  // The value may have a password.
  if (!proxy) throw new TypeError(`invalid ${name}: expected http://host:port`);
  return proxy;
}

/** Returns the host and the port of a URL, as `node:net` takes them. */
export function addressOf({ hostname, port, protocol }: URL): { host: string; port: number } {
  return { host: hostname.replace(/^\[|\]$/g, ''), port: Number(port || (protocol === 'https:' ? 443 : 80)) };
}

function isEnabled(): boolean {
  const flags = [...(variable('NODE_OPTIONS')?.split(/\s+/) ?? []), ...process.execArgv];
  const flag = flags.findLast((one) => /^--(no-)?use-env-proxy$/.test(one));
  return flag ? flag === '--use-env-proxy' : variable('NODE_USE_ENV_PROXY') === '1';
}

function inEitherCase(name: string): string | undefined {
  return variable(name.toLowerCase()) ?? variable(name);
}

/** Returns true if an entry of `NO_PROXY` covers `target`. */
function matches(entry: string, target: URL): boolean {
  const { host, port } = addressOf(target);
  if (entry.includes('/')) return isInSubnet(host, entry);
  const [first = '', last = ''] = entry.split('-');
  if ([first, last, host].every(isIPv4)) {
    const range = new BlockList();
    range.addRange(first, last);
    return range.check(host);
  }
  const domain = `.${entry.replace(/^\*?\./, '')}`;
  const forms = [host, target.hostname, `${target.hostname}:${port}`];
  return entry === '*' || forms.some((form) => `.${form}`.endsWith(domain));
}

/** Returns true if `host` is an address in `cidr`. As in curl and Go, a name is not resolved for this. */
function isInSubnet(host: string, cidr: string): boolean {
  const [, network = '', bits] = /^\[?([\da-f:.]+)\]?\/(\d+)$/.exec(cidr) ?? [];
  const version = isIP(network);
  if (!version || isIP(host) !== version || Number(bits) > (version === 4 ? 32 : 128)) return false;
  const family = version === 4 ? 'ipv4' : 'ipv6';
  const subnet = new BlockList();
  subnet.addSubnet(network, Number(bits), family);
  return subnet.check(host, family);
}

function parse(text: string): Proxy | undefined {
  try {
    const { protocol, origin, username, password, pathname, search, hash } = new URL(text);
    // An unescaped `/`, `?` or `#` in a password ends the authority, so errors would show its start as a port.
    if (!/^https?:$/.test(protocol) || (pathname + search + hash).includes('@')) return undefined;
    const credentials = Buffer.from(decodeURIComponent(`${username}:${password}`)).toString('base64');
    const headers = username || password ? { 'Proxy-Authorization': `Basic ${credentials}` } : {};
    return { url: new URL(origin), headers };
  } catch {
    return undefined;
  }
}
