// Buttons that may be disabled. Each one says on the page why it is, and how to enable it.
//
// Invariant: a reason is visible text, because a phone shows no tooltip. Buttons with the same
// reason share one line, which stands in the place that `refusals` marks for their area.

import { h } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';
import { shellWord } from './format.js';
import { html } from './html.js';
import { icon } from './icons.js';
import { emit, session, useEvent } from './state.js';

/** @typedef {import('./html.js').View} View */
/** @typedef {{why: string, how: string}} Refusal `why` continues "X is disabled". Backticks in `how` enclose code. */
/** @typedef {{label: string, kind?: string, area?: string, reasons: (Refusal|undefined)[], onClick: () => void}} Props */

/** @type {Set<{label: string, area: string, refusal: Refusal}>} */
const shown = new Set();
const NAMES = new Intl.ListFormat('en-GB');

const idOf = (/** @type {string} */ area, /** @type {Refusal} */ { why }) => `refusal-${area}-${why.replace(/\W+/g, '-')}`;

/** @param {Props} props */
function Button({ label, kind, area = 'page', reasons, onClick }) {
  const given = reasons.filter((it) => it !== undefined);
  useLayoutEffect(() => {
    if (given.length === 0) return;
    const entries = given.map((refusal) => ({ label, area, refusal }));
    for (const it of entries) shown.add(it);
    emit('refusals');
    return () => {
      for (const it of entries) shown.delete(it);
      emit('refusals');
    };
  }, [label, area, JSON.stringify(given)]);
  const describedBy = given.map((it) => idOf(area, it)).join(' ') || null;
  return html`<button type="button" class=${kind} disabled=${given.length > 0} aria-describedby=${describedBy} onClick=${onClick}>${label}</button>`;
}

/** @type {(props: Props) => View} A button that is disabled if one of its `reasons` is defined. */
export const button = (props) => h(Button, props);

/** @param {{area: string}} props */
function Refusals({ area }) {
  const [, setChanges] = useState(0);
  const renew = () => setChanges((it) => it + 1);
  useEvent('refusals', renew);
  // Buttons that were drawn together with this list have already sent their event.
  useLayoutEffect(renew, []);

  const all = [...shown].filter((it) => it.area === area);
  return [...new Map(all.map((it) => [it.refusal.why, it.refusal])).values()].map((refusal) => {
    const labels = [...new Set(all.filter((it) => it.refusal.why === refusal.why).map((it) => it.label))];
    const names = NAMES.formatToParts(labels).map((it) => (it.type === 'element' ? html`<strong>${it.value}</strong>` : it.value));
    const how = refusal.how.split('`').map((it, at) => (at % 2 === 1 ? html`<code>${it}</code>` : it));
    return html`<p class="refusal" id=${idOf(area, refusal)}>${icon('access')}<span>${names} ${labels.length === 1 ? 'is' : 'are'} disabled ${refusal.why}. ${how}</span></p>`;
  });
}

/** @type {(area: string) => View} Marks the place for the reasons of an area's buttons. */
export const refusals = (area) => h(Refusals, { area });

/** @returns {Refusal|undefined} */
export function readOnly() {
  if (!session.isReadOnly) return undefined;
  const { isColocated, isProfileReadOnly } = session.startup;
  if (isProfileReadOnly) {
    return { why: "because this console's profile is read-only", how: 'To make changes, run `ottla ui` without `--read-only`, and with a profile that was created without it.' };
  }
  const how = isColocated ? 'restart the node with `--override ui.read.only=false`' : 'restart `ottla ui` without `--read-only`';
  return { why: 'because this console is read-only', how: `To make changes, ${how}.` };
}

/** @returns {Refusal|undefined} */
export function connectorsLocked() {
  const { isColocated, allowsConnectors } = session.startup;
  if (allowsConnectors) return undefined;
  const how = isColocated ? 'restart the node with `--override ui.allow.connectors=true`' : 'restart `ottla ui` with `--allow-connectors`';
  return { why: "because a connector can access the server's files and other hosts", how: `To allow that, ${how}. Or use \`ottla connect apply\` and \`ottla connect delete\`, which need no restart.` };
}

/**
 * Returns the options of a button that needs an ACL.
 * @type {(denied: string[]|undefined, operation: string, resource: 'topic'|'group', name: string) => {refusal?: Refusal}}
 */
export function needs(denied, operation, resource, name) {
  if (!denied?.includes(operation)) return {};
  const grant = `ottla acls --add --allow-principal ${shellWord(`User:${session.user ?? 'NAME'}`)} --operation ${operation} --${resource}=${shellWord(name)}`;
  // The command cannot be shown as code if a name has a backtick, and a comma would separate names.
  const how = /[`,]/.test(grant) ? 'on the Access page' : `on the Access page, or with \`${grant}\``;
  return { refusal: { why: `because you lack the ${operation} permission on this ${resource}`, how: `An administrator can grant it ${how}.` } };
}
