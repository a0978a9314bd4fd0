// The records of a topic: from anywhere, live, searched, or as a table of the latest value by key.

import { h } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import * as api from '../api.js';
import { dialogs } from '../lib/change.js';
import { endless } from '../lib/endless.js';
import { count, counted, time, zone } from '../lib/format.js';
import { html, submitted } from '../lib/html.js';
import { icon } from '../lib/icons.js';
import { useWork } from '../lib/load.js';
import { empty, failure, faint, note, select } from '../lib/parts.js';
import { choiceParam, go, hereWith, intParam, param } from '../lib/place.js';
import { button, refusals } from '../lib/refusals.js';
import { session, useEvent } from '../lib/state.js';
import { firstRow, PAGE_ROWS, pagedTable, pager } from '../lib/table.js';
import { columnCell, columnHeads, columnsForm, shownColumns } from './columns.js';
import { Export } from './export.js';
import { formatChoices, formatHints, formats } from './formats.js';
import { ProtoDialog } from './proto.js';
import { recordBadges, RecordPanel } from './record.js';
import { generateCommand } from './topics.js';

/** @typedef {import('../lib/html.js').View} View */
/** @typedef {Omit<api.ScanEvent, 'isLast'> & {keys: number, dropped: number}} Found `dropped` counts rows that made room for later ones. */

const STARTS = { newest: 'Newest', oldest: 'Oldest', offset: 'From offset', time: 'From time', live: 'Live', table: 'Latest by key' };
const SEARCHES = { text: 'Text', regex: 'Regex', key: 'Key', field: 'Field', where: 'jq' };
const EXAMPLES = { text: 'Search keys, values and headers', regex: 'A regular expression', key: 'The whole key', field: 'Value', where: 'A condition, such as .total > 100' };
const TIPS = {
  text: 'Case-insensitive, unless the text has an uppercase letter.', regex: 'Case-sensitive, unless the expression begins with (?i).',
  key: 'The whole key must match. For a key that is a number, choose its format.', field: 'For several conditions, search by jq.',
  where: 'Use . for the value. Also available: $key, $headers, $partition, $offset and $timestamp.',
};
const COMPARISONS = /** @type {const} */ (['==', '!=', '<', '<=', '>', '>=', 'contains']);
const NO_EXPORT = { why: 'in this view, because a file needs a range of offsets', how: 'Choose Newest, Oldest, From offset or From time.' };
const MAX_LIVE_ROWS = 100;
const MAX_ROWS = 1000;
/** @type {Found} */
const NOTHING = { records: [], scanned: '0', left: '0', skipped: '0', covered: [], cursor: null, notes: [], keys: 0, dropped: 0 };

const start = () => choiceParam('from', /** @type {const} */ (['newest', 'oldest', 'offset', 'time', 'live', 'table']));
const searchKind = () => choiceParam('by', /** @type {const} */ (['text', 'regex', 'key', 'field', 'where']));
const startTime = () => (/^\d{1,14}$/.test(param('time')) ? Number(param('time')) : 0);
const idOf = (/** @type {api.KafkaRecord} */ it) => `${it.partition}-${it.offset}`;
const set = (/** @type {import('../lib/place.js').Query} */ values) => go(hereWith({ ...values, at: null, page: null }));

/** @returns {api.Filter|undefined} */
function filter() {
  const [by, text] = [searchKind(), param('q')];
  if (by === 'field') return param('path') ? { field: { path: param('path'), is: choiceParam('is', COMPARISONS), value: text } } : undefined;
  return text ? { [by]: text } : undefined;
}

/** @type {(topic: string) => api.Scan} */
function scanOf(topic) {
  const from = start();
  return {
    topic, filter: filter(), ...formats(), from: from === 'table' ? undefined : from, partition: intParam('partition'),
    offset: from === 'offset' ? param('offset') || '0' : undefined, time: from === 'time' ? startTime() : undefined,
  };
}

