// The small parts that pages are made of.

import { h } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import * as api from '../api.js';
import { millis, words } from './format.js';
import { html, withValue } from './html.js';
import { icon } from './icons.js';
import { href, path } from './place.js';
import { refusals } from './refusals.js';
import { emit, session } from './state.js';

/** @typedef {import('./html.js').View} View */
/** @typedef {import('../api.js').Problem} Problem */
/** @typedef {'ok'|'warning'|'problem'|'plain'} Tone */

/** A snapshot of this age is worth a remark. */
const OLD_MS = 20_000;

/** @type {(title: View, actions?: View, parent?: string) => View} */
export const heading = (title, actions, parent) => html`
  <header class="heading">
    <div>${parent && html`<a class="parent" href=${href([path()[0]])}>${parent}</a>`}<h1>${title}</h1></div>
    <div class="actions">${actions}</div>
  </header>
  ${refusals('page')}`;

/** @type {(title: string, content: View, actions?: View) => View} */
export const section = (title, content, actions) => html`
  <section><header><h2>${title}</h2><div class="actions">${actions}</div></header>${content}</section>`;

/** @type {(parent: string[], names: Record<string, string>, current: string) => View} */
export const tabs = (parent, names, current) => html`
  <nav class="tabs" aria-label="Parts of this page">
    ${Object.entries(names).map(([name, title]) => html`<a href=${href([...parent, name])} aria-current=${name === current ? 'page' : null}>${title}</a>`)}
  </nav>`;

/** @type {(items: [label: string, value: View, note?: View][]) => View} */
export const figures = (items) => html`
  <dl class="figures">${items.map(([label, value, note]) => html`<div><dt>${label}</dt><dd>${value}${note && html` <small>${note}</small>`}</dd></div>`)}</dl>`;

/** @type {(text: View, tone?: Tone) => View} */
export const badge = (text, tone = 'plain') => html`<span class="badge ${tone}">${text}</span>`;

/** @type {Record<string, Tone>} */
const TONES = {
  Stable: 'ok', Running: 'ok', Up: 'ok', Allow: 'ok', Failed: 'problem', Error: 'problem', Down: 'problem', Deny: 'problem', Stalled: 'problem', Hanging: 'problem',
  Done: 'ok', Blocked: 'problem', Misconfigured: 'problem', Abandoned: 'warning',
  'Preparing rebalance': 'warning', 'Completing rebalance': 'warning', 'Not ready': 'warning', Unassigned: 'warning', Restarting: 'warning', Paused: 'warning',
};

export const state = (/** @type {string} */ name) => badge(words(name), TONES[words(name)]);

export const faint = (/** @type {View} */ text) => html`<span class="faint">${text}</span>`;

/** @type {(page: string, name: string|number) => View} */
export const link = (page, name) => html`<a class="name" href=${href([page, name])}>${name === '' ? '(no name)' : name}</a>`;

/** @type {(items: View[]) => View} */
export const commas = (items) => items.map((it, at) => html`${at > 0 && ', '}${it}`);

/** @type {(tone: 'ok'|'warning'|'problem', message: View, advice?: View) => View} */
export const note = (tone, message, advice) => html`
  <div class="note ${tone}">${icon(tone)}<div><p>${message}</p>${advice && html`<p class="advice">${advice}</p>`}</div></div>`;

/** @type {(problem: Problem|null) => View} */
export const failure = (problem) => problem && html`<div role="alert">${note('problem', problem.message, problem.advice)}</div>`;

/** @type {(title: string, advice?: View, more?: View) => View} */
export const empty = (title, advice, more) => html`<div class="empty"><strong>${title}</strong>${advice && html`<p>${advice}</p>`}${more}</div>`;

/** @type {(label: string, text: string) => View} */
export function copyButton(label, text) {
  // Only a secure context has a clipboard.
  const copy = () => navigator.clipboard.writeText(text).then(() => emit('notice', 'Copied.'), () => emit('notice', 'The browser denied clipboard access.'));
  return isSecureContext && html`<button type="button" class="quiet" aria-label=${label} title=${label} onClick=${copy}>${icon('copy')}</button>`;
}

