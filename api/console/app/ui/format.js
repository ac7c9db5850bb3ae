// Text for numbers, durations and times.

const NUMBER = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });
const LIST = new Intl.ListFormat('en-GB');
const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: 'medium', hourCycle: 'h23' });
const DAY = new Intl.DateTimeFormat(undefined, { month: 'short', day: 'numeric' });
const DATE = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium', hourCycle: 'h23' });

/** Returns "850 ms", "12 s", "3 min 5 s", "2 h 10 min" or "3 d 4 h". @param {number | null} [ms] */
export function duration(ms) {
  if (ms == null) return '–';
  if (ms < 1000) return `${Math.max(0, Math.round(ms))} ms`;
  if (ms < 10_000) return `${Math.floor(ms / 100) / 10} s`;
  const s = Math.floor(ms / 1000);
  /** @type {(size: number, unit: string, partSize: number, partUnit: string) => string} */
  const two = (size, unit, partSize, partUnit) => {
    const part = Math.floor((s % size) / partSize);
    return `${Math.floor(s / size)} ${unit}${part ? ` ${part} ${partUnit}` : ''}`;
  };
  if (s < 60) return `${s} s`;
  if (s < 3600) return two(60, 'min', 1, 's');
  return s < 86_400 ? two(3600, 'h', 60, 'min') : two(86_400, 'd', 3600, 'h');
}

/** @param {number | null} [n] */
export const count = (n) => (n == null ? '–' : NUMBER.format(n));

/** @param {number} n @param {string} noun */
export const plural = (n, noun) => `${count(n)} ${noun}${n === 1 ? '' : 's'}`;

/** Returns "a", "a and b" or "a, b and c". @param {string[]} items */
export const list = (items) => LIST.format(items);

/** @param {string | number | null} [at] */
export const date = (at) => (at ? DATE.format(new Date(at)) : '–');

/** Returns the day and the month. @param {number} ms */
export const shortDate = (ms) => DAY.format(ms);

/** @param {number} ms */
export const ago = (ms) => (Date.now() - ms < 1000 ? 'just now' : `${duration(Math.floor((Date.now() - ms) / 1000) * 1000)} ago`);

/** Returns the value of a `datetime-local` input. @param {number} ms */
export const localInput = (ms) => new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 16);

/** Removes the process id from a default owner, `user@host:pid`. @param {string} [owner] */
export const withoutPid = (owner) => owner?.replace(/^([^\s/]+):\d+$/, '$1');

/** @param {number} ms */
export const time = (ms) => TIME.format(ms);

/** Turns an API constant such as `force_released` into words. @param {string} name */
export const words = (name) => name.replaceAll('_', ' ');

/** Marks the white space at both ends of a name, which a page would not show. @param {string} name */
export const visible = (name) => name.replace(/^\s+|\s+$/g, (space) => '␣'.repeat(space.length));
