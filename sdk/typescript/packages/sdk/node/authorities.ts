import { X509Certificate } from 'node:crypto';
import fs from 'node:fs';
import tls from 'node:tls';

import { type Setting, fileSetting, fixedSetting } from '../src/setting.js';

/** The source of the CA certificates: as PEM, or else in a file, or else Node's. */
export interface Trust {
  readonly ca: string | undefined;
  readonly caFile: string | undefined;
}

/** The CA certificates that a client trusts instead of Node's. */
export interface Authorities {
  readonly ca: string[];
  /** Shared by all connections, because it is costly to create. */
  readonly secureContext: tls.SecureContext;
}

/** @throws TypeError if the certificates are invalid. */
export function authoritiesOf({ ca, caFile }: Trust): Setting<Authorities | undefined> {
  if (ca !== undefined) return fixedSetting(parse(ca));
  return caFile ? fileSetting(caFile, fs, parse) : fixedSetting(undefined);
}

function parse(pem: string): Authorities {
  try {
    // `createSecureContext` would ignore a truncated certificate.
    const blocks = pem.slice(pem.indexOf('-----BEGIN CERTIFICATE')).split(/(?=-----BEGIN CERTIFICATE)/);
    const ca = blocks.map((block) => new X509Certificate(block).toString());
    return { ca, secureContext: tls.createSecureContext({ ca }) };
  } catch (cause) {
    throw new TypeError('the CA certificates are invalid: expected text in PEM format', { cause });
  }
}