/** @type {(before: Found, event: api.ScanEvent, scan: api.Scan) => Found} */
function added(before, event, scan) {
  if (scan.from === 'live') return { ...before, ...event, records: [...event.records.toReversed(), ...before.records].slice(0, MAX_LIVE_ROWS) };
  const records = [...before.records, ...event.records];
  const dropped = Math.max(0, records.length - MAX_ROWS);
  records.splice(0, dropped);
  // Hits come as each partition finds them.
  if (scan.filter) records.sort((a, b) => Number(BigInt(a.time) - BigInt(b.time)) * (scan.from === 'newest' ? -1 : 1));
  // What an earlier request has missed stays missing, although the next one knows nothing of it.
  return { ...before, ...event, records, dropped: before.dropped + dropped, notes: [...new Set([...before.notes, ...event.notes])] };
}

/** @type {(datum: api.Datum|null, sought: string, missing: string) => View} */
function cell(datum, sought, missing) {
  if (!datum) return faint(missing);
  const { text } = datum;
  const at = sought ? (sought === sought.toLowerCase() ? text.replace(/[A-Z]/g, (it) => it.toLowerCase()) : text).indexOf(sought) : -1;
  if (at < 0) return text;
  // A hit far into the line would be out of sight.
  const before = at > 64 ? `…${text.slice(at - 32, at)}` : text.slice(0, at);
  return html`${before}<mark>${text.slice(at, at + sought.length)}</mark>${text.slice(at + sought.length)}`;
}

/** @type {(records: api.KafkaRecord[]) => View} */
function list(records) {
  const [chosen, sought] = [param('at'), filter()?.text ?? ''];
  const base = hereWith({ at: null });
  const today = time(Date.now()).slice(0, 11);
  // Tab stops at one row and then reaches the open record. The arrow keys move between rows.
  const stop = records.find((it) => idOf(it) === chosen) ?? records[0];
  const row = (/** @type {api.KafkaRecord} */ it) => {
    const address = `${base}${base.includes('?') ? '&' : '?'}at=${idOf(it)}`;
    const open = (/** @type {Event} */ event) => event.target instanceof HTMLAnchorElement || String(getSelection()) || go(address);
    return html`
      <tr key=${idOf(it)} class=${it.transaction} aria-current=${idOf(it) === chosen ? 'true' : null} onClick=${open}>
        <td class="when">${time(it.time).replace(today, '')}</td>
        <td class="number partition">${it.partition}</td>
        <td class="number"><a href=${address} tabindex=${it === stop ? 0 : -1}>${it.offset}</a></td>
        <td class="key">${cell(it.key, sought, 'null')}</td>
        ${it.cells?.map(columnCell)}
        <td class="value">${recordBadges(it)}${cell(it.value, sought, 'tombstone')}</td>
      </tr>`;
  };
  const step = (/** @type {KeyboardEvent} */ event) => {
    const current = event.target instanceof Element ? event.target.closest('tr') : null;
    const next = event.key === 'ArrowDown' ? current?.nextElementSibling : event.key === 'ArrowUp' ? current?.previousElementSibling : null;
    const target = next?.querySelector('a');
    if (!target) return;
    event.preventDefault();
    target.focus();
    if (chosen) go(target.hash, true);
  };
  return html`
    <div class="table records ${records[0].cells ? 'has-columns' : ''}"><table aria-label="Records">
      <thead><tr><th class="when">Time, ${zone(Date.now())}</th><th class="number partition">Partition</th><th class="number">Offset</th><th class="key">Key</th>${columnHeads(records[0].cells ?? [])}<th class="value">Value</th></tr></thead>
      <tbody onKeyDown=${step}>${records.map(row)}</tbody>
    </table></div>`;
}

