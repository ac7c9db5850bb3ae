// Licences and API keys. An operator manages all licences; a team sees its own.

/** @import { ViewProps } from '../../data/types.js' */
import { html } from '../../ui/html.js';
import { Licence } from './licence.js';
import { List } from './list.js';
import { Team } from './team.js';

/** @param {ViewProps} props */
export function Licences({ visitor, identity, params }) {
  const id = params.get('id');
  if (!visitor.operator) return html`<${Team} />`;
  return id ? html`<${Licence} key=${id} id=${id} identity=${identity} />` : html`<${List} params=${params} />`;
}
