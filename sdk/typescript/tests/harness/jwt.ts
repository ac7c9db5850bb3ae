import { randomUUID } from 'node:crypto';

/** Returns a new JWT with a false signature, which expires after `seconds`. */
export function jwt(seconds: number, padding = ''): string {
  const encode = (part: object) => Buffer.from(JSON.stringify(part)).toString('base64url');
  // The subject puts `-` and `_` into the encoding.
  const claims = { sub: '???>>>é', jti: randomUUID(), exp: Date.now() / 1000 + seconds, padding };
  return `${encode({ alg: 'ES256' })}.${encode(claims)}.${'s'.repeat(86)}`;
}
