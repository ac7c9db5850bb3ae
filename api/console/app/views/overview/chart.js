import uPlot from '../../../vendor/uplot.js';
import { time } from '../../ui/format.js';
import { html, useEffect, useRef, useState } from '../../ui/html.js';
import { Card } from '../../ui/parts.js';

const HEIGHT = 150;
const SCHEME = matchMedia('(prefers-color-scheme: dark)');

/**
 * A time series. The legend shows each `summary`, or the values under the pointer.
 * @param {{ title: string, note: string, times: number[], format: (value: number | null) => string, isSparse?: boolean,
 *   series: { name: string, colour: string, values: (number | null)[], summary: number | null }[] }} props
 */
export function Chart({ title, note, times, series, format, isSparse }) {
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  const plot = useRef(/** @type {uPlot | undefined} */ (undefined));
  const [at, setAt] = useState(/** @type {number | null} */ (null));
  useEffect(() => {
    const element = /** @type {HTMLElement} */ (box.current);
    // A canvas needs resolved colours.
    const colour = (/** @type {string} */ name) => () => {
      element.style.color = `var(--${name})`;
      return getComputedStyle(element).color;
    };
    const axis = { stroke: colour('muted'), font: `11px ${getComputedStyle(element).fontFamily}`, ticks: { show: false } };
    /** @type {(format: (value: number) => string) => (plot: uPlot, values: number[]) => string[]} */
    const labels = (format) => (_, values) => values.map(format);
    const chart = new uPlot({
      width: element.clientWidth,
      height: HEIGHT,
      ms: 1,
      padding: [8, 4, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false }, points: { show: false } },
      scales: { y: { range: (/** @type {uPlot} */ _, /** @type {number} */ __, /** @type {number} */ max) => [0, Math.max(max * 1.1, 1)] } },
      axes: [
        { ...axis, size: 24, space: 56, incrs: [60_000, 120_000, 300_000], grid: { show: false }, values: labels((ms) => time(ms).slice(0, -3)) },
        { ...axis, size: isSparse ? 52 : 36, space: 30, grid: { stroke: colour('line'), width: 1 }, values: labels(format),
          ...(isSparse && { incrs: [1, 2, 5, 10, 20, 50, 100, 200, 500, 1e3, 2e3, 5e3, 1e4, 2e4, 6e4, 12e4, 3e5, 6e5, 36e5] }) },
      ],
      series: [{}, ...series.map((one, index) => ({
        stroke: colour(one.colour),
        width: 1.75,
        spanGaps: isSparse,
        dash: index > 0 ? [4, 3] : undefined,
        points: { show: Boolean(isSparse), size: 3, fill: colour(one.colour) },
        fill: index > 0 ? undefined : () => colour(one.colour)().replace(')', ', 0.12)'),
      }))],
      hooks: { setCursor: [(/** @type {uPlot} */ { cursor }) => setAt(cursor.idx ?? null)] },
    }, [times, ...series.map(({ values }) => values)], element);
    plot.current = chart;
    const resize = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height: HEIGHT }));
    resize.observe(element);
    const redraw = () => chart.redraw();
    SCHEME.addEventListener('change', redraw);
    return () => {
      SCHEME.removeEventListener('change', redraw);
      resize.disconnect();
      chart.destroy();
    };
  }, []);
  useEffect(() => plot.current?.setData([times, ...series.map(({ values }) => values)]), [times]);
  return html`<${Card} title=${title} note=${at === null || !times[at] ? note : `at ${time(times[at])}`}>
    <div class="legend">
      ${series.map(({ name, colour, values, summary }, index) => html`<span>
        <i class=${index > 0 ? 'line dashed' : 'line'} style=${{ color: `var(--${colour})` }} />
        ${name} <strong>${format(at === null ? summary : values[at])}</strong>
      </span>`)}
    </div>
    <div class="chart" ref=${box} role="img" aria-label="Chart: ${title}, ${note}" />
  <//>`;
}
