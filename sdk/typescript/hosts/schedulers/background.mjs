// A background task of node-cron, which succeeds, fails, and then crashes.
let runs = 0;

export async function task() {
  if (++runs === 2) throw new RangeError('the second run');
  if (runs === 3) process.exit(1);
}
