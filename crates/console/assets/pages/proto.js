// The .proto file of a topic without a registry. Only this browser stores it.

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
  return text ? { text, message: stored.get('message') || undefined } : undefined;
}

/** @param {{topic: string, part: 'key'|'value'}} props */
export function ProtoDialog({ topic, part }) {
  const [work, stored] = [useWork(), storedProto(part)];
  const close = () => go(hereWith({ do: null, of: null }), true);
  const save = submitted((it) => work.start(async (signal) => {
    const [text, message] = [it.text.trim(), it.message.trim()];
    if (text) {
      // The scan reports a mistake in the file while the dialog is still open.
      await api.scan({ topic, limit: 1, [`${part}Format`]: 'protobuf', [`${part}Proto`]: { text, message: message || undefined } }, () => {}, signal);
      localStorage.setItem(storageKey(part), String(new URLSearchParams({ text, message })));
    } else {
      localStorage.removeItem(storageKey(part));
    }
    close();
  }));
  return modal('Protobuf schema', 'change', close, html`
    <form onSubmit=${save}>
      <h2>Protobuf schema of the ${part}s</h2>
      <div class="field">
        <label for="proto-text">Text of the .proto file</label>
        <textarea id="proto-text" name="text" rows="12" spellcheck=${false} defaultValue=${stored?.text} aria-describedby="proto-hint" />
        <small id="proto-hint">Only this browser stores it. Paste the messages of your own imports too. Leave it empty to show field numbers.</small>
      </div>
      <div class="field">
        <label for="proto-message">Message</label>
        <input id="proto-message" name="message" autocomplete="off" placeholder="Needed if the file has several" defaultValue=${stored?.message} />
      </div>
      ${failure(work.problem)}
      <footer><button type="button" onClick=${close}>Cancel</button><button class="primary" disabled=${work.isRunning}>Save</button></footer>
    </form>`);
}
