// The search behind "/", which finds any page, topic, group, broker, subject or connector.

import { useLayoutEffect, useState } from 'preact/hooks';
import * as api from '../api.js';
import { html, withValue } from './html.js';
import { icon } from './icons.js';
import { useLoad } from './load.js';
import { failure, modal } from './parts.js';
import { go, linkTo } from './place.js';

/** @typedef {{name: string, kind: string, address: string}} Hit */

/** @type {api.Route<{text: string}, {text: string, hits: api.Link[]}>} */
const find = async ({ text }, signal) => ({ text, hits: text.trim() ? (await api.find({ text }, signal)).hits : [] });

/** @param {{pages: Hit[], close: () => void}} props */
export function Finder({ pages, close }) {
  const [text, setText] = useState('');
  const [chosen, setChosen] = useState(0);
  const [wantsOpen, setWantsOpen] = useState(false);
  const { data, problem } = useLoad(find, { text }, true);
  const hits = [
    ...(data?.hits ?? []).map((it) => ({ name: it.name || it.page, kind: it.page, address: linkTo(it) })),
    ...pages.filter((it) => it.name.toLowerCase().includes(text.trim().toLowerCase())),
  ];
  const open = (/** @type {Hit} */ hit) => {
    close();
    go(hit.address);
  };
  // Enter may come before the answer to the last letter.
  const isCurrent = data?.text === text || problem !== null;
  useLayoutEffect(() => {
    if (!wantsOpen || !isCurrent) return;
    setWantsOpen(false);
    if (hits[chosen]) open(hits[chosen]);
  });
  useLayoutEffect(() => {
    document.getElementById(`hit-${chosen}`)?.scrollIntoView({ block: 'nearest' });
  }, [chosen]);
  const onKey = (/** @type {KeyboardEvent} */ event) => {
    const step = event.key === 'ArrowDown' ? 1 : event.key === 'ArrowUp' ? -1 : 0;
    if (step && hits.length > 0) setChosen((chosen + step + hits.length) % hits.length);
    if (event.key === 'Enter') setWantsOpen(true);
    if (step || event.key === 'Enter') event.preventDefault();
  };
  const type = (/** @type {string} */ value) => {
    setText(value);
    setChosen(0);
  };
  return modal('Find', 'finder', close, html`
    <div class="search">
      ${icon('search')}
      <input role="combobox" aria-label="Find" aria-expanded=${hits.length > 0} aria-controls="hits" aria-activedescendant=${hits[chosen] ? `hit-${chosen}` : null}
        placeholder="A topic, group, subject, connector or page" autocomplete="off" value=${text} onInput=${withValue(type)} onKeyDown=${onKey} />
      <button class="quiet" aria-label="Close" onClick=${close}>${icon('close')}</button>
    </div>
    ${failure(problem)}
    <ul id="hits" role="listbox" aria-label="Hits" hidden=${hits.length === 0}>
      ${hits.map((it, at) => html`<li id="hit-${at}" role="option" aria-selected=${at === chosen} onClick=${() => open(it)}><span>${it.name}</span><small>${it.kind}</small></li>`)}
    </ul>
    ${hits.length === 0 && isCurrent && html`<p class="faint">No results.</p>`}`);
}
