// The dialogs that write records.

import { h } from 'preact';
import * as api from '../api.js';
import { change, maybeWhole, mistake, pairs } from '../lib/change.js';
import { html } from '../lib/html.js';
import { useLoad, useWork } from '../lib/load.js';
import { failure } from '../lib/parts.js';
import { session } from '../lib/state.js';
import { formats, FORMATS, STRUCTURED } from './formats.js';
import { storedProto } from './proto.js';

/** @typedef {import('../lib/change.js').Field} Field */

const PARTS = /** @type {const} */ (['key', 'value']);
/** A longer header is shortened in its line. */
const HEADER_CHARACTERS = 200;

/** @type {(part: 'key'|'value', values: Record<string, string>, type?: api.RecordType) => api.Input|null} */
function input(part, values, type) {
  const [text, as] = [values[part], values[`${part}As`]];
  if (as === 'null' || (part === 'key' && text === '')) return null;
  return { text, as, ...(as === 'schema' && type), ...(as === 'protobuf' && { proto: storedProto(part) }) };
}

/** @type {(part: 'key'|'value', draft: api.Input) => Field[]} */
function partFields(part, { text, as }) {
  const plain = Object.fromEntries(Object.entries(FORMATS).filter(([name]) => name !== 'auto' && !STRUCTURED.includes(name)));
  const choices = {
    ...plain, json: 'JSON, compact', ...(session.services.registry && { schema: 'JSON, by its schema' }), ...(storedProto(part) && { protobuf: 'JSON, by your schema file' }),
  };
  if (part === 'key') {
    return [
      { name: 'key', label: 'Key', value: text, example: 'None', isOptional: true, isHalf: true },
      { name: 'keyAs', label: 'Key as', value: as === 'null' ? 'text' : as, choices, isHalf: true },
    ];
  }
  return [
    { name: 'value', label: 'Value', value: text, type: 'area', isOptional: true, when: (it) => it.valueAs !== 'null' },
    { name: 'valueAs', label: 'Value as', value: as, choices: { ...choices, null: 'None (a tombstone)' }, isHalf: true },
  ];
}

/** @type {(part: 'key'|'value', types: api.RecordType[]) => Field} Its value is an index into `types`. */
const typeField = (part, types) => ({
  name: `${part}Type`, label: part === 'key' ? 'Key schema' : 'Value schema', isHalf: part === 'value', when: (it) => it[`${part}As`] === 'schema' && types.length > 0,
  choices: Object.fromEntries(types.map(({ subject, message }, at) => [at, message ? `${message} (${subject})` : subject])),
});

/** @param {{part: string, type: api.RecordType, take: (text: string) => void}} props */
function Sample({ part, type, take }) {
  const work = useWork();
  const fill = () => work.start(async (signal) => {
    const { text } = await api.sample(type, signal);
    take(part === 'key' ? text.replace(/\n */g, '') : text);
  });
  return html`<div><button type="button" class="quiet" disabled=${work.isRunning} onClick=${fill}>Fill in a sample ${part}</button>${failure(work.problem)}</div>`;
}

/**
 * The form begins with the topic's schemas, or else with the formats in which its records are shown.
 * If the registry cannot be asked, the preview says so.
 * @param {{topic: string}} props
 */
function Produce({ topic }) {
  const { data, problem } = useLoad(api.topicSubjects, { topic }, true);
  if (!data && !problem) return null;
  const types = { key: data?.keyTypes ?? [], value: data?.valueTypes ?? [] };
  /** @type {(part: 'key'|'value', values: Record<string, string>) => api.RecordType|undefined} */
  const chosen = (part, values) => (values[`${part}As`] === 'schema' ? types[part][Number(values[`${part}Type`])] : undefined);
  /** @param {'key'|'value'} part */
  function fields(part) {
    const shown = formats()[`${part}Format`];
    const structured = formats()[`${part}Proto`] ? 'protobuf' : 'hex';
    const plain = shown === 'auto' ? 'text' : STRUCTURED.includes(shown) ? structured : shown;
    const [text, format] = partFields(part, { text: '', as: types[part].length > 0 ? 'schema' : plain });
    text.below = (values, take) => {
      const type = chosen(part, values);
      return type && h(Sample, { part, type, take });
    };
    return [text, format, typeField(part, types[part])];
  }
  return change(api.produce, {
    title: 'Produce a record',
    verb: 'Produce',
    fields: [
      ...PARTS.flatMap(fields),
      { name: 'partition', label: 'Partition', example: 'Chosen by key', isOptional: true, isHalf: true },
      { name: 'headers', label: 'Headers', type: 'area', hint: 'One name=value per line.', isOptional: true },
    ],
    request: (it) => ({
      topic, partition: maybeWhole(it.partition), key: input('key', it, chosen('key', it)), value: input('value', it, chosen('value', it)),
      headers: pairs(it.headers).map(([name, value]) => ({ name, value })),
    }),
  });
}

