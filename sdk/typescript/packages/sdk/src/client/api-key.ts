import { expiryOf } from '../jwt.js';
import { files } from '../runtime.js';
import { type Setting, fileSetting, fixedSetting } from '../setting.js';
import { ProvidedToken } from '../token-provider.js';
import { variable } from './environment.js';
import type { EvermindOptions } from './options.js';

/** The form of an API key that the cluster has generated. */
const GENERATED_KEY = /^evk_[\dA-Za-z]{58}$/;

/** Returns the source of a client's API key. */
export function apiKeyOf({ apiKey, apiKeyFile }: EvermindOptions): Setting<string> {
  if (typeof apiKey === 'function') return new ProvidedToken(async () => checkApiKey(await apiKey(), true));
  const key = apiKey ?? (apiKeyFile ? undefined : variable('EVERMIND_API_KEY'));
  const file = apiKeyFile ?? variable('EVERMIND_API_KEY_FILE');
  return key === undefined && file
    ? fileSetting('apiKeyFile or EVERMIND_API_KEY_FILE', file, files(), parseApiKey)
    : fixedSetting(checkApiKey(key));
}

function parseApiKey(text: string, previous = ''): string {
  // A half-written file has the start of a generated key, which the rest of another would complete.
  const isTruncated = text.length < previous.length && GENERATED_KEY.test(text + previous.slice(text.length));
  if (isTruncated || isTruncatedJwt(text, previous)) throw new TypeError('the API key is incomplete');
  return checkApiKey(text);
}

function isTruncatedJwt(text: string, previous: string): boolean {
  const [header, , signature] = text.split('.');
  const [oldHeader, , oldSignature] = previous.split('.');
  if (!oldSignature) return false;
  if (!signature) return 'eyJ'.startsWith(text.slice(0, 3));
  // Equal headers name the same signing key. If the issuer has a shorter key, the expiry ends the doubt.
  return header === oldHeader && signature.length < oldSignature.length && expiryOf(previous) > Date.now();
}

function checkApiKey(value: unknown, isProvided = false): string {
  // The output of a command ends with a line break.
  const apiKey = isProvided && typeof value === 'string' ? value.trim() : value;
  if (typeof apiKey === 'string' && /^[!-~]+$/.test(apiKey)) return apiKey;
  if (isProvided) throw new TypeError('its result is not an API key or a token');
  const fault = apiKey ? 'has characters that are not allowed in an HTTP header' : 'is missing or empty';
  const hint =
    !apiKey && variable('EVERMIND_LOCK_KEY')
      ? '`evermind lock run` and `elect` pass it to a command only with --pass-api-key'
      : 'set the option, EVERMIND_API_KEY or EVERMIND_API_KEY_FILE';
  throw new TypeError(`apiKey ${fault}: ${hint}`);
}
