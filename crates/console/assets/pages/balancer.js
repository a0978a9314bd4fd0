// What the controller's balancer moves, advises and has moved, each with its reason, and its controls.

import * as api from '../api.js';
import { action, change, dialogs } from '../lib/change.js';
import { bytes, millis, UNKNOWN } from '../lib/format.js';
import { html } from '../lib/html.js';
import { link, note, section, state, withCommands } from '../lib/parts.js';
import { pagedTable } from '../lib/table.js';

/** @typedef {import('../api.js').BalancerMove} Move */

const TROUBLED = ['misconfigured', 'stalled', 'blocked'];
const MODES = {
  off: 'Off: start no moves', advise: 'Advise: only show the planned moves', heal: 'Heal: replace lost replicas, and relieve full disks',
  balance: 'Balance: heal, and also balance leaders and load',
};

/** @type {(changes: Record<string, string>) => Parameters<typeof api.alterConfigs>[0]} */
const clusterWide = (changes) => ({ resource: 'broker', name: '', changes });

const setMode = (/** @type {string} */ mode) => change(api.alterConfigs, {
  title: "Change the balancer's mode",
  verb: 'Change',
  fields: [{ name: 'mode', label: 'Mode', choices: MODES, value: mode }],
  request: (it) => clusterWide({ 'balancer.mode': it.mode }),
});

const setPaused = (/** @type {'Pause'|'Resume'} */ verb) => change(api.alterConfigs, {
  title: `${verb} the balancer`, verb, request: () => clusterWide({ 'balancer.paused': String(verb === 'Pause') }),
});

/** @param {api.Advised} it The buttons replace the commands that do the same. */
function adviceOf({ advice, commands }) {
  if (advice?.includes('balancer.mode=')) return 'It moves partitions only in the modes Heal and Balance.';
  return advice && !advice.includes('balancer resume') && withCommands(advice, commands);
}

/** Returns the new replicas, each with its directory if the move chooses one. */
const destinations = (/** @type {Move} */ { newReplicas, logDirs }) => newReplicas
  .map((id) => [id, ...logDirs.filter((it) => it.nodeId === id).map((it) => it.logDir)].join(':'))
  .join(', ');

const copied = (/** @type {Move} */ it) => (it.copiedBytes === undefined ? bytes(it.bytes) : `${bytes(it.copiedBytes)} of ${bytes(it.bytes)}`);

/** @param {import('../api.js').Balancer} status */
export function balancer(status) {
  const { state: name, mode, paused, message, moving, planned, ended, unmended, notes } = status;
  const controls = mode && html`${action('mode', `Mode: ${mode}`)}${paused ? action('resume', 'Resume') : action('pause', 'Pause')}`;
  const moves = [...moving, ...planned, ...[...ended].reverse()];
  const needsHealing = name === 'advising' && planned.some((it) => ['brokerDown', 'diskFailed', 'volumeFull'].includes(it.reason));
  return section('Balancer', html`
    ${note(TROUBLED.includes(name) ? 'problem' : needsHealing || ['paused', 'absent'].includes(name) ? 'warning' : 'ok', message, adviceOf(status))}
    ${unmended.map((it) => note('warning', `Not fixed: ${it.message}`, adviceOf(it)))}
    ${notes.map((it) => note('warning', `Note: ${it}`))}
    ${moves.length > 0 && pagedTable('Balancer moves', moves, [
      ['Topic', (it) => link('topics', it.topic), 'main'],
      ['Partition', (it) => it.partition, 'number'],
      ['Replicas', (it) => `${it.replicas.join(', ')} → ${destinations(it)}`, 'wide'],
      ['State', (it) => state(it.state)],
      ['Reason', (it) => (it.problem ? `${it.message}; ${it.problem}` : it.message)],
      ['To copy', copied, 'number wide'],
      ['Time', (it) => (it.elapsedMs === undefined ? UNKNOWN : millis(it.elapsedMs)), 'number wide'],
    ])}
    ${mode && dialogs({ mode: () => setMode(mode), pause: () => setPaused('Pause'), resume: () => setPaused('Resume') })}`, html`${state(name)}${controls}`);
}
