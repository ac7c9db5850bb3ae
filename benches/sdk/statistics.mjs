export const sum = (values) => values.reduce((a, b) => a + b, 0);

// Spreading the cycles of a long measurement into arguments would overflow the stack.
export const min = (values) => values.reduce((a, b) => Math.min(a, b));
export const max = (values) => values.reduce((a, b) => Math.max(a, b));

export function median(values) {
  const sorted = values.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}
