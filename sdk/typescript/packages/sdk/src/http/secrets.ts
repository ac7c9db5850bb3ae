/**
 * Copies a JSON value without API keys, JWTs, licence keys and session ids. `key` is the API key of the
 * request, which has no prefix if an operator has chosen it. `depth` bounds the recursion.
 */
export function redact<T>(value: T, key: string, depth = 64): T {
  if (typeof value === 'string') {
    // No valid key is shorter. Replacing a shorter text would garble error codes.
    const text = key.length < 16 ? value : value.replaceAll(key, '[redacted]');
    // A pattern that requires the dots of a JWT would take quadratic time.
    return text
      .replace(/eyJ[\w.-]{16,}/g, (match) => (match.includes('.eyJ') ? '[redacted]' : match))
      .replace(/ev[kls]_[0-9A-Za-z]{16,}/g, '[redacted]') as T;
  }
  if (typeof value !== 'object' || !value) return value;
  const inner = <V>(item: V) => redact(item, key, depth - 1);
  if (depth < 0) return [] as T;
  return (
    Array.isArray(value) ? value.map(inner) : Object.fromEntries(Object.entries(value).map(inner))
  ) as T;
}
