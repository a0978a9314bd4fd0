// One record. The server has turned its contents into text, and the page only colours that.

import * as api from '../api.js';
import { action, dialogs } from '../lib/change.js';
import { bytes, time, zone } from '../lib/format.js';
import { html } from '../lib/html.js';
import { icon } from '../lib/icons.js';
import { useLoad } from '../lib/load.js';
import { badge, copyButton, faint, loaded, note } from '../lib/parts.js';
import { refusals } from '../lib/refusals.js';
import { stepTo } from '../lib/selection.js';
import { chosenColumns, fieldButton, withFieldButtons } from './columns.js';
import { formats } from './formats.js';
import { resend } from './produce.js';

/** @typedef {import('../lib/html.js').View} View */

/** More pieces than this would make the browser slow, so the others stay without colours. */
const MAX_COLOURED = 10_000;
/** A header of more characters, such as a stack trace, stands below its name. */
const LONG_HEADER = 200;
const HAS_SECRETS = { why: 'because this record has hidden secrets', how: 'Make the change on the Connect or SQL page instead.' };

/** @param {api.KafkaRecord} record */
export const recordBadges = ({ transaction, undecoded, hidesSecrets }) => html`
  ${transaction === 'aborted' && badge('aborted', 'problem')}${transaction === 'open' && badge('uncommitted', 'warning')}${undecoded && badge('not decoded', 'warning')}${hidesSecrets && badge('secrets hidden')}`;

/** @type {(title: string, datum: api.Datum|null, pieces: api.Piece[]) => View} */
function part(title, datum, pieces) {
  if (!datum) return html`<header><h3>${title}</h3>${faint(title === 'Value' ? 'null, a tombstone' : 'null')}</header>`;
  const text = pieces.map(([, it]) => it).join('');
  // A filter gets a key that is plain JSON as text.
  const root = title === 'Value' ? '' : datum.kind === 'json' && datum.schema === null ? '($key | fromjson)' : '$key';
  const rest = pieces.slice(MAX_COLOURED).map(([, it]) => it).join('');
  return html`
    <header>
      <h3>${title}</h3>${faint(`${bytes(datum.bytes)} · ${datum.schema === null ? datum.kind : `schema ${datum.schema}`}`)}
      ${copyButton(`Copy the ${title.toLowerCase()} as it is shown`, text)}
    </header>
    <pre class="code" tabindex="0">${withFieldButtons(pieces.slice(0, MAX_COLOURED), root)}${rest}</pre>`;
}

/** @param {{place: api.Place, close: () => void}} props */
export function RecordPanel({ place, close }) {
  const load = useLoad(api.record, { ...place, ...formats() }, true);
  const chosen = chosenColumns();
  return html`
    <section class="record" aria-label="Record" tabindex="-1">
      <header>
        <h2>Offset ${place.offset} ${faint(`in partition ${place.partition}`)}</h2>
        <button class="quiet" aria-label="Close the record" onClick=${close}>${icon('close')}</button>
      </header>
      ${loaded(load, ({ record, key, value, draft, isCut }) => html`
        <p class="faint">${time(record.time)} ${zone(record.time)}${recordBadges(record)}</p>
        ${record.undecoded && note('warning', record.undecoded)}
        ${part('Key', record.key, key)}
        ${part('Value', record.value, value)}
        ${value.some(([kind]) => kind === 'name') && html`<p class="hint">Click a field's name to show it as a column, or use the arrow keys and Enter.</p>`}
        ${isCut && note('warning', 'Only the beginning of this record is shown.', 'Export it to get the full record.')}
        ${record.headers.length > 0 && html`
          <header><h3>Headers</h3></header>
          <dl class="headers">${record.headers.map((it, at) => html`<dt>${fieldButton(`$headers${stepTo(JSON.stringify(it.name))}`, it.name, chosen, at === 0)}</dt><dd class=${(it.value?.text.length ?? 0) > LONG_HEADER ? 'long' : null}>${it.value ? html`<samp>${it.value.text}${it.value.isCut && '…'}</samp>` : faint('null')}</dd>`)}</dl>`}
        <footer>${action('resend', 'Send again', { area: 'record', refusal: record.hidesSecrets ? HAS_SECRETS : undefined })}${refusals('record')}</footer>
        ${dialogs({ resend: () => resend(place, record, draft) })}`)}
    </section>`;
}
