// Splits a jq filter, as `ottla consume --select` takes it, into one filter for each column.
//
// Invariant: only the server evaluates filters. What this file does not recognize stays one column.

/**
 * `select` computes the column. `source` stands for it in a selection, and keeps its name.
 * @typedef {{name: string, select: string, source: string}} Column
 */

/** A string without the code that is interpolated in it, a comment, a word, or one character. */
const TOKEN = /"(?:[^"\\]|\\[^(])*(?:"|\\\()|#.*|[.$@]?\w+|\|=|\S/y;
const STRING_REST = /(?:[^"\\]|\\[^(])*(?:"|\\\()/y;
const MEMBER_NAME = /^(?:"((?:[^"\\]|\\[^(])*)"|\$?(\w+))\s*(?::|$)/;
const MAX_DEPTH = 8;

/** Returns the tokens that are outside all brackets, with their places. Of a pair of brackets, that is the first. */
function outerTokens(/** @type {string} */ text) {
  /** @type {{token: string, at: number}[]} */
  const found = [];
  /** @type {string[]} */
  const open = [];
  for (let at = 0; at < text.length;) {
    const isInString = text[at] === ')' && open.at(-1) === 'string';
    const pattern = isInString ? STRING_REST : TOKEN;
    pattern.lastIndex = at + Number(isInString);
    const token = pattern.exec(text)?.[0] ?? '';
    if (token && open.length === 0) found.push({ token, at });
    if (isInString || [')', ']', '}'].includes(token) || (token === 'end' && open.at(-1) === 'if')) open.pop();
    if (token.endsWith('\\(')) open.push('string');
    else if (['(', '[', '{'].includes(token) || (token === 'if' && !/^\s*([:,}]|$)/.test(text.slice(at + 2)))) open.push(token);
    at = token ? pattern.lastIndex : at + 1;
  }
  return open.length === 0 ? found : [];
}

/** @type {(text: string, separator: string) => string[]} */
function split(text, separator) {
  const places = outerTokens(text).filter((it) => it.token === separator).map((it) => it.at);
  return [-1, ...places].map((at, index) => text.slice(at + 1, places[index]).trim());
}

/** @type {(text: string, before: string, depth: number) => Column[]} `before` is empty, or filters that end with a pipe. */
function columnsAfter(text, before, depth) {
  if (text === '') return [];
  const tokens = outerTokens(text).map((it) => it.token);
  const sourceOf = (/** @type {string} */ it) => (before ? `(${before}${it})` : it);
  const whole = { name: nameOf(before + text), select: before + text, source: sourceOf(text) };
  if (depth > MAX_DEPTH || tokens.some((it) => it === 'def' || it.startsWith('#'))) return [{ ...whole, source: `(${whole.select})` }];

  const stages = split(text, '|');
  if (stages.length > 1 && stages.every(Boolean)) return columnsAfter(stages.pop() ?? '', `${before}${stages.join(' | ')} | `, depth + 1);
  const parts = split(text, ',');
  if (parts.length > 1) return parts.flatMap((it) => columnsAfter(it, before, depth + 1));

  const [bracket, inside] = [tokens.length === 1 && tokens[0], text.slice(1, -1).trim()];
  if (bracket === '(') return columnsAfter(inside, before, depth + 1);
  if (bracket !== '{') return [whole];
  return split(inside, ',').filter(Boolean).map((member) => {
    const [, quoted, word] = MEMBER_NAME.exec(member) ?? [];
    return { name: quoted ?? word ?? member, select: `${before}{${member}} | .[]`, source: sourceOf(`{${member}}`) };
  });
}

/** A path is named without its first dot, as the server names the fields of a search. */
export const nameOf = (/** @type {string} */ filter) => filter.replace(/^\.(?=[\w"])/, '');

/** Returns the columns of a selection, each with a name of its own. */
export function columnsOf(/** @type {string} */ selection) {
  /** @type {Map<string, Column>} */
  const byName = new Map();
  for (const column of columnsAfter(selection.trim(), '', 0)) {
    const name = (byName.get(column.name) ?? column).select === column.select ? column.name : column.source;
    byName.set(name, { ...column, name });
  }
  return [...byName.values()];
}

/** Returns the step of a path that reads a member. `literal` is its name as a JSON string. */
export const stepTo = (/** @type {string} */ literal) => `.${/^"[a-z_]\w*"$/i.test(literal) ? literal.slice(1, -1) : literal}`;
