// The one way in which a page changes anything: a dialog that asks, shows the effect and the equal
// command, and only then offers to do it. `?do=NAME&of=WHAT` in the address opens it.

import { h } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { ApiError } from '../api.js';
import { html, inert, submitted, withValue } from './html.js';
import { problemOf, useWork } from './load.js';
import { badge, command, failure, modal, note } from './parts.js';
import { go, hereWith, param } from './place.js';
import { button, readOnly } from './refusals.js';
import { emit, session } from './state.js';
import { table } from './table.js';

/** @typedef {import('./html.js').View} View */
/** @typedef {Record<string, string>} Values A box that is ticked has the value "yes". */

/**
 * @typedef {object} Field
 * @property {string} name
 * @property {string} label
 * @property {'text'|'area'|'password'|'checkbox'|'file'|'datetime-local'} [type]
 * @property {string[]|Record<string, string>} [choices]
 * @property {string} [value]
 * @property {string} [hint]
 * @property {string} [example]
 * @property {boolean} [isOptional]
 * @property {boolean} [isHalf]
 * @property {(values: Values) => boolean} [when]
 * @property {(values: Values, set: (value: string) => void) => View} [below] A control that can fill in the field.
 */

/**
 * @template Request
 * @typedef {object} Spec
 * @property {string} title
 * @property {string} verb The label of the button that makes the change.
 * @property {Field[]} [fields]
 * @property {(values: Values) => Request|Promise<Request>} request May throw a `mistake`.
 * @property {(values: Values) => View} [help] Shows below the fields.
 * @property {boolean} [isDangerous]
 * @property {(request: Request) => string} [next] The address to open afterwards.
 */

const MAX_FILE_BYTES = 16_000_000;

export const mistake = (/** @type {string} */ message, advice = '') => new ApiError({ kind: 'invalid', message, advice });

/** Reads a small number, such as a partition. */
export function whole(/** @type {string} */ text) {
  if (!/^\d{1,9}$/.test(text.trim())) throw mistake(`'${text}' is not a whole number.`);
  return Number(text);
}

export const maybeWhole = (text = '') => (text.trim() ? whole(text) : undefined);

export const wholes = (text = '') => text.split(/[\s,]+/).filter(Boolean).map(whole);

/** Reads lines of `name=value`. */
export function pairs(text = '') {
  return text.split('\n').filter((line) => line.trim()).map((line, at) => {
    const sign = line.indexOf('=');
    if (sign < 1) throw mistake(`Entry ${at + 1} is not of the form name=value.`);
    return /** @type {[string, string]} */ ([line.slice(0, sign).trim(), line.slice(sign + 1)]);
  });
}

/** Returns the text of a file. Bytes that are not UTF-8 are refused, because replacing them would change records. */
async function textOf(/** @type {File} */ file) {
  if (file.size > MAX_FILE_BYTES) throw mistake('The file is larger than 16 MB.', 'Split it, or use kafka-console-producer.');
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(await file.arrayBuffer());
  } catch {
    throw mistake('The file cannot be read as UTF-8.', 'Save it in that encoding, and choose it again.');
  }
}

/** @type {(field: Field) => [string, string][]} */
const choicesOf = ({ choices = {} }) => (Array.isArray(choices) ? choices.map((it) => [it, it]) : Object.entries(choices));

/** @type {(field: Field, values: Values, set: (value: string) => void) => View} */
function input(field, values, set) {
  const { name, label, type = 'text', hint, example, isOptional, isHalf } = field;
  const [id, value] = [`field-${name}`, values[name]];
  const common = { id, name, required: !isOptional, 'aria-describedby': hint && `${id}-hint` };
  const typed = { ...common, value, placeholder: example, spellcheck: false, autocomplete: type === 'password' ? 'new-password' : 'off', onInput: withValue(set) };
  if (type === 'checkbox') {
    return html`<label key=${name} class="toggle field"><input type="checkbox" checked=${value !== ''} onChange=${() => set(value ? '' : 'yes')} />${label}</label>`;
  }
  let control = html`<input type=${type} step=${type === 'datetime-local' ? 1 : null} ...${typed} />`;
  if (type === 'area') control = html`<textarea rows=${Math.min(14, Math.max(3, value.split('\n').length + 1))} ...${typed} />`;
  if (type === 'file') control = html`<input type="file" ...${common} onChange=${withValue(set)} />`;
  if (field.choices) {
    const options = choicesOf(field).map(([choice, title]) => html`<option value=${choice}>${title}</option>`);
    control = html`<select id=${id} value=${value} onChange=${withValue(set)}>${options}</select>`;
  }
  return html`
    <div key=${name} class="field ${isHalf ? 'half' : ''}">
      <label for=${id}>${label}</label>${control}${hint && html`<small id="${id}-hint">${hint}</small>`}${field.below?.(values, set)}
    </div>`;
}

/** @param {import('../api.js').Effect} effect */
const effectView = (effect) => html`
  ${effect.sentences.map((it) => html`<p class="sentence">${it}</p>`)}
  ${effect.warnings.map((it) => note('warning', it))}
  ${effect.table && table('Details', effect.table.rows, effect.table.columns.map((title, at) => [title, (row) => row[at], 'mono wrap']))}
  ${effect.command && html`<h3>Equivalent command</h3>${command(effect.command)}`}`;

