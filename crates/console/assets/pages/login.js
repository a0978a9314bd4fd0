// What a visitor without a session sees.

import * as api from '../api.js';
import { html, submitted } from '../lib/html.js';
import { useWork } from '../lib/load.js';
import { clusterChoice, failure } from '../lib/parts.js';
import { session } from '../lib/state.js';

/** @param {{problem: api.Problem|null, admit: (session: api.Session) => void}} props */
export function Login({ problem, admit }) {
  const work = useWork();
  const hasUsers = session.login === 'password';
  const send = submitted(({ user, password, link }) => work.start(async (signal) => {
    admit(await api.login(hasUsers ? { user, password } : { token: link.trim().replace(/^.*#token=/, '') }, signal));
  }));
  const fields = hasUsers
    ? html`
      <p>Use your Kafka credentials. Your ACLs determine what you can see and change.</p>
      ${clusterChoice()}
      <div class="field"><label for="user">User</label><input id="user" name="user" autocomplete="username" autocapitalize="off" required autofocus /></div>
      <div class="field"><label for="password">Password</label><input id="password" name="password" type="password" autocomplete="current-password" required /></div>`
    : html`
      <p>Open the link that ottla printed when it started, or paste it here. Each start prints a new one.</p>
      <div class="field"><label for="link">Link or token</label><input id="link" name="link" type="password" autocomplete="off" required autofocus /></div>`;
  return html`
    <main class="login">
      <form onSubmit=${send}>
        <img src="icon.svg" alt="" />
        <h1>Log in to ottla</h1>
        ${fields}
        ${failure(work.problem ?? problem)}
        <button class="primary" disabled=${work.isRunning}>Log in</button>
      </form>
    </main>`;
}
