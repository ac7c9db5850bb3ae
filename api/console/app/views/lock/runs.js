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

/** @param {Request[]} runs */
function summary(runs) {
  const success = runs.findLast(({ outcome }) => outcome === 'success');
  if (success?.finished) return `last success ${ago(success.finished)}`;
  return runs.some(({ outcome }) => outcome) ? 'none succeeded' : 'the clients reported no outcomes';
}

/** @param {{ requests?: Request[] }} props */
export function Runs({ requests = [] }) {
  const [token, setToken] = useState(/** @type {number | undefined} */ (undefined));
  const all = requests.filter(({ fencingToken, finished }) => fencingToken && finished);
  if (all.length === 0) return null;
  const runs = all.sort((a, b) => (a.finished ?? 0) - (b.finished ?? 0)).slice(-RUNS_MAX);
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
  const { owner, granted, finished = 0, refused = 0, metadata } = chosen;
  return html`<div class="runs"><${Card} title="Runs" help="runs" note=${summary(all)}>
    <div role="radiogroup" aria-label="Runs, oldest first">${runs.map(mark)}</div>
    <${Facts} items=${[
      [chosen === runs.at(-1) ? 'Last run' : 'Selected run', html`<${Outcome} request=${chosen} />`],
      ['Owner', html`<${Owner} name=${owner} />`],
      ['Started', date(granted)],
      ['Duration', duration(granted && finished - granted)],
      ['Refused tries', count(refused)],
    ]} />
    <${Metadata} metadata=${metadata} />
  <//></div>`;
}