export const produce = (/** @type {string} */ topic) => h(Produce, { topic });

/** @param {string} topic */
export const importFile = (topic) => change(api.importRecords, {
  title: 'Import records',
  verb: 'Import',
  fields: [
    { name: 'lines', label: 'File', type: 'file', hint: 'JSON Lines, as written by Export; at most 16 MB.' },
    { name: 'keeps', label: 'Keep the partition of each record', type: 'checkbox' },
    { name: 'encodes', label: "Encode JSON with the topic's schemas", type: 'checkbox', value: 'yes', when: () => session.services.registry },
  ],
  request: ({ lines, keeps, encodes }) => ({ topic, lines, keepsPartitions: keeps !== '', keepsBytes: encodes === '' }),
});

/** @param {api.KafkaRecord['headers'][number]} header */
function headerLine({ name, value }) {
  const [first] = (value?.text ?? '').slice(0, HEADER_CHARACTERS).split('\n');
  return `${name}=${first}${first === (value?.text ?? '') ? '' : '…'}`;
}

/**
 * Only what the user has changed is sent, so all else keeps its bytes.
 * @type {(place: api.Place, record: api.KafkaRecord, draft: api.Draft) => import('../lib/html.js').View}
 */
export function resend(place, record, { key, value, hasAllHeaders }) {
  const lines = record.headers.map(headerLine);
  const isAnyShortened = record.headers.some(({ name, value }, at) => lines[at] !== `${name}=${value?.text ?? ''}`);
  const hint = 'One name=value per line. Unedited headers keep their full value.';
  /** @type {Field[]} */
  const fields = [
    ...(key ? partFields('key', key) : []),
    ...(value ? partFields('value', value) : []),
    { name: 'to', label: 'To topic', value: place.topic, isHalf: true },
    { name: 'headers', label: 'Headers', type: 'area', value: lines.join('\n'), hint, isOptional: true, when: () => hasAllHeaders },
    {
      name: 'encodes', label: "Encode with that topic's schemas", type: 'checkbox', value: 'yes',
      when: (it) => session.services.registry && it.to.trim() !== place.topic,
    },
  ];
  /** @param {string} typed */
  function headers(typed) {
    /** @type {(string|null)[]} */
    const unused = [...lines];
    return typed.split('\n').filter((line) => line.trim()).map((line) => {
      const at = unused.indexOf(line);
      if (at < 0 && line.includes('…') && isAnyShortened) {
        throw mistake('The edited header would be stored truncated.', 'Undo the change, or type its whole value without the ….');
      }
      if (at < 0) return pairs(line).map(([name, value]) => ({ name, value }))[0];
      unused[at] = null;
      return at;
    });
  }
  return change(api.resend, {
    title: 'Send the record again',
    verb: 'Send',
    fields,
    help: () => !(key && value && hasAllHeaders) && html`<p class="faint">Parts that are too large to edit are sent unchanged.</p>`,
    request(it) {
      const isChanged = (/** @type {string[]} */ ...names) => fields.some((field) => names.includes(field.name) && it[field.name] !== field.value);
      return {
        ...place, to: it.to.trim() === place.topic ? undefined : it.to.trim(), keepsBytes: it.encodes === '',
        key: isChanged('key', 'keyAs') ? input('key', it) : undefined,
        value: isChanged('value', 'valueAs') ? input('value', it) : undefined,
        headers: isChanged('headers') ? headers(it.headers) : undefined,
      };
    },
  });
}
