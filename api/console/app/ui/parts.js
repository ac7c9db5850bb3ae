// Small components that all views use.

import { href } from '../shell/routes.js';
import { visible, withoutPid } from './format.js';
import { html, useEffect } from './html.js';
import { Icon } from './icon.js';

/** @import { Child, Tone } from '../data/types.js' */

/** @param {{ title: string, subtitle?: Child, above?: Child, badge?: Child, actions?: Child, children?: Child }} props */
export function Page({ title, subtitle, above, badge, actions, children }) {
  useEffect(() => {
    document.title = `${title} · Evermind`;
  }, [title]);
  return html`
    <div class="page-head">
      <div>
        ${above}
        <div class="page-title"><h1><bdi>${visible(title)}</bdi></h1>${badge}</div>
        ${subtitle && html`<p class="muted">${subtitle}</p>`}
      </div>
      ${actions && html`<div class="actions">${actions}</div>`}
    </div>
    ${children}
  `;
}

/** @param {{ title?: Child, help?: string, note?: Child, actions?: Child, flush?: boolean, children?: Child }} props */
export const Card = ({ title, help, note, actions, flush, children }) => html`
  <section class="card">
    ${title &&
    html`<div class="card-head">
      <h2>${title}</h2>
      ${help && html`<${HelpLink} topic=${help} />`}
      ${note && html`<span class="muted">${note}</span>`}
      ${actions && html`<div class="actions">${actions}</div>`}
    </div>`}
    <div class=${flush ? 'flush' : 'card-body'}>${children}</div>
  </section>
`;

/** @param {{ tone?: Tone | 'frozen', icon?: string, children?: Child }} props */
export const Badge = ({ tone = 'neutral', icon = tone, children }) =>
  html`<span class="badge ${tone}"><${Icon} name=${icon} />${children}</span>`;

/** @param {{ label: string, value: Child, note?: Child, tone?: Tone }} props */
export const Stat = ({ label, value, note, tone }) => html`
  <div class="stat">
    <span class="muted">${label}</span>
    <strong class=${tone}>${tone && html`<${Icon} name=${tone === 'warn' ? 'notice' : tone} />`}${value}</strong>
    ${note && html`<small class="muted">${note}</small>`}
  </div>
`;

/** @param {{ items: ([string, Child] | false | undefined)[] }} props */
export const Facts = ({ items }) => html`
  <dl class="facts">${items.map((item) => item && html`<div><dt>${item[0]}</dt><dd>${item[1] ?? '–'}</dd></div>`)}</dl>
`;

/** @param {{ title: string, children?: Child }} props */
export const Empty = ({ title, children }) =>
  html`<div class="empty"><strong>${title}</strong>${children && html`<p>${children}</p>`}</div>`;

export const Loading = () =>
  html`<div class="loading" role="status"><span class="hidden">Loading</span><i /><i /><i /></div>`;

/** Screen readers announce only the tone `danger`. @param {{ tone?: Tone | 'frozen', title?: Child, children?: Child }} props */
export const Alert = ({ tone = 'info', title, children }) => html`
  <div class="alert ${tone}" role=${tone === 'danger' ? 'alert' : undefined}>
    <${Icon} name=${tone === 'warn' || tone === 'info' ? 'notice' : tone} />
    <div>${title && html`<strong>${title}</strong>`}<div>${children}</div></div>
  </div>
`;

/** @param {{ error?: Error, title?: string }} props */
export const Failed = ({ error, title = 'The request failed' }) =>
  error ? html`<${Alert} tone="danger" title=${title}>${error.message}<//>` : null;

/** @param {{ label: string, value: string, placeholder?: string, onInput: (text: string) => void }} props */
export const Search = ({ label, value, placeholder, onInput }) => html`
  <label class="search">
    <${Icon} name="search" />
    <input type="search" aria-label=${label} placeholder=${placeholder ?? label} value=${value} spellcheck=${false}
      onInput=${(/** @type {{ target: HTMLInputElement }} */ event) => onInput(event.target.value)} />
  </label>
`;

/** @param {{ name: string, identity?: string }} props */
export const LockLink = ({ name, identity }) =>
  html`<a class="mono" title=${name} href=${href('lock', { key: name, ...(identity && { identity }) })}><bdi>${visible(name)}</bdi></a>`;

/**
 * An HTTP URL without its trailing punctuation. Clients choose these texts, so a URL must show its
 * real host: it has only ASCII characters, and no user name.
 */
const WEB_URL = /(\bhttps?:\/\/[\w.:[\]-]*[\w\]](?:[/?#](?:[!#-;=?-~]*[\w/=#-])?)?)(?=[.,;:!?)"'>]*(?:\s|$))/;

/** Shows a client's text, with its URLs as links. @param {{ text: string }} props */
export const Linked = ({ text }) => html`<bdi title=${text}>${text.split(WEB_URL).map((part, at) =>
  at % 2 === 0 ? part : html`<a class="external" dir="ltr" href=${part} target="_blank" rel="noopener noreferrer">${part}</a>`)}</bdi>`;

/** Links to the owner's URL, or else to its locks. @param {{ name?: string | null }} props */
export function Owner({ name }) {
  if (!name) return html`<span class="muted">unnamed client</span>`;
  if (WEB_URL.test(name)) return html`<${Linked} text=${name} />`;
  return html`<a class="quiet" title="Locks of ${name}" href=${href('locks', { q: withoutPid(name) })}><bdi>${name}</bdi></a>`;
}

/** Names keys within a sentence. @param {{ keys: string[] }} props */
export const Keys = ({ keys }) => keys.map((key, at) =>
  html`${at > 0 && (at === keys.length - 1 ? ' and ' : ', ')}<strong><bdi class="mono">${visible(key)}</bdi></strong>`);

/** @param {{ metadata?: object }} props */
export const Metadata = ({ metadata = {} }) => Object.keys(metadata).length > 0 && html`<dl class="metadata">
  ${Object.entries(metadata).map(([name, value]) => html`<div>
    <dt><bdi>${name}</bdi></dt><dd><${Linked} text=${typeof value === 'string' ? value : JSON.stringify(value)} /></dd>
  </div>`)}
</dl>`;

const TOKEN_DIGITS = 5;

/** Shows the last digits of a fencing token. A click selects all digits. @param {{ value?: number }} props */
export function Token({ value }) {
  const text = `${value ?? '–'}`;
  const head = text.slice(0, -TOKEN_DIGITS);
  return html`<span class="token mono muted" title=${value}>${head && html`<span>${head}</span>`}${text.slice(-TOKEN_DIGITS)}</span>`;
}

/** @param {{ topic: string }} props */
export const HelpLink = ({ topic }) =>
  html`<a class="help" href=${href('help', { topic })} title="Help" aria-label="Help on ${topic}"><${Icon} name="help" /></a>`;
