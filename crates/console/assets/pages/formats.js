// The formats in which a topic's page shows keys and values. The address holds the choice.

import { html } from '../lib/html.js';
import { select } from '../lib/parts.js';
import { go, hereWith, param } from '../lib/place.js';
import { fileFormat, storedProto } from './proto.js';

/** @typedef {import('../api.js').Format} Format */

/** @type {Record<Format, string>} */
export const FORMATS = {
  auto: 'Decoded', text: 'Text', hex: 'Hex', protobuf: 'Protobuf', avro: 'Avro', msgpack: 'MessagePack',
  long: 'Long', integer: 'Integer', short: 'Short', double: 'Double', float: 'Float', boolean: 'Boolean',
};
/** The formats whose JSON can be written back only with a schema file. */
export const STRUCTURED = ['protobuf', 'avro', 'msgpack'];
const PARTS = /** @type {const} */ ([['key', 'Key'], ['value', 'Value']]);

/** `format` is for both, unless they have their own. A stored schema file makes its format the default. */
export function formats() {
  const [key, value] = PARTS.map(([part]) => {
    const proto = storedProto(part);
    const format = /** @type {Format} */ ([param(`${part}-format`), param('format')].find((it) => Object.hasOwn(FORMATS, it)) ?? fileFormat(proto) ?? 'auto');
    return { format, proto: format === fileFormat(proto) ? proto : undefined };
  });
  return { keyFormat: key.format, valueFormat: value.format, keyProto: key.proto, valueProto: value.proto, guesses: true };
}

export const formatChoices = () => PARTS.map(([part, title]) => select(
  `${title} format`, Object.fromEntries(Object.entries(FORMATS).map(([name, it]) => [name, `${title}: ${it.toLowerCase()}`])),
  formats()[`${part}Format`], (it) => go(hereWith({ [`${part}-format`]: it })),
));

/**
 * Bytes do not say whether they are a number, Protobuf or MessagePack, so the page only offers to read them so.
 * @param {import('../api.js').KafkaRecord[]} records
 */
export const formatHints = (records) => PARTS.map(([part]) => {
  const chosen = formats()[`${part}Format`];
  if (chosen === 'protobuf' || chosen === 'avro') {
    const file = chosen === 'avro' ? '.avsc file' : '.proto file';
    const without = chosen === 'avro' ? 'only if the registry has their schema' : 'by field numbers, unless the registry has their schema';
    const [how, verb] = formats()[`${part}Proto`] ? [`with your ${file}`, 'Edit the'] : [without, chosen === 'avro' ? 'Add an' : 'Add a'];
    return html`<p class="hint">The ${part}s are decoded ${how}. <a href=${hereWith({ do: 'proto', of: part })}>${verb} ${file}</a></p>`;
  }

  const all = records.flatMap((it) => it[part] ?? []);
  if (chosen !== 'auto' || all.length === 0 || all.some((it) => it.kind !== 'hex')) return null;

  const link = (/** @type {Format} */ format, /** @type {string} */ text) => html`<a href=${hereWith({ [`${part}-format`]: format })}>${text}</a>`;
  const guess = all.find((it) => it.looksLike)?.looksLike;
  const size = all[0].bytes;
  if (guess && all.filter((it) => it.looksLike === guess).length > all.length / 2) {
    return html`<p class="hint">These ${part}s look like ${FORMATS[guess]}. ${link(guess, `Try ${FORMATS[guess]}`)}</p>`;
  }
  if ((size === 4 || size === 8) && all.every((it) => it.bytes === size)) {
    const format = size === 8 ? 'long' : 'integer';
    return html`<p class="hint">These ${part}s have ${size} bytes each. ${link(format, `Show ${part}s as ${format}s`)}</p>`;
  }
  return html`<p class="hint">These ${part}s are binary. ${link('protobuf', 'Try Protobuf')} or ${link('avro', 'Avro')}</p>`;
});
