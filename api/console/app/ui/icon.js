import { html } from './html.js';

const CIRCLE = 'M21 12a9 9 0 11-18 0 9 9 0 0118 0z';

/** Outlines on a grid of 24 by 24. Each tone has a shape, so that colour is never the only cue. */
const PATHS = {
  ok: `${CIRCLE}M8 12.5l3 3 5-6`,
  info: `${CIRCLE}M14 12a2 2 0 11-4 0 2 2 0 014 0z`,
  warn: `${CIRCLE}M12 7v5l3 2`,
  notice: `${CIRCLE}M12 7.5v5M12 16v.1`,
  danger: 'M12 3l10 18H2zM12 10v4M12 17.5v.1',
  neutral: CIRCLE,
  frozen: 'M12 2v20M3.3 7l17.4 10M3.3 17L20.7 7M9 3.5l3 2.5 3-2.5M9 20.5l3-2.5 3 2.5',
  help: `${CIRCLE}M9.5 9.5a2.5 2.5 0 113.8 2.1c-.8.5-1.3 1-1.3 1.9M12 16.5v.1`,
  tick: 'M5 12.5l5 5 9-11',
  cross: 'M6 6l12 12M18 6L6 18',
  dash: 'M7 12h10',
  overview: 'M4 4h6v9H4zM14 4h6v5h-6zM14 13h6v7h-6zM4 17h6v3H4z',
  locks: 'M5 11h14v10H5zM8 11V7a4 4 0 018 0v4M12 15v2',
  sessions: 'M3 4h18v12H3zM8 20h8M12 16v4',
  events: 'M2 12h4l3-8 6 16 3-8h4',
  licences: 'M12 15a4.5 4.5 0 11-9 0 4.5 4.5 0 019 0zM11 12l9-9M16 7l3 3',
  audit: 'M5 3h14v18H5zM9 8h6M9 12h6M9 16h3',
  search: 'M18 11a7 7 0 11-14 0 7 7 0 0114 0zM16 16l5 5',
  menu: 'M4 6h16M4 12h16M4 18h16',
};

/** @param {{ name: keyof typeof PATHS }} props */
export const Icon = ({ name }) =>
  html`<svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><path d=${PATHS[name]} /></svg>`;
