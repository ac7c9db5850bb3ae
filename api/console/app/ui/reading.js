// The states of a reading that have no data to show.

import { html } from './html.js';
import { Empty, Failed, Loading } from './parts.js';

/** @import { Reading } from '../data/read.js' */
/** @import { Child } from '../data/types.js' */

/** Stands in for the data of a reading that has none. `refusal` is the title of a refusal. @param {{ of: Reading<unknown>, refusal?: string }} props */
export function Missing({ of: { state, error }, refusal = 'The server refuses this read' }) {
  if (state === 'refused') return html`<${Failed} title=${refusal} error=${error} />`;
  return error ? html`<${Empty} title="No data yet">${error.message} The console keeps trying.<//>` : html`<${Loading} />`;
}

/** The empty result of a search. `searched` names the part that was searched, unless that is everything. @param {{ title: string, searched?: string, children?: Child }} props */
export const NoMatch = ({ title, searched, children }) =>
  searched
    ? html`<${Empty} title="The search is incomplete">It found nothing in ${searched}. The rest was not searched.<//>`
    : html`<${Empty} title=${title}>${children}<//>`;
