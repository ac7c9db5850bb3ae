// The time range of a view. It is part of the URL, so that a link shows the same range.

import { setParams } from '../shell/routes.js';
import { duration, localInput } from './format.js';
import { html } from './html.js';

/** @typedef {{ span?: number, to?: number }} Range */

const SPANS_MS = [1, 20, 60, 360, 1440, 7 * 1440, 30 * 1440, 90 * 1440].map((minutes) => minutes * 60_000);

/** Returns the length and the end of the range, in ms. Without an end, the view is live. @param {URLSearchParams} params @returns {Range} */
export function rangeOf(params) {
  const to = Date.parse(params.get('to') ?? '');
  return { span: SPANS_MS.find((ms) => `${ms}` === params.get('span')), to: to > 0 ? to : undefined };
}

/** @param {Range} props */
export function TimeRange({ span, to }) {
  /** @param {{ target: HTMLInputElement }} event */
  const setEnd = ({ target }) => target.validity.valid && setParams({ to: new Date(target.value).toISOString() });
  const nextMinute = () => new Date(Math.ceil(Date.now() / 60_000) * 60_000).toISOString();
  return html`<div class="range" role="group" aria-label="Time range">
    <select aria-label="Time span" value=${span ?? ''} onChange=${(/** @type {{ target: HTMLSelectElement }} */ event) => setParams({ span: event.target.value })}>
      <option value="">Latest</option>
      ${SPANS_MS.map((ms) => html`<option value=${ms}>Last ${duration(ms)}</option>`)}
    </select>
    ${to && html`<label>
      <span class="muted">until</span>
      <input type="datetime-local" required min="2000-01-01T00:00" max="9998-12-31T00:00" defaultValue=${localInput(to)} onChange=${setEnd} />
    </label>`}
    <button onClick=${() => setParams({ to: to ? '' : nextMinute() })}>${to ? 'Back to now' : 'Go to date'}</button>
  </div>`;
}
