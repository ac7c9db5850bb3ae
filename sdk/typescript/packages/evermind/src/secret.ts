import { crc32 } from 'node:zlib';

const KINDS = {
  apiKey: { prefix: 'evk_', name: 'an API key', source: 'an API key, as printed by `evermind keys create`,' },
  licenceKey: { prefix: 'evl_', name: 'a licence key', source: 'a licence key, as issued by the operator,' },
} as const;

export type SecretKind = keyof typeof KINDS;

/** The length of a key without its prefix: 32 random bytes and their CRC-32, in base32 (RFC 4648). */
const DIGITS = 58;
const ALPHABET = 'abcdefghijklmnopqrstuvwxyz234567';

/**
 * Describes the typing error in a key, or returns undefined if the key may be valid. Unknown
 * formats are accepted, because operators can choose their own API keys.
 */
export function findMistake(kind: SecretKind, text: string): { message: string; hint: string } | undefined {
  const { prefix, name, source } = KINDS[kind];
  const hint = `${source} is ${prefix} and ${DIGITS} more characters`;
  const other = kind === 'apiKey' ? 'licenceKey' : 'apiKey';
  if (isValid(other, text)) return { message: `this is ${KINDS[other].name}, but ${name} is needed`, hint };
  const looksLikeOne = text.startsWith(prefix) && text.length === prefix.length + DIGITS;
  if (!looksLikeOne || isValid(kind, text)) return undefined;
  const key = name.replace(/^an? /, 'the ');
  return { message: `${key} is mistyped: its checksum is wrong; copy it again`, hint };
}

/** Returns true if the key's checksum, which covers the prefix, is correct. */
function isValid(kind: SecretKind, text: string): boolean {
  const { prefix } = KINDS[kind];
  if (!text.startsWith(prefix) || text.length !== prefix.length + DIGITS) return false;
  const bytes = decode(text.slice(prefix.length));
  if (bytes === undefined) return false;
  const check = crc32(Buffer.concat([Buffer.from(prefix), bytes.subarray(0, -4)]));
  return bytes.readUInt32BE(bytes.length - 4) === check;
}

function decode(digits: string): Buffer | undefined {
  const bytes: number[] = [];
  let bits = 0;
  let held = 0;
  for (const digit of digits) {
    const value = ALPHABET.indexOf(digit);
    if (value < 0) return undefined;
    held = (held << 5) | value;
    bits += 5;
    if (bits >= 8) {
      bits -= 8;
      bytes.push(held >> bits);
      held &= (1 << bits) - 1;
    }
  }
  // The remaining bits must be 0.
  return held === 0 ? Buffer.from(bytes) : undefined;
}
