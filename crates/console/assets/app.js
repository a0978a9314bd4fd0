// The frame of the console: the session, the navigation, and the page that the address names.

import { h, render } from 'preact';
import { useEffect, useLayoutEffect, useState } from 'preact/hooks';
import * as api from './api.js';
import { Finder } from './lib/finder.js';
import { html, inert } from './lib/html.js';
import { icon } from './lib/icons.js';
import { problemOf } from './lib/load.js';
import { badge, clusterChoice, empty, heading } from './lib/parts.js';
import { href, path } from './lib/place.js';
import { emit, session, useEvent } from './lib/state.js';
import { Access } from './pages/access.js';
import { Broker, Brokers } from './pages/brokers.js';
import { Connector, Connectors } from './pages/connect.js';
import { Group, Groups } from './pages/groups.js';
import { Login } from './pages/login.js';
import { Overview } from './pages/overview.js';
import { Subject, Subjects } from './pages/schemas.js';
import { Sql } from './pages/sql.js';
import { Topic } from './pages/topic.js';
import { Topics } from './pages/topics.js';
import { Transactions } from './pages/transactions.js';

/** @typedef {import('preact').FunctionComponent<{name: string, tab: string}>} Detail */

/** @type {[name: import('./lib/icons.js').Icon, title: string, list: Detail, one?: Detail][]} */
const PAGES = [
  ['overview', 'Overview', Overview],
  ['topics', 'Topics', Topics, Topic],
  ['groups', 'Groups', Groups, Group],
  ['brokers', 'Brokers', Brokers, Broker],
  ['transactions', 'Transactions', Transactions],
  ['access', 'Access', Access],
  ['schemas', 'Schemas', Subjects, Subject],
  ['connectors', 'Connect', Connectors, Connector],
  ['sql', 'SQL', Sql],
];

const NOTICE_MS = 8000;
const THEME = 'ottla-theme';
const prefersDark = matchMedia('(prefers-color-scheme: dark)');

function applyTheme() {
  document.documentElement.dataset.theme = localStorage.getItem(THEME) ?? '';
  emit('theme');
}

/** A choice that equals the system's is not kept, so the console follows the system again. */
function switchTheme() {
  const system = prefersDark.matches ? 'dark' : 'light';
  const next = (localStorage.getItem(THEME) ?? system) === 'dark' ? 'light' : 'dark';
  if (next === system) localStorage.removeItem(THEME);
  else localStorage.setItem(THEME, next);
  applyTheme();
}

function Notice() {
  const [notice, setNotice] = useState({ text: '' });
  useEvent('notice', (text) => setNotice({ text }));
  useEffect(() => {
    const timer = setTimeout(() => notice.text && setNotice({ text: '' }), NOTICE_MS);
    return () => clearTimeout(timer);
  }, [notice]);
  return html`<div class="notice" role="status">${notice.text && html`<p>${notice.text}</p>`}</div>`;
}

function Frame() {
  const [isFinding, setFinding] = useState(false);
  const [first, name, tab = ''] = path();
  const page = PAGES.find(([it]) => it === (first || 'overview'));
  const key = JSON.stringify([first, name]);
  useLayoutEffect(() => {
    document.title = inert([page?.[3] && name, page?.[1], session.cluster].filter(Boolean).join(' · '));
    document.querySelector('main')?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [key]);
  useLayoutEffect(() => {
    const onKey = (/** @type {KeyboardEvent} */ event) => {
      const isTyping = event.target instanceof Element && event.target.closest('input, textarea, select, dialog');
      if (event.key !== '/' || isTyping || event.ctrlKey || event.metaKey) return;
      event.preventDefault();
      setFinding(true);
    };
    addEventListener('keydown', onKey);
    return () => removeEventListener('keydown', onKey);
  }, []);
  const logOut = () => api.logout({}).then(() => emit('loggedOut'), (error) => emit('notice', problemOf(error).message));
  const content = page
    ? h((name === undefined ? undefined : page[3]) ?? page[2], { key, name: name ?? '', tab })
    : html`${heading('Not found')}${empty('This page does not exist', 'Press / to search.')}`;
  const [cluster, ...others] = (session.clusters.length > 0 ? session.bootstrap : session.cluster).split(',');
  const pages = PAGES.map(([it, title]) => ({ name: title, kind: 'page', address: href([it]) }));
  return html`
    <div class="frame">
      <header class="side">
        <a class="brand" href="#/"><img src="icon.svg" alt="" /><span><strong>ottla</strong><small title=${session.bootstrap}>${cluster}${others.length > 0 && ` +${others.length}`}</small></span></a>
        ${clusterChoice()}
        <button class="find" onClick=${() => setFinding(true)}>${icon('search')}<span>Find</span><kbd aria-hidden="true">/</kbd></button>
        <nav aria-label="Pages">
          ${PAGES.map((it) => html`<a href=${href([it[0]])} aria-current=${it === page ? 'page' : null}>${icon(it[0])}${it[1]}</a>`)}
        </nav>
        <div class="visitor">
          ${session.isReadOnly && badge('Read-only', 'warning')}
          <span class="who">${session.user ?? `ottla ${session.version}`}</span>
          ${session.login === 'password' && html`<button class="quiet" onClick=${logOut}>Log out</button>`}
          <button class="quiet" aria-label="Switch between light and dark" title="Switch between light and dark" onClick=${switchTheme}>${icon('theme')}</button>
        </div>
      </header>
      <main tabindex="-1">${content}</main>
    </div>
    ${isFinding && h(Finder, { pages, close: () => setFinding(false) })}
    ${h(Notice, {})}`;
}

function App() {
  const [entry, setEntry] = useState(/** @type {{problem: api.Problem|null}|null} */ (null));
  const [, setMoves] = useState(0);
  /** @param {api.Session} answer */
  const admit = (answer) => {
    Object.assign(session, answer);
    setEntry({ problem: null });
  };
  async function enter() {
    try {
      admit(await api.enter());
    } catch (error) {
      // The link of an earlier run has a token that is void, but this browser may have a session.
      Object.assign(session, await api.session({}).catch(() => ({})));
      setEntry({ problem: problemOf(error) });
    }
  }
  useLayoutEffect(() => void enter(), []);
  useEvent('moved', () => (location.hash.startsWith('#token=') ? enter() : setMoves((it) => it + 1)));
  useEvent('loggedOut', () => session.isLoggedIn && api.session({}).then(admit, () => admit({ ...session, isLoggedIn: false })));
  if (!entry) return null;
  return session.isLoggedIn ? h(Frame, {}) : h(Login, { problem: entry.problem, admit });
}

prefersDark.addEventListener('change', applyTheme);
applyTheme();
render(h(App, {}), document.body.appendChild(document.createElement('div')));
