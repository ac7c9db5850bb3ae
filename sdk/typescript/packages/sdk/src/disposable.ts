/** Adds the method for `await using` to a class, if the runtime supports it. */
export function disposeWith<T>(type: { prototype: T }, dispose: (instance: T) => Promise<unknown>): void {
  // Without the symbol, a method in the class would have the name "undefined".
  if (!(Symbol as { asyncDispose?: symbol }).asyncDispose) return;
  Object.defineProperty(type.prototype, Symbol.asyncDispose, {
    async value(this: T) {
      await dispose(this);
    },
  });
}
