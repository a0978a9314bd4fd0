// The icons, each a line drawing on a grid of 16.

import { html } from './html.js';

const PATHS = {
  overview: 'M1.5 8.5h3l2-5.5 3 10 2-4.5h3',
  topics: 'M2 4h12M2 8h8M2 12h10',
  groups: 'M6 7.5a2.5 2.5 0 1 0 0-5 2.5 2.5 0 0 0 0 5M1.5 13.5c.5-4.5 8.5-4.5 9 0M11 3c2 .8 2 3.4 0 4.2M12.5 10.3c1.2.6 1.8 1.7 2 3.2',
  brokers: 'M2 2.5h12V7H2zM2 9h12v4.5H2zM4.5 4.75h.5M4.5 11.25h.5',
  transactions: 'M2.5 5h11L11 2.5M13.5 11h-11L5 13.5',
  access: 'M3 7h10v7H3zM5.5 7V4.5a2.5 2.5 0 0 1 5 0V7',
  schemas: 'M6 2C2.5 2 6 8 2 8c4 0 .5 6 4 6M10 2c3.5 0 0 6 4 6-4 0-.5 6-4 6',
  connectors: 'M5.5 1.5V5M10.5 1.5V5M3.5 5h9v2a4.5 4.5 0 0 1-9 0zM8 11.5v3',
  sql: 'M2.5 4l4 4-4 4M8.5 12.5h5',
  search: 'M7 12A5 5 0 1 0 7 2a5 5 0 0 0 0 10M10.7 10.7 14 14',
  ok: 'M3 8.5l3.5 3.5L13 4.5',
  warning: 'M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5v.1',
  problem: 'M8 14.5a6.5 6.5 0 1 0 0-13 6.5 6.5 0 0 0 0 13M8 4.5v4M8 11v.1',
  unknown: 'M5.5 5.5c0-4 5.5-3.5 5 0C10.2 7.5 8 7.5 8 10M8 13v.1',
  'n/a': 'M4 8h8',
  close: 'M4 4l8 8M12 4l-8 8',
  copy: 'M5.5 5.5h8v8h-8zM10.5 3V2.5h-8v8H3',
  theme: 'M13.5 9.5a6 6 0 1 1-7-7 5.2 5.2 0 0 0 7 7',
};

/** @typedef {keyof typeof PATHS} Icon */

export const icon = (/** @type {Icon} */ name) => html`<svg class="icon" viewBox="0 0 16 16" aria-hidden="true"><path d=${PATHS[name]} /></svg>`;
