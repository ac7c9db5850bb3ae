import type { ApiKeyResponse, CallOptions, DeletedApiKey } from './contract.js';
import { type EvermindError, isNothingDone, OutcomeUnknownError, UnavailableError } from './errors.js';
import { wasNeverSent } from './http/sender.js';
import { CONNECTION_OPTIONS, type ConnectionOptions, checkOptions } from './http/options.js';
import { Transport } from './http/transport.js';

/** Connection options of {@link createApiKey} and {@link deleteApiKey}. */
export interface ApiKeyOptions extends CallOptions, ConnectionOptions {
  /** The licence key (`evl_…`), issued by the cluster's operator. */
  readonly licenceKey: string;
}

/**
 * Restrictions of a new API key. By default the key can acquire and read all locks of its licence,
 * and has no expiry.
 */
export interface ApiKeyTerms {
  /** A display name: 1 to 128 bytes without control characters. */
  readonly name?: string | undefined;
  /** The API key's expiry, as a date (`2030-01-31`) or an RFC 3339 timestamp. */
  readonly expires?: string | undefined;
  /** Restricts the API key to locks whose keys start with this prefix. */
  readonly prefix?: string | undefined;
  /**
   * The permissions: `acquire` (includes extend and release), `read`, `force` (act on the locks of
   * other clients), `long_lease` (leases above 24 h), and `freeze` (add and remove freezes). Default:
   * `acquire` and `read`.
   */
  readonly permissions?: readonly ('acquire' | 'read' | 'force' | 'long_lease' | 'freeze')[] | undefined;
}

/**
 * Creates an API key. The secret is returned only once, so a request that may have reached the
 * server is not retried.
 *
 * @throws {@link OutcomeUnknownError} if there is no response, or one with status 5xx that does not rule out
 * that a key was created. The secret of such a key is lost.
 */
export async function createApiKey({
  licenceKey,
  signal,
  name,
  expires,
  prefix,
  permissions,
  ...options
}: ApiKeyOptions & ApiKeyTerms): Promise<ApiKeyResponse> {
  // JSON omits undefined fields.
  const body = { licenceKey, name, expires, prefix, permissions };
  checkOptions(options, { ...CONNECTION_OPTIONS, ...body, signal });
  const transport = new Transport(options);
  const call = { method: 'POST', path: '/api-key', body, once: true, signal } as const;
  const reply = await transport.call(call).catch((error: unknown) => {
    if (!UnavailableError.is(error) || wasNeverSent(error)) throw error;
    throw unknown(error);
  });
  if (reply.error) {
    const { status = 0 } = reply.error;
    throw status >= 500 && !isNothingDone(reply.error) ? unknown(reply.error) : reply.error;
  }
  return reply.body as ApiKeyResponse;
}

function unknown(cause: EvermindError): OutcomeUnknownError {
  const message = `an API key may or may not have been created: ${cause.message}`;
  return new OutcomeUnknownError(message, { code: 'outcome_unknown', cause });
}

/**
 * Deletes an API key of the licence. Resolves to its long locks, which stay held, or to undefined if it has
 * none. Throws `api_key_not_found` if the licence has no such key.
 */
export async function deleteApiKey(
  options: ApiKeyOptions & { readonly apiKey: string },
): Promise<DeletedApiKey | undefined> {
  const { licenceKey, apiKey, signal } = options;
  checkOptions(options, { ...CONNECTION_OPTIONS, licenceKey, apiKey, signal });
  const transport = new Transport(options);
  const reply = await transport.call({
    method: 'DELETE',
    path: '/api-key',
    body: { licenceKey, apiKey },
    signal,
  });
  if (reply.error) throw reply.error;
  return reply.body as DeletedApiKey | undefined;
}
