// The subjects of the registry, and one subject with its versions.

import { h } from 'preact';
import { useState } from 'preact/hooks';
import * as api from '../api.js';
import { action, change, dialogs, mistake, pairs, whole } from '../lib/change.js';
import { count, UNKNOWN, words } from '../lib/format.js';
import { html, submitted, withValue } from '../lib/html.js';
import { useLoad, useWork } from '../lib/load.js';
import { copyButton, empty, failure, faint, figures, heading, link, loaded, note, section, select, tabs } from '../lib/parts.js';
import { go, hereWith, href, intParam } from '../lib/place.js';
import { session } from '../lib/state.js';
import { listTable, paging, searchBar, table } from '../lib/table.js';

/** @typedef {Awaited<ReturnType<typeof api.subject>>} Answer */

const TABS = { schema: 'Schema', compare: 'Compare versions', check: 'Test compatibility' };
const TYPES = { AVRO: 'Avro', PROTOBUF: 'Protobuf', JSON: 'JSON Schema' };
const LEVELS = ['BACKWARD', 'BACKWARD_TRANSITIVE', 'FORWARD', 'FORWARD_TRANSITIVE', 'FULL', 'FULL_TRANSITIVE', 'NONE'];

/** The tokens of JSON and of Protobuf. Each group has the name of its colour. */
const TOKENS = new RegExp([
  /(?<comment>\/{2}.*|\/\*[^]*?(?:\*\/|$))/, /(?<name>"(?:[^"\\\n]|\\.)*"(?=\s*:))/, /(?<string>"(?:[^"\\\n]|\\.)*"?|'(?:[^'\\\n]|\\.)*'?)/, /(?<number>-?\b\d[\w.+-]*)/,
  /(?<literal>\b(?:true|false|null|syntax|edition)\b|\b(?:package|import|option|message|enum|oneof|map|repeated|optional|required|reserved|service|rpc|extend)\b(?!\s*=))/,
].map((it) => it.source).join('|'), 'g');
/** A longer schema stays without colours, which would make the browser slow. */
const MAX_COLOURED = 200_000;

/** @param {string} text */
function coloured(text) {
  let done = 0;
  const views = [...(text.length > MAX_COLOURED ? [] : text.matchAll(TOKENS))].flatMap(({ 0: token, index, groups = {} }) => {
    const before = text.slice(done, index);
    done = index + token.length;
    return [before, html`<samp class=${Object.keys(groups).find((it) => groups[it])}>${token}</samp>`];
  });
  return [...views, text.slice(done)];
}

/** @type {(name: string) => keyof typeof TYPES} */
const typeOf = (it) => (it === 'PROTOBUF' || it === 'JSON' ? it : 'AVRO');

/** @type {(text: string) => api.Reference[]} */
const referencesOf = (text) => pairs(text).map(([name, target]) => {
  const colon = target.lastIndexOf(':');
  if (colon < 1) throw mistake(`The reference '${name}' is not of the form name=subject:version.`);
  return { name, subject: target.slice(0, colon).trim(), version: whole(target.slice(colon + 1)) };
});

/** @type {(subject?: string, from?: api.Schema) => import('../lib/html.js').View} */
const register = (subject, from) => change(api.registerSchema, {
  title: subject ? 'Register a new version' : 'Register a schema',
  verb: 'Register',
  fields: [
    { name: 'subject', label: 'Subject', value: subject, example: 'orders-value', isHalf: true },
    { name: 'type', label: 'Type', choices: TYPES, value: from?.type, isHalf: true },
    { name: 'text', label: 'Schema', type: 'area', value: from?.text },
    {
      name: 'references', label: 'References', type: 'area', hint: 'One name=subject:version per line.', isOptional: true,
      value: from?.references.map((it) => `${it.name}=${it.subject}:${it.version}`).join('\n'),
    },
  ],
  request: (it) => ({ subject: it.subject, type: typeOf(it.type), text: it.text, references: referencesOf(it.references) }),
  next: (it) => href(['schemas', it.subject]),
});

export function Subjects() {
  const { search, offset, limit } = paging();
  const load = useLoad(api.subjects, { search, offset, limit });
  const none = empty('The registry has no schemas yet', "A producer's serializer registers its schema automatically. You can also register one here.");
  const { registry } = session.services;
  return html`
    ${heading(html`Schemas <small>${load.data && count(load.data.all)}</small>`, registry && action('register', 'Register schema', { kind: 'primary' }))}
    ${registry && searchBar('Search subjects', load.data?.level && faint(`Default compatibility: ${words(load.data.level).toLowerCase()}`))}
    ${loaded(load, (list) => listTable('Subjects', list, [
      ['Subject', (it) => link('schemas', it.name), 'main'],
      ['Type', (it) => (it.type === null ? UNKNOWN : TYPES[typeOf(it.type)])],
      ['Version', (it) => it.version ?? UNKNOWN, 'number'],
      ['Id', (it) => it.id ?? UNKNOWN, 'number wide'],
    ], none))}
    ${dialogs({ register: () => register() })}`;
}

/** @type {(label: string, name: string, versions: number[], chosen: number) => import('../lib/html.js').View} */
const versionSelect = (label, name, versions, chosen) =>
  select(label, Object.fromEntries(versions.map((it) => [it, `Version ${it}`])), String(chosen), (it) => go(hereWith({ [name]: it })));