/** @param {{topic: string}} props Its key is the request, so another request starts afresh. */
function Results({ topic }) {
  const [scan, from] = [scanOf(topic), start()];
  const columns = { columns: shownColumns(scan.filter?.where), showsSearched: true };
  const [found, setFound] = useState(NOTHING);
  const [isPaused, setPaused] = useState(false);
  const work = useWork();
  /** @param {string} [cursor] */
  const read = (cursor) => work.start((signal) => {
    if (!cursor) setFound(NOTHING);
    const follow = (/** @type {AbortSignal} */ signal) => api.scan({ ...scan, ...columns, cursor }, (event) => setFound((before) => added(before, event, scan)), signal);
    if (from !== 'table') return from === 'live' ? endless(signal, follow) : follow(signal);
    return api.table({ topic, filter: scan.filter, ...formats(), ...columns, offset: firstRow(), limit: PAGE_ROWS }, (event) => setFound({ ...NOTHING, ...event }), signal);
  });
  useLayoutEffect(() => void read(), []);
  useEvent('changed', () => from !== 'live' && read());

  // Live rows stand still while the user reads one of them.
  const shown = useRef(found.records);
  const isStill = from === 'live' && (isPaused || (param('at') !== '' && shown.current.length > 0));
  if (!isStill) shown.current = found.records;
  const records = shown.current;

  const { scanned, left, skipped, cursor, covered, keys, dropped } = found;
  const rest = left === '0' ? '' : `, at most ${count(left)} left`;
  let status = `${counted(records.length + dropped, 'record')}${rest}`;
  if (scan.filter) status = `${counted(records.length + dropped, 'hit')} in ${counted(scanned, 'record')}${rest || (work.isRunning || work.problem || !covered.length ? '' : ', none left')}`;
  if (from === 'table') status = `${counted(keys, 'key')} in ${counted(scanned, 'record')}${rest}`;
  if (from === 'live') status = `${!work.isRunning ? 'Stopped' : isStill ? 'Paused' : 'Live'}${skipped === '0' ? '' : `, ${count(skipped)} skipped because they arrived too fast to display`}`;
  if (dropped > 0) status += `; ${count(dropped)} of them are no longer shown`;

  // Test data has no place in an internal topic, and a name with a leading dash would pass for a flag.
  const generate = !session.isReadOnly && !/^[_-]/.test(topic) && generateCommand(topic);
  let none = empty('No records in this range', `Produce one, or choose another partition or start position.${generate ? ' This command writes test data:' : ''}`, generate);
  if (scan.filter) none = empty(cursor || left !== '0' ? 'No matches yet' : 'No record matches', TIPS[searchKind()]);
  if (from === 'live') none = empty('Waiting for records', 'New records appear here as they are written.');
  const isWaiting = work.problem || (work.isRunning && (from !== 'live' || covered.length === 0));
  return html`
    <div class="status" aria-busy=${work.isRunning && from !== 'live'}>
      <span class=${work.isRunning && !isStill ? 'running' : ''}>${status}</span>
      ${from === 'live' && work.isRunning && html`<button class="quiet" onClick=${() => setPaused(!isPaused)}>${isPaused ? 'Resume' : 'Pause'}</button>`}
      ${from !== 'live' && work.isRunning && html`<button class="quiet" onClick=${work.stop}>Stop</button>`}
      ${!work.isRunning && html`<button class="quiet" onClick=${() => read()}>${from === 'live' ? 'Start again' : 'Refresh'}</button>`}
    </div>
    ${failure(work.problem)}
    ${[...new Set(found.notes)].map((it) => note('warning', it))}
    ${formatHints(records)}
    ${records.length > 0 ? list(records) : !isWaiting && none}
    ${from === 'table' && !work.isRunning && pager(keys)}
    ${cursor && html`<div class="pager"><button disabled=${work.isRunning} onClick=${() => read(cursor)}>${scan.filter ? 'Continue search' : 'Load more'}</button></div>`}
    ${scan.filter && covered.length > 0 && html`
      <details><summary>Offsets that were searched</summary>
        ${pagedTable('Searched', covered, [['Partition', (it) => it.partition], ['From', (it) => it.from, 'number mono'], ['To (exclusive)', (it) => it.to, 'number mono']])}
      </details>`}`;
}

const canExport = () => start() !== 'live' && start() !== 'table';

