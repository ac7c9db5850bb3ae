/** Unused random digits. Generating them for each call would take 10 % of its CPU time. */
let pool = '';

/** 128 random bits, as 32 hexadecimal digits. */
export function randomHex(): string {
  if (!pool) {
    for (const word of crypto.getRandomValues(new Uint16Array(512)))
      pool += word.toString(16).padStart(4, '0');
  }
  const hex = pool.slice(0, 32);
  pool = pool.slice(32);
  return hex;
}

/** A new UUIDv7 (RFC 9562): 48 bits of time in ms, 72 of randomness. */
export function uuid(): string {
  const time = Date.now().toString(16).padStart(12, '0');
  // 7 is the version, and 8 the variant.
  return (time + randomHex()).replace(/^(.{8})(.{4})(.{3})(.{3})(.{12}).*/, '$1-$2-7$3-8$4-$5');
}
