import { ACTIVITY_MS, percentile } from '../../data/activity.js';
import { count, duration } from '../../ui/format.js';
import { html, useMemo } from '../../ui/html.js';
import { Chart } from './chart.js';

/** @import { Activity } from '../../data/activity.js' */

/** The charts widen from 2 to 15 minutes as data accumulates. Each span has 60 points or fewer. */
const SPANS_MS = [120_000, 300_000, ACTIVITY_MS];
const POINTS = 60;

/** @param {Activity} activity @param {number} end @param {number} step */
function summarise(activity, end, step) {
  const start = end - POINTS * step;
  const times = Array.from({ length: POINTS }, (_, at) => start + (at + 1) * step);
  const rate = (/** @type {'granted' | 'queued' | 'abandoned'} */ what) => {
    const values = times.map((time) => {
      // A gap, because zero would claim that nothing happened.
      if (time - step < activity.since - 1000) return null;
      let sum = 0;
      for (let ms = time - step; ms < time; ms += 1000) sum += activity.seconds.get(ms / 1000)?.[what] ?? 0;
      return (sum * 1000) / step;
    });
    const known = values.filter((value) => value !== null);
    return { values, summary: known.length > 0 ? known.reduce((a, b) => a + b) / known.length : null };
  };
  const waits = times.map(() => /** @type {number[]} */ ([]));
  for (const { at, ms, isGranted } of activity.waits) if (isGranted) waits[Math.floor((at - start) / step)]?.push(ms);
  const waitTime = (/** @type {number} */ share) => ({
    values: waits.map((values) => percentile(values, share)),
    summary: percentile(waits.flat(), share),
  });
  return {
    times,
    grants: [{ name: 'Granted', colour: 'hold', ...rate('granted') }],
    waits: [{ name: 'Queued', colour: 'wait', ...rate('queued') }, { name: 'Abandoned', colour: 'danger', ...rate('abandoned') }],
    waitTimes: [{ name: 'Median', colour: 'ok', ...waitTime(0.5) }, { name: 'p99', colour: 'muted', ...waitTime(0.99) }],
  };
}

/** @param {{ activity: Activity, now: number }} props */
export function Charts({ activity, now }) {
  const step = (SPANS_MS.find((span) => now - activity.since < span * 1.5) ?? ACTIVITY_MS) / POINTS;
  const end = Math.floor((now - 500) / 1000) * 1000;
  // The points stay on one grid, so that the lines move and do not change their shape.
  const gridEnd = end - (end % step);
  const { times, grants, waits, waitTimes } = useMemo(() => summarise(activity, gridEnd, step), [activity, activity.since, gridEnd, step]);
  return html`<div class="charts">
    <${Chart} title="Grants" note="per second" times=${times} series=${grants} format=${count} />
    <${Chart} title="Waits" note="per second" times=${times} series=${waits} format=${count} />
    <${Chart} title="Wait time" note="from queueing to grant" times=${times} series=${waitTimes} format=${duration} isSparse />
  </div>`;
}
