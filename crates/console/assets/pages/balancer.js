// What the controller's balancer moves, advises and has moved, each with its reason.

import { bytes, millis, UNKNOWN } from '../lib/format.js';
import { html } from '../lib/html.js';
import { link, note, section, state } from '../lib/parts.js';
import { pagedTable } from '../lib/table.js';

/** @typedef {import('../api.js').BalancerMove} Move */

const TROUBLED = ['misconfigured', 'stalled', 'blocked'];

/** Returns the new replicas, each with its directory if the move chooses one. */
const destinations = (/** @type {Move} */ { newReplicas, logDirs }) => newReplicas
  .map((id) => [id, ...logDirs.filter((it) => it.nodeId === id).map((it) => it.logDir)].join(':'))
  .join(', ');

const copied = (/** @type {Move} */ it) => (it.copiedBytes === undefined ? bytes(it.bytes) : `${bytes(it.copiedBytes)} of ${bytes(it.bytes)}`);

/** @param {import('../api.js').Balancer} status */
export function balancer({ state: name, message, advice, moving, planned, ended, unmended, notes }) {
  const moves = [...moving, ...planned, ...[...ended].reverse()];
  return section('Balancer', html`
    ${note(TROUBLED.includes(name) ? 'problem' : ['advising', 'paused', 'absent'].includes(name) ? 'warning' : 'ok', message, advice)}
    ${unmended.map((it) => note('warning', `Not fixed: ${it.message}`, it.advice))}
    ${notes.map((it) => note('warning', `Note: ${it}`))}
    ${moves.length > 0 && pagedTable('Balancer moves', moves, [
      ['Topic', (it) => link('topics', it.topic), 'main'],
      ['Partition', (it) => it.partition, 'number'],
      ['Replicas', (it) => `${it.replicas.join(', ')} → ${destinations(it)}`, 'wide'],
      ['State', (it) => state(it.state)],
      ['Reason', (it) => (it.problem ? `${it.message}; ${it.problem}` : it.message)],
      ['To copy', copied, 'number wide'],
      ['Time', (it) => (it.elapsedMs === undefined ? UNKNOWN : millis(it.elapsedMs)), 'number wide'],
    ])}`, state(name));
}
