import { X509Certificate, createPrivateKey } from 'node:crypto';
import fs from 'node:fs';
import tls from 'node:tls';

import { variable } from '../src/client/environment.js';
import type { ConnectionOptions } from '../src/http/options.js';
import { type Setting, fileSetting, fixedSetting } from '../src/setting.js';

/** A client certificate with its chain, and its private key, as PEM. */
interface Identity {
  readonly cert: string;
  readonly key: string;
}

/** The certificates of a client. A change of a file creates a new object. */
export interface Certificates {
  /** The option or the path that `ca` is from. */
  readonly caSource: string | undefined;
  /** The CA certificates that the client trusts instead of Node's. */
  readonly ca: string[] | undefined;
  readonly identity: Identity | undefined;
  /** Shared by all connections, because it is costly to create. */
  readonly secureContext: tls.SecureContext | undefined;
}

/** @throws TypeError if a certificate or the key is missing or invalid. */
export function certificatesOf(options: ConnectionOptions): Setting<Certificates> {
  const pem = ArrayBuffer.isView(options.ca) ? new TextDecoder().decode(options.ca) : options.ca;
  const caFile = options.caFile ?? variable('EVERMIND_CA_FILE');
  const authorities = authoritiesOf(pem, caFile);
  const identities = identityOf(options);
  return combined(authorities, identities, (ca, identity) => ({
    caSource: pem ?? caFile,
    ca,
    identity,
    secureContext: (ca ?? identity) && tls.createSecureContext({ ca, ...identity }),
  }));
}

function authoritiesOf(pem: string | undefined, file: string | undefined): Setting<string[] | undefined> {
  const parse = (text: string) => parseCertificates(text, 'CA');
  if (pem !== undefined) return fixedSetting(parse(pem));
  return file ? fileSetting('caFile or EVERMIND_CA_FILE', file, fs, parse) : fixedSetting(undefined);
}

function identityOf(options: ConnectionOptions): Setting<Identity | undefined> {
  const certFile = options.certFile ?? variable('EVERMIND_CERT_FILE');
  const keyFile = options.keyFile ?? variable('EVERMIND_KEY_FILE');
  if (!certFile && !keyFile) return fixedSetting(undefined);
  if (!certFile || !keyFile) {
    throw new TypeError(
      'a client certificate needs the paths of two files; ' +
        'hint: set both certFile and keyFile, or EVERMIND_CERT_FILE and EVERMIND_KEY_FILE',
    );
  }
  const chains = fileSetting('certFile or EVERMIND_CERT_FILE', certFile, fs, (text) =>
    parseCertificates(text, 'client').join(''),
  );
  const keys = fileSetting('keyFile or EVERMIND_KEY_FILE', keyFile, fs, checkKey);
  return combined(chains, keys, (cert, key) => {
    if (new X509Certificate(cert).checkPrivateKey(createPrivateKey(key))) return { cert, key };
    throw new TypeError('the key in keyFile or EVERMIND_KEY_FILE does not match the client certificate');
  });
}

/** Follows two settings. If `combine` throws for any but their first values, its previous result stays. */
function combined<A, B, T>(first: Setting<A>, second: Setting<B>, combine: (a: A, b: B) => T): Setting<T> {
  let inputs = [first.get(), second.get()] as const;
  let value = combine(...inputs);
  return {
    get() {
      if (first.get() === inputs[0] && second.get() === inputs[1]) return value;
      inputs = [first.get(), second.get()];
      try {
        value = combine(...inputs);
      } catch {
        // Only one file of a pair has been replaced so far.
      }
      return value;
    },
    reload() {
      first.reload();
      second.reload();
    },
  };
}

function parseCertificates(pem: string, kind: 'CA' | 'client'): string[] {
  try {
    // `createSecureContext` would ignore a truncated certificate.
    const blocks = pem.slice(pem.indexOf('-----BEGIN CERTIFICATE')).split(/(?=-----BEGIN CERTIFICATE)/);
    return blocks.map((block) => new X509Certificate(block).toString());
  } catch (cause) {
    throw new TypeError(`the ${kind} certificates are invalid: expected PEM without indentation`, { cause });
  }
}

function checkKey(pem: string): string {
  try {
    createPrivateKey(pem);
    return pem;
  } catch (cause) {
    throw new TypeError('the private key is invalid: expected PEM without a passphrase', { cause });
  }
}
