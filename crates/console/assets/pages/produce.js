// The dialogs that write records.

import { h } from 'preact';
import * as api from '../api.js';
import { change, maybeWhole, mistake, pairs } from '../lib/change.js';
import { html } from '../lib/html.js';
import { useLoad } from '../lib/load.js';
import { session } from '../lib/state.js';
import { formats, FORMATS } from './formats.js';

/** @typedef {import('../lib/change.js').Field} Field */

/** A longer header is shortened in its line. */
const HEADER_CHARACTERS = 200;

/** @type {(text: string, as: string) => api.Input|null} */
const input = (text, as) => (as === 'null' ? null : { text, as });

/** @type {(part: 'key'|'value', draft: Required<api.Input>) => Field[]} */
function partFields(part, { text, as }) {
  const { auto: _, ...plain } = FORMATS;
  const choices = { ...plain, ...(session.services.registry && { schema: 'JSON, by its schema' }) };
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

/**
 * The form begins with the topic's schemas, or else with the formats in which its records are shown.
 * If the registry cannot be asked, the preview says so.
 * @param {{topic: string}} props
 */
function Produce({ topic }) {
  const { data, problem } = useLoad(api.topicSubjects, { topic }, true);
  if (!data && !problem) return null;
  const { keyFormat, valueFormat } = formats();
  /** @type {(subject: string|null|undefined, shown: api.Format) => Required<api.Input>} */
  const blank = (subject, shown) => ({ text: '', as: subject ? 'schema' : shown === 'auto' ? 'text' : shown });
  return change(api.produce, {
    title: 'Produce a record',
    verb: 'Produce',
    fields: [
      ...partFields('key', blank(data?.key, keyFormat)),
      ...partFields('value', blank(data?.value, valueFormat)),
      { name: 'partition', label: 'Partition', example: 'Chosen by key', isOptional: true, isHalf: true },
      { name: 'headers', label: 'Headers', type: 'area', hint: 'One name=value per line.', isOptional: true },
    ],
    request: (it) => ({
      topic, partition: maybeWhole(it.partition), key: it.key === '' ? null : input(it.key, it.keyAs), value: input(it.value, it.valueAs),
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
        key: isChanged('key', 'keyAs') ? input(it.key, it.key === '' ? 'null' : it.keyAs) : undefined,
        value: isChanged('value', 'valueAs') ? input(it.value, it.valueAs) : undefined,
        headers: isChanged('headers') ? headers(it.headers) : undefined,
      };
    },
  });
}
