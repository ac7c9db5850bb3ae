import { randomHex } from './runtime.js';

/** The time is formatted in two halves, because `toString(16)` is slow beyond 31 bits. */
const HALF = 2 ** 24;

/** A new UUIDv7 (RFC 9562): 48 bits of time in ms, 72 of randomness. */
export function uuid(): string {
  const now = Date.now();
  const time = hex(now / HALF) + hex(now % HALF);
  const random = randomHex();
  // 7 is the version, and 8 the variant.
  return `${time.slice(0, 8)}-${time.slice(8)}-7${random.slice(0, 3)}-8${random.slice(3, 6)}-${random.slice(6, 18)}`;
}

function hex(half: number): string {
  return (half | 0).toString(16).padStart(6, '0');
}
