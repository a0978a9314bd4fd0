// The dialogs that write records.

import * as api from '../api.js';
import { change, maybeWhole, pairs } from '../lib/change.js';
import { session } from '../lib/state.js';

/** @type {(text: string, as: string) => api.Input|null} */
const input = (text, as) => (as === 'null' ? null : { text, as: as === 'hex' || as === 'schema' ? as : 'text' });

/** @param {string} topic */
export function produce(topic) {
  const forms = { text: 'Text', hex: 'Hex', ...(session.services.registry && { schema: "JSON, by the topic's schema" }) };
  return change(api.produce, {
    title: 'Produce a record',
    verb: 'Produce',
    fields: [
      { name: 'key', label: 'Key', example: 'None', isOptional: true, isHalf: true },
      { name: 'keyAs', label: 'Key as', choices: forms, isHalf: true },
      { name: 'value', label: 'Value', type: 'area', isOptional: true, when: (it) => it.valueAs !== 'null' },
      { name: 'valueAs', label: 'Value as', choices: { ...forms, null: 'None (a tombstone)' }, isHalf: true },
      { name: 'partition', label: 'Partition', example: 'By the key', isOptional: true, isHalf: true },
      { name: 'headers', label: 'Headers', type: 'area', hint: 'One name=value on each line.', isOptional: true },
    ],
    request: (it) => ({
      topic, partition: maybeWhole(it.partition), key: it.key === '' ? null : input(it.key, it.keyAs), value: input(it.value, it.valueAs),
      headers: pairs(it.headers).map(([name, value]) => ({ name, value })),
    }),
  });
}

/** @param {string} topic */
export const importFile = (topic) => change(api.importRecords, {
  title: 'Import records',
  verb: 'Import',
  fields: [
    { name: 'lines', label: 'File', type: 'file', hint: 'Lines of JSON, as Export writes them; at most 16 MB.' },
    { name: 'keeps', label: 'Keep the partition of each record', type: 'checkbox' },
  ],
  request: ({ lines, keeps }) => ({ topic, lines, keepsPartitions: keeps !== '' }),
});

/** @param {api.Place} place */
export const resend = (place) => change(api.resend, {
  title: 'Send the record again',
  verb: 'Send',
  fields: [{ name: 'to', label: 'To topic', value: place.topic }],
  request: ({ to }) => ({ ...place, to: to.trim() === place.topic ? undefined : to.trim() }),
});
