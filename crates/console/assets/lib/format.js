// Numbers, sizes and times as text. What the cluster has not told is a dash.

/** @typedef {import('../api.js').Long} Long */

export const UNKNOWN = '–';

const WHOLE = new Intl.NumberFormat('en');
const SHORT = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

export const count = (/** @type {Long|number|null} */ it) => (it === null ? UNKNOWN : WHOLE.format(typeof it === 'string' ? BigInt(it) : it));

export const counted = (/** @type {Long|number} */ it, /** @type {string} */ noun) => `${count(it)} ${noun}${String(it) === '1' ? '' : 's'}`;

export const compact = (/** @type {number} */ it) => COMPACT.format(it);

export const rate = (/** @type {number|null} */ it) => (it === null ? UNKNOWN : it < 100 ? SHORT.format(Math.round(it * 10) / 10) : count(Math.round(it)));

/**
 * Returns a size in the units of the tools.
 * @param {number|null} it
 */
export function bytes(it) {
  if (it === null) return UNKNOWN;
  const power = Math.min(5, Math.floor(Math.log2(Math.max(1, it)) / 10));
  const size = it / 1024 ** power;
  return `${size < 1000 ? SHORT.format(size) : count(Math.round(size))} ${['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][power]}`;
}

/** @param {number|null} it */
export function seconds(it) {
  if (it === null) return UNKNOWN;
  if (it > 0 && it < 1) return `${Math.round(it * 1000)} ms`;
  const [size, unit] = it < 120 ? [1, 's'] : it < 7200 ? [60, 'min'] : it < 172_800 ? [3600, 'h'] : [86_400, 'days'];
  return `${count(Math.round(it < 10 * size ? (it / size) * 10 : it / size) / (it < 10 * size ? 10 : 1))} ${unit}`;
}

/** @typedef {{minLag: Long|null, maxLag: Long|null}} LagBounds */

export const isExact = (/** @type {LagBounds} */ { minLag, maxLag }) => (minLag ?? '0') === maxLag;

/**
 * Returns a lag as "12", as "12 to 40", or as "12+" if it has no upper bound.
 * @param {LagBounds} it
 */
export function lagRange(it) {
  if (it.maxLag === null) return it.minLag === null ? UNKNOWN : `${count(it.minLag)}+`;
  return isExact(it) ? count(it.maxLag) : `${count(it.minLag ?? 0)} to ${count(it.maxLag)}`;
}

/** Returns the age of the oldest unread record, with "+" if there may be an older one. */
export const lagAge = (/** @type {LagBounds & {lagSeconds: number|null}} */ it) => `${seconds(it.lagSeconds)}${it.lagSeconds === null || isExact(it) ? '' : '+'}`;

export const millis = (/** @type {number|null} */ it) => seconds(it === null ? null : it / 1000);

/**
 * Returns a time in the browser's zone. A producer may write any number there, and one that is not
 * a date stays as it is.
 * @param {Long|number} it
 */
export function time(it) {
  if (String(it) === '-1') return UNKNOWN;
  if (!/^\d{1,14}$/.test(String(it))) return String(it);
  const date = new Date(Number(it));
  return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, -1).replace('T', ' ');
}

/** Returns the zone in which `time` shows a time, as in "UTC+1". */
export function zone(/** @type {Long|number} */ it) {
  if (!/^\d{1,14}$/.test(String(it))) return '';
  const parts = new Intl.DateTimeFormat('en', { timeZoneName: 'shortOffset' }).formatToParts(Number(it));
  return (parts.at(-1)?.value ?? '').replace('GMT', 'UTC').replace(/\+0$/, '');
}

/** Returns a time to the second, with its zone. */
export const moment = (/** @type {Long|number} */ it) => `${time(it).replace(/\.\d+$/, '')} ${zone(it)}`.trim();

/** Turns `PREPARE_COMMIT` and `PrepareCommit` into "Prepare commit". */
export function words(/** @type {string} */ it) {
  const lower = it.replace(/([a-z])([A-Z])/g, '$1 $2').replaceAll('_', ' ').toLowerCase();
  return lower.charAt(0).toUpperCase() + lower.slice(1);
}

export const shellWord = (/** @type {string} */ it) => (/^[\w.,:-]+$/.test(it) ? it : `'${it.replaceAll("'", "'\\''")}'`);