export const command = (/** @type {string} */ text) => html`<div class="command"><pre tabindex="0">${text}</pre>${copyButton('Copy the command', text)}</div>`;

/** @type {(advice: string, commands?: string[]) => View} Shows each quoted command as code that can be copied. */
export function withCommands(advice, [first, ...others] = []) {
  const at = first ? advice.indexOf(`'${first}'`) : -1;
  if (at < 0) return advice;
  return html`${advice.slice(0, at)}<code>${first}</code>${copyButton('Copy the command', first)}${withCommands(advice.slice(at + first.length + 2), others)}`;
}

/** @type {(label: string, choices: Record<string, string>, value: string, take: (value: string) => void) => View} */
export const select = (label, choices, value, take) => html`
  <select aria-label=${label} value=${value} onChange=${withValue(take)}>
    ${Object.entries(choices).map(([name, title]) => html`<option value=${name}>${title}</option>`)}
  </select>`;

/** Another cluster's page is loaded afresh, so that nothing of this one's is left. */
export const clusterChoice = () => session.clusters.length > 0 && select(
  'Cluster', Object.fromEntries(session.clusters.toSorted().map((it) => [it, it])), session.cluster, (it) => location.assign(`${api.addressOf(it)}${href([path()[0] ?? ''])}`));

/** @type {(label: string, isOn: boolean, take: (isOn: boolean) => void) => View} */
export const toggle = (label, isOn, take) => html`<label class="toggle"><input type="checkbox" checked=${isOn} onChange=${() => take(!isOn)} />${label}</label>`;

/** @type {Record<import('../api.js').ProblemKind, string>} */
const TITLES = {
  login: 'The session has ended', denied: 'Permission denied', readOnly: 'This console is read-only', unreachable: 'No response', absent: 'Not configured',
  unsupported: 'Not supported by this cluster', notFound: 'Not found', limit: 'Limit exceeded', invalid: 'Invalid request', failed: 'Request failed',
};

/**
 * Shows an answer with what it lacks, or else why there is none.
 * @template {object} Answer
 * @param {import('./load.js').Loaded<Answer>} load
 * @param {(data: Answer) => View} view
 * @returns {View}
 */
export function loaded({ data, problem, reload }, view) {
  if (!data && !problem) return html`<p class="loading" aria-busy="true">Loading…</p>`;
  if (!data) {
    const again = problem?.kind !== 'absent' && html`<button onClick=${reload}>Try again</button>`;
    return problem && html`<div role="alert">${empty(TITLES[problem.kind], problem.message, html`<p>${problem.advice}</p>${again}`)}</div>`;
  }
  const { ageMs = 0, stale, gaps = [] } = /** @type {Partial<import('../api.js').Freshness>} */ (data);
  const cause = problem ?? stale;
  const age = problem ? 'This page shows the last data received.' : `This page shows the cluster as it was ${millis(ageMs)} ago.`;
  return html`
    ${cause && html`<div role="alert">${note('problem', cause.message, `${cause.advice} ${age}`)}</div>`}
    ${view(data)}
    ${(gaps.length > 0 || (!cause && ageMs > OLD_MS)) && html`
      <footer class="gaps">${gaps.map((it) => html`<p>${it.message} ${it.advice}</p>`)}${!cause && ageMs > OLD_MS && html`<p>${age}</p>`}</footer>`}`;
}

/** @param {{label: string, kind: string, close: () => void, content: View}} props */
function Modal({ label, kind, close, content }) {
  const element = useRef(/** @type {HTMLDialogElement|null} */ (null));
  useLayoutEffect(() => {
    const [dialog, opener] = [element.current, document.activeElement];
    dialog?.showModal();
    return () => {
      dialog?.close();
      if (opener instanceof HTMLElement) opener.focus();
    };
  }, []);
  const cancel = (/** @type {Event} */ event) => {
    // A file field sends the same event when its own chooser is closed.
    if (event.target !== element.current) return;
    event.preventDefault();
    close();
  };
  return html`<dialog ref=${element} class=${kind} aria-label=${label} onCancel=${cancel}>${content}</dialog>`;
}

/** @type {(label: string, kind: string, close: () => void, content: View) => View} */
export const modal = (label, kind, close, content) => h(Modal, { label, kind, close, content });
