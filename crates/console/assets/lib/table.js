// Tables, with their search, order and page in the address.

import { h } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { count } from './format.js';
import { html, withValue } from './html.js';
import { icon } from './icons.js';
import { empty } from './parts.js';
import { go, hereWith, intParam, param } from './place.js';

/** @typedef {import('./html.js').View} View */

/**
 * The classes are `number`, `mono`, `main` for the column that takes the spare room, `end` for
 * buttons, and `wide` for a column that a narrow screen leaves out. `sort` is the server's field.
 * @template Row
 * @typedef {[title: string, cell: (row: Row) => View, classes?: string, sort?: string]} Column
 */

export const PAGE_ROWS = 50;
const TYPING_MS = 120;

/** @type {(column: Column<any>) => View} */
function columnHead([title, , classes = '', sort]) {
  if (!sort) return html`<th scope="col" class=${classes}>${classes.includes('end') ? html`<span class="unseen">${title}</span>` : title}</th>`;
  const order = param('sort') === sort ? (param('descending') ? 'descending' : 'ascending') : null;
  const isNextDescending = order ? order === 'ascending' : classes.includes('number');
  const address = hereWith({ sort, descending: isNextDescending ? 'yes' : null, page: null });
  return html`<th scope="col" class=${classes} aria-sort=${order}><a href=${address}>${title}</a></th>`;
}

/**
 * @template Row
 * @param {string} label
 * @param {Row[]} rows
 * @param {Column<NoInfer<Row>>[]} columns
 * @returns {View}
 */
export const table = (label, rows, columns) => html`
  <div class="table ${columns.at(-1)?.[2] === 'end' ? 'cards' : ''}" role="group" aria-label=${label} tabindex="0"><table>
    <thead><tr>${columns.map(columnHead)}</tr></thead>
    <tbody>${rows.map((row) => html`<tr>${columns.map(([title, cell, classes]) => html`<td class=${classes} data-label=${title}>${cell(row)}</td>`)}</tr>`)}</tbody>
  </table></div>`;

export const firstRow = (name = 'page') => Math.max(0, (intParam(name) ?? 1) - 1) * PAGE_ROWS;

/** @type {(total: number, name?: string) => View} */
export function pager(total, name = 'page') {
  const first = firstRow(name);
  if (first === 0 && total <= PAGE_ROWS) return null;
  const [page, last] = [first / PAGE_ROWS + 1, Math.max(1, Math.ceil(total / PAGE_ROWS))];
  return html`
    <div class="pager">
      <span>${first < total ? `${count(first + 1)}–${count(Math.min(total, first + PAGE_ROWS))}` : 'No more rows'} of ${count(total)}</span>
      <button disabled=${page === 1} onClick=${() => go(hereWith({ [name]: Math.min(last, page - 1) }))}>Previous</button>
      <button disabled=${page >= last} onClick=${() => go(hereWith({ [name]: page + 1 }))}>Next</button>
    </div>`;
}

/**
 * A table of rows that the server sends all at once.
 * @template Row
 * @param {string} label
 * @param {Row[]} rows
 * @param {Column<NoInfer<Row>>[]} columns
 * @returns {View}
 */
export function pagedTable(label, rows, columns) {
  const name = `${label.toLowerCase().replaceAll(' ', '-')}-page`;
  return html`${table(label, rows.slice(firstRow(name), firstRow(name) + PAGE_ROWS), columns)}${pager(rows.length, name)}`;
}

/** @returns {import('../api.js').Paging} */
export const paging = () => ({
  search: param('search') || undefined, sort: param('sort') || undefined, descending: param('descending') !== '', offset: firstRow(), limit: PAGE_ROWS,
});

/**
 * A page of one of the server's lists. `none` shows if the list is empty even without a search.
 * @template Row
 * @param {string} label
 * @param {{rows: Row[], total: number, all: number}} list
 * @param {Column<NoInfer<Row>>[]} columns
 * @param {View} none
 * @returns {View}
 */
export function listTable(label, { rows, total, all }, columns, none) {
  if (all === 0) return none;
  if (total === 0) return empty('Nothing matches', `Clear the search to see all ${count(all)}.`);
  return html`${table(label, rows, columns)}${pager(total)}`;
}

/** @param {{label: string}} props */
function Search({ label }) {
  const inAddress = param('search');
  const [text, setText] = useState(inAddress);
  const sent = useRef(inAddress);
  useEffect(() => {
    if (inAddress !== sent.current) setText((sent.current = inAddress));
  }, [inAddress]);
  useEffect(() => {
    if (text === sent.current) return;
    const timer = setTimeout(() => go(hereWith({ search: (sent.current = text), page: null, 'configs-page': null }), true), TYPING_MS);
    return () => clearTimeout(timer);
  }, [text]);
  return html`<div class="search">${icon('search')}<input type="search" aria-label=${label} placeholder=${label} value=${text} onInput=${withValue(setText)} /></div>`;
}

/** @type {(label: string, more?: View) => View} */
export const searchBar = (label, more) => html`<div class="bar">${h(Search, { label })}${more}</div>`;