/** @param {Answer} answer */
const schemaTab = ({ versions, schema, referencedBy }) => html`
  <div class="bar">
    ${versionSelect('Version', 'version', versions, schema.version)}<span class="spacer"></span>
    ${copyButton('Copy the schema', schema.text)}${action('delete-version', 'Delete this version')}
  </div>
  <pre class="code" tabindex="0">${coloured(schema.text)}</pre>
  ${schema.references.length > 0 && section('References', table('References', schema.references, [
    ['Name', (it) => it.name, 'mono wrap'],
    ['Subject', (it) => html`<a class="name" href=${href(['schemas', it.subject], { version: it.version })}>${it.subject}</a>`, 'main'],
    ['Version', (it) => it.version, 'number'],
  ]))}
  ${referencedBy.length > 0 && html`<p class="faint">The schemas with these ids refer to this version: ${referencedBy.join(', ')}.</p>`}`;

/**
 * Puts each run of added lines beside the removed lines that it replaces.
 * @param {api.DiffLine[]} lines
 */
function sideBySide(lines) {
  /** @type {[(api.DiffLine|undefined)[], (api.DiffLine|undefined)[]]} */
  const [left, right] = [[], []];
  for (const line of lines) {
    if (line.change === 'same') left.length = right.length = Math.max(left.length, right.length);
    if (line.change !== 'added') left.push(line);
    if (line.change !== 'removed') right.push(line);
  }
  return Array.from({ length: Math.max(left.length, right.length) }, (_, at) => [left[at], right[at]]);
}

/** @param {{subject: string, versions: number[]}} props */
function Compare({ subject, versions }) {
  const [from, to] = [intParam('from') ?? versions[versions.length - 2], intParam('to') ?? versions[versions.length - 1]];
  const side = (/** @type {api.DiffLine|undefined} */ it) => html`<td class=${it?.change}><samp>${it && coloured(it.text)}</samp></td>`;
  return loaded(useLoad(api.diffSchemas, { subject, from, to }, true), ({ lines }) => html`
    <div class="table diff"><table aria-label="Differences">
      <thead><tr><th>${versionSelect('Older version', 'from', versions, from)}</th><th>${versionSelect('Newer version', 'to', versions, to)}</th></tr></thead>
      <tbody>${sideBySide(lines).map((row) => html`<tr>${row.map(side)}</tr>`)}</tbody>
    </table></div>`);
}

/** @param {{subject: string, schema: api.Schema}} props */
function Check({ subject, schema }) {
  const [text, setText] = useState(schema.text);
  const [verdict, setVerdict] = useState(/** @type {{text: string, isCompatible: boolean, reasons: string[]}|null} */ (null));
  const work = useWork();
  const check = () => work.start(async (signal) => {
    setVerdict({ text, ...(await api.checkSchema({ subject, type: typeOf(schema.type), text, references: schema.references }, signal)) });
  });
  return html`
    <form class="editor" onSubmit=${submitted(check)}>
      <textarea aria-label="Schema" rows="16" spellcheck=${false} value=${text} onInput=${withValue(setText)} />
      <footer>${faint('This does not register the schema.')}<span class="spacer"></span><button class="primary" disabled=${work.isRunning}>Check</button></footer>
    </form>
    ${failure(work.problem)}
    <div role="status">
      ${verdict?.text === text && (verdict.isCompatible ? note('ok', 'This schema is compatible.', verdict.reasons.join(' ')) : note('problem', 'This schema is not compatible.', verdict.reasons.join(' ')))}
    </div>`;
}

/** @param {{name: string, tab: string}} props */
export function Subject({ name: subject, tab }) {
  const load = useLoad(api.subject, { subject, version: intParam('version') }, true);
  const current = Object.hasOwn(TABS, tab) ? tab : 'schema';
  const content = (/** @type {Answer} */ it) => {
    if (current === 'schema') return schemaTab(it);
    if (current === 'check') return h(Check, { subject, schema: it.schema });
    return it.versions.length < 2 ? empty('This subject has only one version') : h(Compare, { subject, versions: it.versions });
  };
  const actions = html`${action('delete', 'Delete subject')}${action('level', 'Set compatibility')}${action('register', 'New version', { kind: 'primary' })}`;
  return html`
    ${heading(subject, load.data && actions, 'Schemas')}
    ${loaded(load, (it) => html`
      ${figures([
        ['Type', TYPES[typeOf(it.schema.type)]], ['Version', it.schema.version], ['Id', it.schema.id],
        ['Compatibility', it.level ? words(it.level) : UNKNOWN, !it.hasOwnLevel && 'default'],
      ])}
      ${tabs(['schemas', subject], TABS, current)}
      <div key=${current}>${content(it)}</div>
      ${dialogs({
        register: () => register(subject, it.schema),
        level: () => change(api.setLevel, {
          title: 'Set the compatibility',
          verb: 'Set',
          fields: [{ name: 'level', label: 'Level', choices: LEVELS, value: it.level ?? undefined }],
          request: ({ level }) => ({ subject, level }),
        }),
        delete: () => change(api.deleteSubject, { title: 'Delete the subject', verb: 'Delete', request: () => ({ subject }), next: () => href(['schemas']) }),
        'delete-version': () => change(api.deleteSubject, {
          title: `Delete version ${it.schema.version}`,
          verb: 'Delete',
          request: () => ({ subject, version: it.schema.version }),
          next: () => href(it.versions.length > 1 ? ['schemas', subject] : ['schemas']),
        }),
      })}`)}`;
}
