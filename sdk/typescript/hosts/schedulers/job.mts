export const SCHEDULE = '*/10 * * * * *';
export const PERIOD = 10_000;

/** Prints the number of the current tick by this process's clock, and fails in every other tick. */
export function job(name: string): void {
  const tick = Math.floor(Date.now() / PERIOD);
  console.log(`${name} ${tick}`);
  if (tick % 2) throw new RangeError('an odd tick');
}
