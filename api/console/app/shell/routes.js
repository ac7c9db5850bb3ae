// URLs have the form `#/VIEW?PARAMS`. A fragment works under any path of a proxy, and a lock's key
// is a parameter because it may contain any character.

import { query } from '../data/api.js';

/** @import { Params } from '../data/types.js' */

/** Safari throws after 100 changes of the URL in 10 s, so typing updates it with a delay. */
const URL_DELAY_MS = 120;

/** Returns the login ticket of `evermind console`, and removes it from the URL and the browser's history. */
export function takeTicket() {
  const ticket = /^#ticket=(.*)$/.exec(location.hash)?.[1];
  if (ticket !== undefined) location.replace('#/');
  return ticket;
}

function parse() {
  const [, view = '', search = ''] = /^#?\/?([^?]*)\??(.*)$/.exec(location.hash) ?? [];
  return { view, params: new URLSearchParams(search) };
}

/** The current view and its parameters. `identity` is the tenant, which every link names. */
export const route = { ...parse(), identity: '', onChange: () => {} };
let timer = 0;

addEventListener('hashchange', () => {
  clearTimeout(timer);
  Object.assign(route, parse()).onChange();
});

/** @param {string} view @param {Params} [params] */
export const href = (view, params) => `#/${view}${query({ identity: route.identity, ...params })}`;

/** Changes parameters of the current view, without an entry in the browser's history. @param {Params} changes */
export function setParams(changes) {
  const search = query({ identity: route.identity, ...Object.fromEntries(route.params), ...changes });
  const from = location.hash;
  route.params = new URLSearchParams(search);
  route.onChange();
  clearTimeout(timer);
  timer = window.setTimeout(() => location.hash === from && history.replaceState(null, '', `#/${route.view}${search}`), URL_DELAY_MS);
}
