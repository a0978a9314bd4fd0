// The result of a SQL statement: its rows, who has answered, and why it may be incomplete.

import { count, counted } from '../lib/format.js';
import { html } from '../lib/html.js';
import { faint, note } from '../lib/parts.js';
import { table } from '../lib/table.js';

/** @typedef {import('../api.js').SqlEvent} SqlEvent */
/** @typedef {import('../lib/html.js').View} View */
/** @typedef {SqlEvent & {total: number, isEndless: boolean}} Result All events so far. */

/** An endless query keeps so many of its newest rows. */
const LIVE_ROWS = 200;
/** So many characters of a long line are shown on each side of a mistake. */
const CONTEXT = 60;
const ORIGINS = { server: 'the SQL server', topics: 'the topics', standIn: "the topics, with the SQL server's columns" };

/** @type {(before: Result|null, event: SqlEvent, isEndless: boolean) => Result} */
export const joined = (before, event, isEndless) => ({
  ...event,
  isEndless,
  columns: event.columns ?? before?.columns ?? null,
  rows: isEndless ? [...event.rows.toReversed(), ...(before?.rows ?? [])].slice(0, LIVE_ROWS) : [...(before?.rows ?? []), ...event.rows],
  total: (before?.total ?? 0) + event.rows.length,
  warnings: [...(before?.warnings ?? []), ...event.warnings],
  notices: [...(before?.notices ?? []), ...event.notices],
});

/** @type {(result: Result, isRunning: boolean) => string} */
function status({ origin, rows, total, skipped, progress }, isRunning) {
  return [
    `${counted(total, 'row')} from ${ORIGINS[origin]}`,
    total > rows.length && `the last ${rows.length} are shown`,
    skipped !== '0' && `${count(skipped)} skipped because they arrived too fast to display`,
    isRunning && progress,
  ].filter(Boolean).join('; ');
}

/** @type {(result: Result, isRunning: boolean) => View} */
export function results(result, isRunning) {
  const { columns, rows, warnings, notices, isCut, isLast, isEndless } = result;
  const isUnfinished = !isRunning && !isLast && !isEndless;
  return html`
    <div class="results">
      ${warnings.map((it) => note('warning', it))}
      ${isCut && note('warning', `Only the first ${counted(rows.length, 'row')} are shown.`, 'Narrow the query, or run it with ottla sql to get all rows.')}
      ${isUnfinished && rows.length > 0 && note('warning', 'The result is incomplete, because the query has ended early.')}
      ${notices.map((it) => html`<p class="remark">${it}</p>`)}
      <div class="status">
        <span class=${isRunning ? 'running' : ''}>${isUnfinished && rows.length === 0 ? 'The query has ended without a result' : status(result, isRunning)}</span>
      </div>
      ${columns && columns.length > 0 && table('Results', rows, columns.map(({ name, type }, at) =>
        [name, (row) => row[at] ?? faint('null'), /^(INT|BIGINT|DOUBLE|DECIMAL)/.test(type) ? 'mono number' : 'mono wrap']))}
    </div>`;
}

/** @type {(sql: string, place: {start: number, end: number}) => View} Shows the line of a mistake, with a mark on it. */
export function blamed(sql, { start, end }) {
  const lines = sql.slice(0, start).split('\n');
  const [before, [rest]] = [lines.at(-1) ?? '', sql.slice(start).split('\n')];
  const head = (/** @type {string} */ text) => (text.length > CONTEXT ? `${text.slice(0, CONTEXT)}…` : text);
  const tail = before.length > CONTEXT ? `…${before.slice(-CONTEXT)}` : before;
  return html`<pre class="blamed">${faint(`Line ${lines.length}: `)}${tail}<mark>${head(rest.slice(0, end - start)) || ' '}</mark>${head(rest.slice(end - start))}</pre>`;
}
