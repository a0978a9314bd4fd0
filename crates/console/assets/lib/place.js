// The address behind `#`, which holds the state of a page: `#/topics/orders/records?from=live`.

import { emit } from './state.js';

/** @typedef {Record<string, string|number|null|undefined>} Query A value that is empty or missing is left out. */

/** @param {string} part */
function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

export const path = () => location.hash.split('?')[0].split('/').slice(1).map(decoded);

const query = () => new URLSearchParams(/\?.*/.exec(location.hash)?.[0]);

export const param = (/** @type {string} */ name) => query().get(name) ?? '';

/** Returns a small number of the address, such as a page or a partition. Offsets stay text. */
export const intParam = (/** @type {string} */ name) => (/^\d{1,9}$/.test(param(name)) ? Number(param(name)) : undefined);

/**
 * Returns the choice that the address names, or else the first.
 * @template {string} Choice
 * @param {string} name
 * @param {readonly Choice[]} choices
 */
export const choiceParam = (name, choices) => choices.find((it) => it === param(name)) ?? choices[0];

/** @type {(parts: (string|number)[], values?: Query) => string} */
export function href(parts, values = {}) {
  const given = Object.entries(values).filter(([, value]) => (value ?? '') !== '');
  const text = new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
  return `#/${parts.map(encodeURIComponent).join('/')}${text && '?'}${text}`;
}

/** Returns this page's address with other values. */
export const hereWith = (/** @type {Query} */ values) => href(path(), { ...Object.fromEntries(query()), ...values });

/** @param {string} address */
export function go(address, replaces = false) {
  history[replaces ? 'replaceState' : 'pushState'](null, '', address);
  emit('moved');
}

/** @param {import('../api.js').Link} link */
export function linkTo({ page, name }) {
  if (page === 'query') return href(['sql'], { sql: `EXPLAIN ${name};` });
  return href(page === 'brokers' || page === 'transactions' ? [page] : [page === 'subject' ? 'schemas' : `${page}s`, name]);
}

addEventListener('hashchange', () => emit('moved'));
