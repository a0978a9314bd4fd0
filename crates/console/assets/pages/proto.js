// The .proto or .avsc file of a topic without a registry, with its imports. Only this browser stores it.

import { useState } from 'preact/hooks';
import * as api from '../api.js';
import { html, submitted } from '../lib/html.js';
import { useWork } from '../lib/load.js';
import { failure, modal } from '../lib/parts.js';
import { go, hereWith, path } from '../lib/place.js';
import { session } from '../lib/state.js';

const storageKey = (/** @type {string} */ part) => `ottla-proto:${JSON.stringify([session.cluster, path()[1], part])}`;

/** @type {(part: string) => api.Proto|undefined} Returns the file for the keys or values of this page's topic. */
export function storedProto(part) {
  const stored = new URLSearchParams(localStorage.getItem(storageKey(part)) ?? '');
  const text = stored.get('text');
  return text ? { text, message: stored.get('message') || undefined, imports: api.parsePasted(stored.get('imports') ?? '[]') } : undefined;
}

/** @type {(file: api.Proto|undefined) => 'avro'|'protobuf'|undefined} An Avro schema is JSON. */
export const fileFormat = (file) => file && (/^[{["]/.test(file.text) ? 'avro' : 'protobuf');

/** @param {{topic: string, part: 'key'|'value'}} props */
export function ProtoDialog({ topic, part }) {
  const [work, stored] = [useWork(), storedProto(part)];
  const [imports, setImports] = useState(stored?.imports ?? []);
  /** Each choice adds to the earlier ones, because imports are often in several folders. */
  const addImports = (/** @type {Event} */ event) => {
    const files = [...(/** @type {HTMLInputElement} */ (event.currentTarget).files ?? [])];
    work.start(async () => {
      const added = await Promise.all(files.map(async (file) => ({ name: file.name, text: await file.text() })));
      setImports([...imports.filter((old) => added.every((it) => it.name !== old.name)), ...added]);
    });
  };
  const close = () => go(hereWith({ do: null, of: null }), true);
  const save = submitted((it) => work.start(async (signal) => {
    const [text, message] = [it.text.trim(), it.message.trim()];
    if (text) {
      // The scan reports a mistake in the file while the dialog is still open.
      await api.scan({ topic, limit: 1, [`${part}Format`]: 'protobuf', [`${part}Proto`]: { text, message: message || undefined, imports } }, () => {}, signal);
      localStorage.setItem(storageKey(part), String(new URLSearchParams({ text, message, imports: JSON.stringify(imports) })));
    } else {
      localStorage.removeItem(storageKey(part));
    }
    close();
  }));
  return modal('Schema file', 'change', close, html`
    <form onSubmit=${save}>
      <h2>Schema of the ${part}s</h2>
      <div class="field">
        <label for="proto-text">Text of the .proto or .avsc file</label>
        <textarea id="proto-text" name="text" rows="12" spellcheck=${false} defaultValue=${stored?.text} aria-describedby="proto-hint" />
        <small id="proto-hint">Only this browser stores it. Leave it empty to remove it.</small>
      </div>
      <div class="field">
        <label for="proto-imports">Imported files</label>
        <input id="proto-imports" type="file" multiple onChange=${addImports} aria-describedby="proto-imported" />
        <small id="proto-imported">${imports.map((it) => it.name).join(', ') || 'Choose them all at once, or one folder after another.'}</small>
      </div>
      <div class="field">
        <label for="proto-message">Message</label>
        <input id="proto-message" name="message" autocomplete="off" placeholder="Needed if a .proto file has several" defaultValue=${stored?.message} />
      </div>
      ${failure(work.problem)}
      <footer><button type="button" onClick=${close}>Cancel</button><button class="primary" disabled=${work.isRunning}>Save</button></footer>
    </form>`);
}