/** @param {{route: import('../api.js').Change<any>, spec: Spec<any>}} props */
function Dialog({ route, spec }) {
  const { title, verb, fields = [], isDangerous } = spec;
  const [values, setValues] = useState(() => Object.fromEntries(fields.map((it) => [it.name, it.value ?? choicesOf(it)[0]?.[0] ?? ''])));
  // The request that is sent is the one whose effect was shown.
  const [plan, setPlan] = useState(/** @type {{request: object, effect: import('../api.js').Effect}|null} */ (null));
  const [typed, setTyped] = useState('');
  const [isApplying, setApplying] = useState(false);
  const [refusal, setRefusal] = useState(/** @type {import('../api.js').Problem|null} */ (null));
  const work = useWork();
  const form = useRef(/** @type {HTMLFormElement|null} */ (null));
  const close = () => go(hereWith({ do: null, of: null }), true);

  const preview = () => work.start(async (signal) => {
    setRefusal(null);
    const given = { ...values };
    for (const it of form.current?.querySelectorAll('input') ?? []) {
      if (it.files?.[0]) given[it.name] = await textOf(it.files[0]);
    }
    const request = await spec.request(given);
    const effect = await route({ ...request, preview: true }, signal);
    if (!signal.aborted) setPlan({ request, effect });
  });
  useLayoutEffect(() => {
    if (fields.length === 0) preview();
  }, []);
  // The focus leaves the fields, so that a second Enter cannot apply what nobody has read.
  useLayoutEffect(() => {
    const target = form.current?.querySelector('#confirm') ?? form.current?.querySelector('.effect');
    if (target instanceof HTMLElement) target.focus();
  }, [plan]);

  const confirm = plan?.effect.confirm ?? null;
  const isConfirmed = confirm === null || typed === confirm || typed === inert(confirm);
  async function apply() {
    if (!plan || !isConfirmed || isApplying) return;
    setApplying(true);
    const address = location.hash;
    try {
      const done = await route({ ...plan.request, pinned: plan.effect.pinned, confirm: confirm ?? undefined });
      if (location.hash === address) go(spec.next?.(plan.request) ?? hereWith({ do: null, of: null }), true);
      emit('notice', done.sentences.join(' '));
    } catch (error) {
      const problem = problemOf(error);
      if (location.hash !== address) emit('notice', `${title} failed. ${problem.message}`);
      setRefusal(problem);
      setPlan(null);
      setApplying(false);
    }
    // A change that has failed may have been made in part. Pages that were left go first.
    setTimeout(() => emit('changed'));
  }

  /** @type {(name: string) => (value: string) => void} */
  const set = (name) => (value) => {
    work.stop();
    setPlan(null);
    setTyped('');
    setValues((before) => ({ ...before, [name]: value }));
  };
  const ignoreSecondClick = (/** @type {MouseEvent} */ event) => event.detail > 1 && event.preventDefault();
  const tone = isDangerous || confirm !== null ? 'danger' : 'primary';
  return modal(title, 'change', close, html`
    <form ref=${form} onSubmit=${submitted(plan ? apply : preview)}>
      <h2>${title}${session.clusters.length > 0 && html` ${badge(session.cluster)}`}</h2>
      <fieldset disabled=${isApplying}>${fields.filter((it) => it.when?.(values) ?? true).map((it) => input(it, values, set(it.name)))}</fieldset>
      ${spec.help?.(values)}
      ${failure(work.problem ?? refusal)}
      ${plan && html`<div class="effect" role="group" aria-label="Effect" tabindex="-1">${effectView(plan.effect)}</div>`}
      ${confirm !== null && html`
        <div class="field">
          <label for="confirm">Type <code>${confirm}</code> to confirm</label>
          <input id="confirm" autocomplete="off" spellcheck=${false} value=${typed} onInput=${withValue(setTyped)} />
        </div>`}
      <footer>
        <button type="button" onClick=${close}>${isApplying ? 'Close' : 'Cancel'}</button>
        ${plan
          ? html`<button key="apply" class=${tone} disabled=${!isConfirmed || isApplying} onClick=${ignoreSecondClick}>${isApplying ? 'Working…' : verb}</button>`
          : html`<button key="preview" class="primary" disabled=${work.isRunning}>Preview</button>`}
      </footer>
    </form>`);
}

/**
 * @template Request
 * @param {import('../api.js').Change<Request>} route
 * @param {Spec<NoInfer<Request>>} spec
 * @returns {View}
 */
export const change = (route, spec) => h(Dialog, { route, spec, key: `${param('do')} ${param('of')}` });

/**
 * Shows the dialog that the address names, if it is one of these.
 * @type {(known: Record<string, (of: string) => View>) => View}
 */
export const dialogs = (known) => (Object.hasOwn(known, param('do')) ? known[param('do')](param('of')) : null);

/**
 * The button that opens a dialog. `refusal` says why it cannot, and `area` where that is shown.
 * @type {(name: string, label: string, options?: {of?: string|number, kind?: string, area?: string, refusal?: import('./refusals.js').Refusal}) => View}
 */
export const action = (name, label, { of, kind, area, refusal } = {}) =>
  button({ label, kind, area, reasons: [readOnly(), refusal], onClick: () => go(hereWith({ do: name, of })) });

/** @type {(name: string, label: string, of: string|number) => View} */
export const rowAction = (name, label, of) => action(name, label, { of, kind: 'quiet' });
