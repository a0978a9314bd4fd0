// The formats in which a topic's page shows keys and values. The address holds the choice.

import { html } from '../lib/html.js';
import { select } from '../lib/parts.js';
import { go, hereWith, param } from '../lib/place.js';
import { storedProto } from './proto.js';

/** @typedef {import('../api.js').Format} Format */

/** @type {Record<Format, string>} */
export const FORMATS = {
  auto: 'Decoded', text: 'Text', hex: 'Hex', protobuf: 'Protobuf', long: 'Long', integer: 'Integer', short: 'Short', double: 'Double', float: 'Float', boolean: 'Boolean',
};
const PARTS = /** @type {const} */ ([['key', 'Key'], ['value', 'Value']]);

/** `format` is for both, unless they have their own. A stored .proto file makes Protobuf the default. */
export function formats() {
  const [key, value] = PARTS.map(([part]) => {
    const proto = storedProto(part);
    const format = /** @type {Format} */ ([param(`${part}-format`), param('format')].find((it) => Object.hasOwn(FORMATS, it)) ?? (proto ? 'protobuf' : 'auto'));
    return { format, proto: format === 'protobuf' ? proto : undefined };
  });
  return { keyFormat: key.format, valueFormat: value.format, keyProto: key.proto, valueProto: value.proto };
}

export const formatChoices = () => PARTS.map(([part, title]) => select(
  `${title} format`, Object.fromEntries(Object.entries(FORMATS).map(([name, it]) => [name, `${title}: ${it.toLowerCase()}`])),
  formats()[`${part}Format`], (it) => go(hereWith({ [`${part}-format`]: it })),
));

/**
 * Bytes do not say whether they are a number or Protobuf, so the page only offers to read them so.
 * @param {import('../api.js').KafkaRecord[]} records
 */
export const formatHints = (records) => PARTS.map(([part]) => {
  if (formats()[`${part}Format`] === 'protobuf') {
    const [how, verb] = storedProto(part) ? ['with your .proto file', 'Edit the'] : ['by field numbers, unless the registry has their schema', 'Add a'];
    return html`<p class="hint">The ${part}s are decoded ${how}. <a href=${hereWith({ do: 'proto', of: part })}>${verb} .proto file</a></p>`;
  }
  const all = records.flatMap((it) => it[part] ?? []);
  const [size, format] = all[0]?.bytes === 8 ? [8, 'long'] : [4, 'integer'];
  if (formats()[`${part}Format`] !== 'auto' || all.length === 0 || all.some((it) => it.kind !== 'hex')) return null;
  if (all.some((it) => it.bytes !== size)) return html`<p class="hint">These ${part}s are binary. <a href=${hereWith({ [`${part}-format`]: 'protobuf' })}>Try Protobuf</a></p>`;
  return html`<p class="hint">These ${part}s have ${size} bytes each. <a href=${hereWith({ [`${part}-format`]: format })}>Show ${part}s as ${format}s</a></p>`;
});
