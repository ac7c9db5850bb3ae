// The row of past runs: did the job run, where, and did it succeed?

import { startOf } from '../../data/requests.js';
import { ago, count, date, duration } from '../../ui/format.js';
import { html, useState } from '../../ui/html.js';
import { Icon } from '../../ui/icon.js';
import { Outcome, outcomeOf } from '../../ui/outcome.js';
import { Card, Facts, Metadata, Owner } from '../../ui/parts.js';

/** @import { Request } from '../../data/types.js' */

const RUNS_MAX = 30;
const ICONS = { ok: 'tick', danger: 'cross', neutral: 'dash', info: 'info', warn: 'warn' };

/** @param {Request[]} runs @param {number} skew */
function summary(runs, skew) {
  const success = runs.findLast(({ outcome }) => outcome === 'success');
  if (success?.decided) return `last success ${ago(success.decided + skew)}`;
  return runs.some(({ outcome }) => outcome) ? 'none succeeded' : 'the clients reported no outcomes';
}

/** `skew` is the browser's time minus the server's. @param {{ requests?: Request[], skew: number }} props */
export function Runs({ requests = [], skew }) {
  const [token, setToken] = useState(/** @type {number | undefined} */ (undefined));
  const all = requests.filter(({ fencingToken, decided }) => fencingToken && decided);
  if (all.length === 0) return null;
  const runs = all.sort((a, b) => (a.decided ?? 0) - (b.decided ?? 0)).slice(-RUNS_MAX);
  const chosen = runs.find(({ fencingToken }) => fencingToken === token) ?? runs[runs.length - 1];
  const mark = (/** @type {Request} */ run) => {
    const [state, tone] = outcomeOf(run);
    const label = `${state}, ${date(run.granted ?? startOf(run))}`;
    // Radio buttons are one stop of the Tab key, and follow the arrow keys.
    return html`<label key=${run.fencingToken} class=${tone} title=${label}>
      <input type="radio" name="run" aria-label=${label} checked=${run === chosen} onChange=${() => setToken(run.fencingToken)} />
      <${Icon} name=${ICONS[tone]} />
    </label>`;
  };
  const { owner, granted, decided = 0, refused = 0, metadata } = chosen;
  return html`<div class="runs"><${Card} title="Runs" help="runs" note=${summary(all, skew)}>
    <div role="radiogroup" aria-label="Runs, oldest first">${runs.map(mark)}</div>
    <${Facts} items=${[
      [chosen === runs.at(-1) ? 'Last run' : 'Selected run', html`<${Outcome} request=${chosen} />`],
      ['Owner', html`<${Owner} name=${owner} />`],
      ['Started', date(granted)],
      ['Duration', duration(granted && decided - granted)],
      ['Refused tries', count(refused)],
    ]} />
    <${Metadata} metadata=${metadata} />
  <//></div>`;
}
