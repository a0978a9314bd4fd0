// The dialog that saves the records of a scan as a file.

import { useState } from 'preact/hooks';
import * as api from '../api.js';
import { counted } from '../lib/format.js';
import { html, submitted } from '../lib/html.js';
import { useWork } from '../lib/load.js';
import { failure, modal, toggle } from '../lib/parts.js';
import { go, hereWith } from '../lib/place.js';
import { emit } from '../lib/state.js';
import { chosenColumns, toRequest } from './columns.js';

const KINDS = /** @type {const} */ ([
  ['stored', 'JSON with the stored bytes', 'Import restores the records exactly.'],
  ['decoded', 'Decoded JSON', 'One decoded record per line, for jq and other programs.'],
  ['csv', 'CSV', 'Decoded, for a spreadsheet. Text that looks like a formula is prefixed with an apostrophe.'],
]);

/** @type {(file: Blob, name: string) => void} */
export function download(file, name) {
  const anchor = Object.assign(document.createElement('a'), { href: URL.createObjectURL(file), download: name });
  anchor.click();
  setTimeout(() => URL.revokeObjectURL(anchor.href), 60_000);
}

/** @param {{scan: api.Scan}} props */
export function Export({ scan }) {
  const chosen = chosenColumns();
  const [as, setAs] = useState(/** @type {(typeof KINDS)[number][0]} */ (chosen.length > 0 ? 'csv' : 'stored'));
  const [isSelected, setSelected] = useState(true);
  const canSelect = chosen.length > 0 && as !== 'stored';
  const columns = canSelect && isSelected ? toRequest(chosen) : undefined;
  const work = useWork();
  const close = () => go(hereWith({ do: null }), true);
  const save = () => work.start(async (signal) => {
    const { file, name, records, undecoded, isCut } = await api.exportRecords({ ...scan, as, columns }, signal);
    download(file, name);
    close();
    emit('notice', [
      `${name} has ${counted(records, 'record')}.`, undecoded > 0 && `${counted(undecoded, 'record')} could not be decoded; the file has ${columns ? 'empty columns' : 'the raw bytes'}.`,
      isCut && 'The export limit was reached. Use ottla copy to export all records.',
    ].filter(Boolean).join(' '));
  });
  return modal('Export records', 'change', close, html`
    <form onSubmit=${submitted(save)}>
      <h2>Export ${scan.filter ? 'search results' : 'records'}</h2>
      <fieldset>${KINDS.map(([kind, title, hint]) => html`
        <div class="field">
          <label class="toggle field"><input type="radio" name="as" checked=${kind === as} autofocus=${kind === as} aria-describedby="${kind}-hint" onChange=${() => setAs(kind)} />${title}</label>
          <small id="${kind}-hint">${hint}</small>
        </div>`)}
      </fieldset>
      ${canSelect && html`<div class="field">${toggle('Only the chosen columns instead of the value', isSelected, setSelected)}<small>${chosen.map((it) => it.name).join(', ')}</small></div>`}
      ${failure(work.problem)}
      <footer>
        <button type="button" onClick=${close}>Cancel</button>
        <button class="primary" disabled=${work.isRunning}>${work.isRunning ? 'Exporting…' : 'Save'}</button>
      </footer>
    </form>`);
}
