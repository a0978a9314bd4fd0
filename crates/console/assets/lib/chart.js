// Charts: uPlot draws those with axes, and the small ones in tables are lines of SVG.

import { h } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { moment, time } from './format.js';
import { html } from './html.js';
import { useEvent } from './state.js';

/** @typedef {import('./html.js').View} View */
/** @typedef {{label: string, times: number[], values: (number|null)[], format: (value: number) => string, steps?: number[]}} Series */

/** The distances between the lines of an axis in seconds. */
export const SECOND_STEPS = [0.1, 0.2, 0.5, 1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 7200, 21_600, 43_200]
  .concat([1, 2, 5, 10, 30, 100, 300, 1000, 3000, 10_000].map((days) => days * 86_400));

const HEIGHT = 150;
const FONT = '11px system-ui, sans-serif';

/** @param {Series} series */
function Plot({ label, times, values, format, steps }) {
  const element = useRef(/** @type {HTMLElement|null} */ (null));
  const readout = useRef(/** @type {HTMLElement|null} */ (null));
  const plot = useRef(/** @type {import('uplot')|null} */ (null));
  useEvent('theme', () => plot.current?.redraw());
  useLayoutEffect(() => {
    const box = element.current;
    if (!box) return;
    // A canvas knows no CSS, so the style sheet leaves its colours in properties of the box.
    const colour = (/** @type {string} */ name) => () => getComputedStyle(box).getPropertyValue(name);
    const axis = { font: FONT, stroke: colour('color'), ticks: { show: false } };
    /** @type {typeof import('uplot')} */
    const UPlot = Reflect.get(globalThis, 'uPlot');
    const made = new UPlot({
      width: box.clientWidth, height: HEIGHT, ms: 1, padding: [10, 22, 0, 0], legend: { show: false }, cursor: { y: false, drag: { x: false } },
      scales: { y: { range: (_, __, max) => [0, max > 0 ? max * 1.15 : 1] } },
      series: [{}, { stroke: colour('caret-color'), fill: colour('text-decoration-color'), width: 1.75, points: { show: false } }],
      axes: [
        { ...axis, size: 26, space: 90, grid: { show: false }, values: (_, ticks, __, ___, step) => ticks.map((it) => time(it).slice(11, step < 60_000 ? 19 : 16)) },
        { ...axis, ...(steps && { incrs: steps }), size: 58, space: 32, grid: { stroke: colour('outline-color'), width: 1 }, values: (_, ticks) => ticks.map(format) },
      ],
      hooks: {
        setCursor: [({ cursor: { idx }, data }) => {
          const value = data[1][idx ?? -1];
          readout.current?.replaceChildren(typeof value === 'number' ? `${format(value)} at ${moment(data[0][idx ?? 0]).slice(11)}` : '');
        }],
      },
    }, [[], []], box);
    plot.current = made;
    const sizes = new ResizeObserver(() => made.setSize({ width: box.clientWidth, height: HEIGHT }));
    sizes.observe(box);
    return () => {
      sizes.disconnect();
      made.destroy();
    };
  }, []);
  useLayoutEffect(() => {
    // The line begins at its first value. Both series end with the same sample.
    const length = Math.min(times.length, values.length - values.findIndex((it) => it !== null));
    plot.current?.setData([times.slice(-length), values.slice(-length)]);
  }, [times, values]);
  const last = values.findLast((it) => it !== null) ?? 0;
  return html`<span class="readout" ref=${readout}></span><div class="plot" ref=${element} role="img" aria-label="${label}: now ${format(last)}"></div>`;
}

/** @type {(series: Series) => View} */
export const chart = (series) => html`
  <figure class="chart">
    <figcaption>${series.label}</figcaption>
    ${series.values.filter((it) => it !== null).length > 1 ? h(Plot, series) : html`<p class="plot waiting">The chart appears after a few samples.</p>`}
  </figure>`;

/** @type {(values: number[]) => View} */
function line(values) {
  const top = Math.max(...values);
  if (values.length < 2 || top <= 0) return html`<svg class="trend" aria-hidden="true" />`;
  const points = values.map((it, at) => `${((at * 64) / (values.length - 1)).toFixed(1)} ${(16 - (it / top) * 14).toFixed(1)}`).join('L');
  return html`<svg class="trend" viewBox="0 0 64 18" aria-hidden="true"><path class="area" d="M0 18L${points}L64 18" /><path d="M${points}" /></svg>`;
}

/**
 * A number with the line of its recent values.
 * @type {(now: string, values: number[]) => View}
 */
export const trend = (now, values) => html`${line(values)}<span class="now">${now}</span>`;

/** A bar that is filled to a share between 0 and 1. */
export const share = (/** @type {number} */ part) => html`
  <svg class="share" viewBox="0 0 64 6" aria-hidden="true"><rect width="64" height="6" rx="3" /><rect width=${Math.min(1, part || 0) * 64} height="6" rx="3" /></svg>`;
