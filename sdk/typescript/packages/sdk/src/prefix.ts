/** The fields of responses that contain lock keys. */
const KEY_FIELDS = new Set(['key', 'keys', 'anyOf', 'lastKey']);

/** Removes `prefix` from the start of `key`, if it is there. */
export function withoutPrefix(key: string, prefix: string): string {
  // An untyped caller may pass any value, which the server then rejects.
  return typeof key === 'string' && key.startsWith(prefix) ? key.slice(prefix.length) : key;
}

/** Copies a JSON response without `prefix` in its lock keys. `depth` bounds the recursion. */
export function stripKeys(value: unknown, prefix: string, field = '', depth = 8): unknown {
  if (typeof value === 'string') return KEY_FIELDS.has(field) ? withoutPrefix(value, prefix) : value;
  // The names in `metadata` are the application's.
  if (typeof value !== 'object' || !value || field === 'metadata' || depth === 0) return value;
  if (Array.isArray(value)) return value.map((item) => stripKeys(item, prefix, field, depth - 1));
  if (field === 'freeze' && 'prefix' in value) {
    // A shorter prefix covers all keys of the client, and so becomes empty.
    return { ...value, prefix: String(value.prefix).slice(prefix.length) };
  }
  return Object.fromEntries(
    Object.entries(value).map(([name, item]) => [name, stripKeys(item, prefix, name, depth - 1)]),
  );
}
