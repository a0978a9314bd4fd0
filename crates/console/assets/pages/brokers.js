// The brokers, the quorum, the features, and the partitions that are moving.

import { h } from 'preact';
import * as api from '../api.js';
import { action, change, dialogs, maybeWhole, rowAction, whole, wholes } from '../lib/change.js';
import { share } from '../lib/chart.js';
import { bytes, count, millis, UNKNOWN, words } from '../lib/format.js';
import { html } from '../lib/html.js';
import { useLoad } from '../lib/load.js';
import { badge, faint, figures, heading, link, loaded, section, state } from '../lib/parts.js';
import { href } from '../lib/place.js';
import { pagedTable, table } from '../lib/table.js';
import { balancer } from './balancer.js';
import { Configs } from './configs.js';

/** A follower of the quorum fetches twice a second. */
const SILENT_MS = 5000;

export const elect = (topic = '', partition = '') => change(api.elect, {
  title: 'Elect leaders',
  verb: 'Elect',
  fields: [
    { name: 'type', label: 'Election', choices: { preferred: 'Preferred: the first replica becomes leader', unclean: 'Unclean: an out-of-sync replica may become leader' } },
    { name: 'topic', label: 'Topic', value: topic, example: 'All eligible', isOptional: true, isHalf: true },
    { name: 'partition', label: 'Partition', value: partition, example: 'All', isOptional: true, isHalf: true },
  ],
  request: (it) => ({ type: /** @type {'preferred'|'unclean'} */ (it.type), topic: it.topic.trim() || undefined, partition: maybeWhole(it.partition) }),
});

/** @type {(topic?: string, partition?: string, replicas?: number[]) => import('../lib/html.js').View} */
export const move = (topic, partition, replicas) => change(api.reassign, {
  title: 'Move partitions',
  verb: 'Move',
  fields: [
    { name: 'topic', label: 'Topic', value: topic, isHalf: true },
    { name: 'partitions', label: 'Partitions', value: partition, example: '0, 1', isHalf: true },
    { name: 'replicas', label: 'Brokers', value: replicas?.join(', '), example: '1, 2, 3', hint: 'The first is the preferred leader.' },
  ],
  request: (it) => ({ moves: wholes(it.partitions).map((number) => ({ topic: it.topic.trim(), partition: number, replicas: wholes(it.replicas) })) }),
});

/** @param {string} of As `orders-3`. */
function cancel(of) {
  const dash = of.lastIndexOf('-');
  return change(api.reassign, {
    title: 'Cancel the move', verb: 'Cancel the move', request: () => ({ moves: [{ topic: of.slice(0, dash), partition: whole(of.slice(dash + 1)), replicas: null }] }),
  });
}

/** @param {api.Disk} disk */
function room({ isOffline, totalBytes, usableBytes }) {
  if (isOffline) return badge('offline', 'problem');
  return totalBytes === null || usableBytes === null ? UNKNOWN : html`<div>${bytes(usableBytes)} free${share(1 - usableBytes / totalBytes)}</div>`;
}

const stateOf = (/** @type {api.Broker} */ { isUp }) => state(isUp === null ? 'Unknown' : isUp ? 'Up' : 'Down');

/** @param {{role: string, lastFetchMs: number|null}} node */
const role = ({ role: name, lastFetchMs }) => html`
  ${badge(words(name), name === 'leader' ? 'ok' : 'plain')}${(lastFetchMs ?? 0) > SILENT_MS && badge(`no fetch for ${millis(lastFetchMs)}`, 'warning')}`;

const stored = (/** @type {api.Broker} */ { disks }) => bytes(disks.length === 0 ? null : disks.reduce((sum, it) => sum + it.bytes, 0));

export function Brokers() {
  const load = useLoad(api.brokers, {});
  const actions = html`<a class="button" href=${href(['brokers', ''])}>Cluster-wide configs</a>${action('elect', 'Elect leaders')}${action('move', 'Move partitions')}`;
  return html`
    ${heading(html`Brokers <small>${load.data?.rows.length}</small>`, actions)}
    ${loaded(load, ({ rows, quorum, features, moves, balancer: status }) => html`
      ${pagedTable('Brokers', rows, [
        ['Broker', (it) => html`<a class="name" href=${href(['brokers', it.id])}>Broker ${it.id}</a>`],
        ['State', stateOf],
        ['Address', (it) => it.address ?? UNKNOWN, 'mono main wide'],
        ['Rack', (it) => it.rack ?? UNKNOWN, 'wide'],
        ['Leaders', (it) => html`${it.notPreferred > 0 && badge(`${count(it.notPreferred)} not preferred`, 'warning')} ${count(it.leaders)}`, 'number'],
        ['Replicas', (it) => count(it.replicas), 'number wide'],
        ['Stored', stored, 'number'],
        ['Disks', (it) => it.disks.map(room), 'number wide'],
      ])}
      ${moves.length > 0 && section('Reassignments in progress', pagedTable('Moves', moves, [
        ['Topic', (it) => link('topics', it.topic), 'main'],
        ['Partition', (it) => it.partition, 'number'],
        ['Replicas', (it) => it.replicas.join(', '), 'wide'],
        ['Adding', (it) => it.adding.join(', ')],
        ['Removing', (it) => it.removing.join(', ')],
        ['Actions', (it) => rowAction('cancel', 'Cancel', `${it.topic}-${it.partition}`), 'end'],
      ]))}
      ${status && (rows.length > 1 || rows.some((it) => it.disks.length > 1)) && balancer(status)}
      <div class="columns">
        ${quorum && section('Quorum', table('Quorum', quorum.nodes, [
          ['Node', (it) => it.id],
          ['Role', role, 'main'],
          ['End offset', (it) => it.end, 'number mono'],
          ['Lag', (it) => count(it.lag), 'number'],
        ]), faint(`Epoch ${quorum.epoch}`))}
        ${features.length > 0 && section('Features', table('Features', features, [
          ['Feature', (it) => it.name, 'mono main'],
          ['Level', (it) => it.releases[0] ?? it.level ?? UNKNOWN, 'number'],
          ['Supported', (it) => faint(`${it.releases[1] ?? it.min} to ${it.releases[2] ?? it.max}`), 'number wide'],
        ]))}
      </div>`)}
    ${dialogs({ elect: () => elect(), move: () => move(), cancel })}`;
}

/** @param {{name: string}} props An empty name stands for the defaults of all brokers. */
export function Broker({ name }) {
  const broker = useLoad(api.brokers, {}).data?.rows.find((it) => String(it.id) === name);
  return html`
    ${heading(name ? html`Broker ${name}${broker && stateOf(broker)}` : 'Cluster-wide broker configs', null, 'Brokers')}
    ${broker && figures([
      ['Address', broker.address ?? UNKNOWN], ['Rack', broker.rack ?? UNKNOWN], ['Leaders', count(broker.leaders)], ['Replicas', count(broker.replicas)], ['Stored', stored(broker)],
    ])}
    ${broker && broker.disks.length > 0 && section('Disks', table('Disks', broker.disks, [
      ['Directory', (it) => it.path, 'mono main'], ['Stored', (it) => bytes(it.bytes), 'number'], ['Disk space', room, 'number'],
    ]))}
    ${section('Configs', h(Configs, { resource: 'broker', name }))}`;
}
