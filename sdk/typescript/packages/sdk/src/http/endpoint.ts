/** The lanes of an endpoint. `waits` has the requests that a node keeps open on purpose. */
export type LaneName = 'renewals' | 'releases' | 'calls' | 'waits';

/** One address of a node or a load balancer. */
export class Endpoint {
  /** The configured URL, without a trailing slash. */
  readonly url: string;
  /** An IP address of the URL's host. Undefined if the sender chooses it. */
  readonly address: string | undefined;
  /** True after a late or failed request, until a timely response. */
  isSlow = false;
  /** True until the first look-up of the host ends. Its addresses then replace this endpoint. */
  isResolving = false;
  readonly inFlight: Record<LaneName, number> = { renewals: 0, releases: 0, calls: 0, waits: 0 };
  /** The monotonic time in ms until which a lane sends no batch, because one was refused. */
  readonly singlesUntil: Partial<Record<LaneName, number>> = {};
  /** The wall-clock time in ms at which the last late request was sent, or a node fell silent or was stuck. */
  lateSince = 0;
  /** True if the next request must avoid the idle connections. */
  isStuck = false;
  /** The monotonic time in ms since which a renewal has been opening a connection, if the sender knows. */
  handshakeSince = -Infinity;
  /** The number of late renewals that stay open outside their lane. */
  lateRenewals = 0;
  /** The monotonic time in ms at which such a renewal last got its response. */
  answeredLateAt = -Infinity;

  constructor(url: string, address?: string) {
    this.url = url;
    this.address = address;
  }
}