/** @type {(partitions: number) => View} */
function controls(partitions) {
  const [from, by] = [start(), searchKind()];
  const search = submitted((it) => set({ ...it, time: it.time && new Date(it.time).getTime() }));
  const send = (/** @type {Event} */ event) => /** @type {HTMLInputElement} */ (event.currentTarget).form?.requestSubmit();
  /** @type {(name: string, label: string, more?: object) => View} The key renews a field when the address changes. */
  const field = (name, label, more) => html`<input key="${name} ${name === 'q' ? '' : param(name)}" name=${name} aria-label=${label} placeholder=${label}
    defaultValue=${param(name)} autocomplete="off" spellcheck=${false} ...${more} />`;
  const numbers = Object.fromEntries(Array.from({ length: partitions }, (_, it) => [`p${it}`, `Partition ${it}`]));
  const timeOf = (/** @type {string} */ it) => (it === 'time' ? param('time') || Math.floor(Date.now() / 1000 - 3600) * 1000 : null);
  return html`
    <form class="controls" onSubmit=${search}>
      <div class="bar">
        <nav class="segments" aria-label="Start">
          ${Object.entries(STARTS).map(([it, title]) => html`
            <a href=${hereWith({ from: it, time: timeOf(it), at: null, page: null })} aria-current=${it === from ? 'true' : null}>${title}</a>`)}
        </nav>
        ${from === 'offset' && field('offset', 'Offset', { class: 'short', inputmode: 'numeric', pattern: '\\d*' })}
        ${from === 'time' && field('time', 'Time', { type: 'datetime-local', step: 1, defaultValue: time(startTime()).slice(0, 19).replace(' ', 'T') })}
        <span class="spacer"></span>
        ${from !== 'table' && select('Partition', { p: 'All partitions', ...numbers }, `p${intParam('partition') ?? ''}`, (it) => set({ partition: it.slice(1) }))}
        ${button({ label: 'Export', area: 'export', reasons: [canExport() ? undefined : NO_EXPORT], onClick: () => go(hereWith({ do: 'export' })) })}
      </div>
      <div class="bar">
        ${select('Search by', SEARCHES, by, (it) => set({ by: it }))}
        ${by === 'field' && field('path', 'Path, such as customer.city')}
        ${by === 'field' && select('Comparison', Object.fromEntries(COMPARISONS.map((it) => [it, it])), choiceParam('is', COMPARISONS), (it) => set({ is: it }))}
        <div class="search grow">
          ${icon('search')}
          ${field('q', EXAMPLES[by], { type: 'search', onInput: (/** @type {Event} */ it) => /** @type {HTMLInputElement} */ (it.target).value === '' && send(it) })}
        </div>
        <button>Search</button>
        <div class="formats">${formatChoices()}</div>
      </div>
    </form>
    ${columnsForm()}
    ${refusals('export')}`;
}

/** @param {{topic: string, partitions: number}} props */
export function Records({ topic, partitions }) {
  const at = /^(\d{1,9})-(\d{1,19})$/.exec(param('at'));
  const close = () => go(hereWith({ at: null }));
  const box = useRef(/** @type {HTMLElement|null} */ (null));
  // These fields keep the focus through a search, and still follow the browser's Back.
  for (const name of ['q', 'select']) {
    useLayoutEffect(() => {
      const field = box.current?.querySelector(`[name=${name}]`);
      if (field instanceof HTMLInputElement) field.value = param(name);
    }, [param(name)]);
  }
  const onKey = (/** @type {KeyboardEvent} */ event) => event.key === 'Escape' && at && !param('do') && close();
  return html`
    <div ref=${box} onKeyDown=${onKey}>
      ${controls(partitions)}
      <div class=${at ? 'split' : ''}>
        <div>${h(Results, { topic, key: JSON.stringify([scanOf(topic), firstRow(), param('select')]) })}</div>
        ${at && h(RecordPanel, { key: at[0], place: { topic, partition: Number(at[1]), offset: at[2] }, close })}
      </div>
      ${dialogs({ proto: (of) => h(ProtoDialog, { topic, part: of === 'key' ? 'key' : 'value' }) })}
      ${canExport() && dialogs({ export: () => h(Export, { scan: scanOf(topic) }) })}
    </div>`;
}
