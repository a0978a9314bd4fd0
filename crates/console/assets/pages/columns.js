// The fields that the list of records shows as columns. The address holds the choice, as `select`.

import { html, submitted } from '../lib/html.js';
import { icon } from '../lib/icons.js';
import { faint } from '../lib/parts.js';
import { go, hereWith, param } from '../lib/place.js';
import { columnsOf, nameOf, stepTo } from '../lib/selection.js';

/** @typedef {import('../lib/html.js').View} View */
/** @typedef {import('../api.js').Piece} Piece */

/** The headers that a condition reads. The server finds the fields of the value. */
const HEADER = /\$headers(?:\.[a-z_]\w*|\.?\["[^"\\]*"\]|\."[^"\\]*")/gi;
const MAX_HEADERS = 4;

export const chosenColumns = () => columnsOf(param('select'));

/** @type {(columns: import('../lib/selection.js').Column[]) => import('../api.js').Column[]} */
export const toRequest = (columns) => columns.map(({ name, select }) => ({ name, select }));

/** Returns the chosen columns, and those of the headers that a jq condition names. */
export function shownColumns(condition = '') {
  const chosen = chosenColumns();
  const headers = columnsOf((condition.match(HEADER) ?? []).slice(0, MAX_HEADERS).join(', '));
  return toRequest([...chosen, ...headers.filter((it) => chosen.every(({ name }) => name !== it.name))]);
}

/** @param {string[]} sources */
const choose = (sources) => go(hereWith({ select: sources.join(', ') }));

const remove = (/** @type {string} */ name) => choose(chosenColumns().filter((it) => it.name !== name).map((it) => it.source));

export const columnsForm = () => html`
  <form class="bar select" onSubmit=${submitted(({ select }) => choose([select.trim()]))}>
    <label for="select">Columns</label>
    <input id="select" name="select" defaultValue=${param('select')} autocomplete="off" autocapitalize="off" spellcheck=${false}
      placeholder="Fields as in jq, such as .status, .customer.city. Or open a record, and click a field's name" />
    <button>Show</button>
  </form>`;

/** @param {import('../api.js').Cell[]} cells */
export function columnHeads(cells) {
  const chosen = chosenColumns();
  return cells.map(({ name }) => html`
    <th class="chosen" scope="col"><div><span title=${name}>${name}</span>${chosen.some((it) => it.name === name) && html`
      <button class="quiet" aria-label="Remove the column ${name}" onClick=${() => remove(name)}>${icon('close')}</button>`}</div></th>`);
}

/** @type {(cell: import('../api.js').Cell) => View} */
export function columnCell({ name, text, isString, isCut }) {
  const kind = isString ? 'plain' : /^(true|false)$/.test(text) ? 'literal' : /^[-\d]/.test(text) ? 'number' : 'plain';
  const content = text === '' ? faint('""') : !isString && text === 'null' ? faint(text) : html`<samp class=${kind}>${text}${isCut && '…'}</samp>`;
  return html`<td class="chosen ${kind === 'number' ? 'exact' : ''}" data-label=${name} title=${text}>${content}</td>`;
}

/**
 * A name in a record, which adds or removes its column. Tab stops at the first of a group.
 * @type {(filter: string, text: string, chosen: import('../lib/selection.js').Column[], isFirst: boolean) => View}
 */
export function fieldButton(filter, text, chosen, isFirst) {
  const column = chosen.find((it) => it.source === filter || it.name === nameOf(filter));
  const toggle = () => (column ? remove(column.name) : choose([...chosen.map((it) => it.source), filter]));
  const onKey = (/** @type {KeyboardEvent} */ event) => {
    const own = /** @type {HTMLElement} */ (event.currentTarget);
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!step && event.key !== 'Enter' && event.key !== ' ') return;
    event.preventDefault();
    if (!step) return toggle();
    const all = [...own.closest('pre, dl')?.querySelectorAll('samp[role=button]') ?? []];
    /** @type {HTMLElement|undefined} */ (all[all.indexOf(own) + step])?.focus();
  };
  // A real button would keep the user from selecting the text.
  return html`<samp class="name" role="button" tabindex=${isFirst ? 0 : -1} aria-pressed=${Boolean(column)} title="${column ? 'Remove' : 'Add'} the column ${nameOf(filter)}"
    onClick=${() => String(getSelection()) || toggle()} onKeyDown=${onKey}>${text}</samp>`;
}

/**
 * Colours the pieces of a key or value, and makes a button of each name.
 * @type {(pieces: Piece[], root: string) => View} `root` is the filter for the key, or empty for the value.
 */
export function withFieldButtons(pieces, root) {
  const chosen = chosenColumns();
  /** @type {(string|number)[]} The step into each open object, or the index in each open array. */
  const steps = [];
  /** @type {View[]} */
  const views = [];
  let [name, names] = ['', 0];

  for (const [at, [kind, text]] of pieces.entries()) {
    // An escape splits a name into several pieces. The colon ends it, unless the record is cut.
    if (kind === 'name' || (name && kind === 'escape')) {
      name += text;
      if (at === pieces.length - 1) views.push(name);
      if (pieces[at + 1]?.[0] !== 'plain') continue;
      steps[steps.length - 1] = stepTo(name);
      const path = root + steps.map((it) => (typeof it === 'number' ? `[${it}]` : it)).join('');
      views.push(fieldButton(path.startsWith('[') ? `.${path}` : path, name, chosen, names++ === 0));
      name = '';
      continue;
    }

    views.push(html`<samp class=${kind}>${text}</samp>`);
    for (const sign of (kind === 'plain' && text.match(/[{}[\],]/g)) || []) {
      const last = steps.at(-1);
      if (sign === '{' || sign === '[') steps.push(sign === '[' ? 0 : '');
      else if (sign !== ',') steps.pop();
      else if (typeof last === 'number') steps[steps.length - 1] = last + 1;
    }
  }
  return views;
}
