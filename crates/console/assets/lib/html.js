// The template tag of all markup. It shows control and direction characters as escapes in every
// text that it is given, so that no page can forget to.

import htm from 'htm';
import { h } from 'preact';

/** @typedef {import('preact').ComponentChildren} View */

const OBEYED = /[\p{Cc}\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu;
/** @type {Record<string, string>} */
const SHORT = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

/**
 * Returns a text with the same escapes that ottla's tools print.
 * @param {string} text
 */
export function inert(text, keepsLines = false) {
  return text.replace(OBEYED, (it) => {
    if (keepsLines && (it === '\n' || it === '\t')) return it;
    return SHORT[it] ?? `\\u${it.charCodeAt(0).toString(16).padStart(4, '0')}`;
  });
}

/** @type {(child: any, keepsLines: boolean) => View} */
function escaped(child, keepsLines) {
  if (typeof child === 'string') return inert(child, keepsLines);
  return Array.isArray(child) ? child.map((it) => escaped(it, keepsLines)) : child;
}

export const html = htm.bind((type, props, ...children) => {
  for (const name of ['title', 'aria-label', 'placeholder', 'data-label']) {
    if (typeof props?.[name] === 'string') props[name] = inert(props[name]);
  }
  return h(type, props, escaped(children, type === 'pre' || type === 'samp'));
});

/**
 * Returns a handler that passes on the value of its field.
 * @type {(take: (value: string) => void) => (event: Event) => void}
 */
export const withValue = (take) => (event) => take(/** @type {HTMLInputElement} */ (event.currentTarget).value);

/**
 * Returns the handler of a form. The policy forbids the browser to send a form itself.
 * @type {(take: (values: Record<string, string>) => unknown) => (event: Event) => void}
 */
export const submitted = (take) => (event) => {
  event.preventDefault();
  const entries = [...new FormData(/** @type {HTMLFormElement} */ (event.currentTarget))];
  take(Object.fromEntries(entries.map(([name, value]) => [name, String(value)])));
};
