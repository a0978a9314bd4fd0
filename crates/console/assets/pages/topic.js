// One topic: its figures, and a tab for each of its sides.

import { h } from 'preact';
import * as api from '../api.js';
import { action, change, dialogs, maybeWhole, rowAction, whole } from '../lib/change.js';
import { chart, share } from '../lib/chart.js';
import { bytes, compact, count, moment, rate, UNKNOWN } from '../lib/format.js';
import { html } from '../lib/html.js';
import { useLoad } from '../lib/load.js';
import { badge, empty, figures, heading, link, loaded, note, section, tabs } from '../lib/parts.js';
import { href } from '../lib/place.js';
import { needs } from '../lib/refusals.js';
import { pagedTable } from '../lib/table.js';
import { Acls } from './access.js';
import { elect, move } from './brokers.js';
import { Configs } from './configs.js';
import { groupColumns } from './groups.js';
import { importFile, produce } from './produce.js';
import { Records } from './records.js';
import { retention, topicBadges } from './topics.js';

/** @typedef {Awaited<ReturnType<typeof api.topic>>} Answer */

const TABS = { records: 'Records', partitions: 'Partitions', groups: 'Groups', configs: 'Configs', producers: 'Producers', acls: 'ACLs' };
/** From here on, the largest partition is worth a remark. */
const SKEWED = 2;
/** The skew of a smaller topic does not matter. */
const MIN_SKEWED_BYTES = 100 * 2 ** 20;
/** @type {import('../lib/table.js').Column<api.Partition>[]} */
const TIER_COLUMNS = [['In the bucket', (it) => bytes(it.remoteBytes), 'number wide'], ['To upload', (it) => count(it.pending), 'number wide']];

/** @type {(topic: api.TopicRow) => [string, string, string?][]} */
const sizeFigures = (it) => (it.isTiered
  ? [['On disk', bytes(it.bytes)], ['In the bucket', bytes(it.remoteBytes), it.pending === null ? undefined : `${count(it.pending)} records behind`]]
  : [['Size', bytes(it.bytes)]]);

/** @param {Answer} answer */
function partitionsTab({ topic, partitions, skew, history, denied }) {
  const { name, records, isTiered } = topic;
  const size = (/** @type {api.Partition} */ { start, end }) => (start === null || end === null ? null : BigInt(end) - BigInt(start));
  const largest = partitions.reduce((most, it) => ((size(it) ?? 0n) > most ? size(it) ?? 0n : most), 1n);
  const replicas = (/** @type {api.Partition} */ it) =>
    html`<span>${it.replicas.join(', ')}</span>${it.replicas.filter((id) => !it.isr.includes(id)).map((id) => badge(`broker ${id} is out of sync`, 'warning'))}`;
  const mayElect = (/** @type {api.Partition} */ { leader, replicas: [preferred], isr }) => leader === null || (leader !== preferred && isr.includes(preferred));
  return html`
    ${chart({ label: 'Records per second', times: history.times, values: history.rates, format: compact })}
    ${skew !== null && skew >= SKEWED && BigInt(records ?? 0) >= 1000n && (topic.bytes ?? 0) + (topic.remoteBytes ?? 0) >= MIN_SKEWED_BYTES &&
      note('warning', `The largest partition has ${skew.toFixed(1)} times as many records as the average.`, 'Its consumer gets more load than the others. Look for a hot key.')}
    ${section('Partitions', pagedTable('Partitions', partitions, [
      ['Partition', (it) => html`<a class="name" href=${href(['topics', name], { partition: it.partition })}>${it.partition}</a>`],
      ['Leader', (it) => (it.leader === null ? badge('offline', 'problem') : link('brokers', it.leader))],
      ['Replicas', replicas, 'main'],
      ['First offset', (it) => it.start ?? UNKNOWN, 'number mono wide'],
      ['End offset', (it) => it.end ?? UNKNOWN, 'number mono wide'],
      ['Records, at most', (it) => html`${count(size(it)?.toString() ?? null)}${share(Number(((size(it) ?? 0n) * 100n) / largest) / 100)}`, 'number'],
      [isTiered ? 'On disk' : 'Size', (it) => bytes(it.bytes), 'number wide'],
      ...(isTiered ? TIER_COLUMNS : []),
      ['Actions', (it) => html`${mayElect(it) && rowAction('elect', 'Elect', it.partition)}${rowAction('move', 'Move', it.partition)}`, 'end'],
    ]), action('grow', 'Add partitions', needs(denied, 'ALTER', 'topic', name)))}`;
}

/** @param {{topic: string}} props */
function Producers({ topic }) {
  return loaded(useLoad(api.producers, { topic }), ({ rows }) => (rows.length === 0
    ? empty('No active producers', 'Brokers track only idempotent and transactional producers.')
    : pagedTable('Producers', rows, [
      ['Producer id', (it) => it.producerId, 'mono'],
      ['Partition', (it) => it.partition, 'number'],
      ['Epoch', (it) => it.epoch, 'number wide'],
      ['Last sequence', (it) => it.lastSequence, 'number wide'],
      ['Last write', (it) => moment(it.lastTime), 'mono'],
      ['Open transaction', (it) => it.transactionStart !== null && html`<a href="#/transactions">since offset ${it.transactionStart}</a>`, 'main'],
    ])));
}

/** @param {Answer} answer */
function changes({ topic: { name: topic }, partitions }) {
  return dialogs({
    produce: () => produce(topic),
    import: () => importFile(topic),
    elect: (of) => elect(topic, of),
    move: (of) => move(topic, of, partitions.find((it) => String(it.partition) === of)?.replicas),
    grow: () => change(api.addPartitions, {
      title: 'Add partitions',
      verb: 'Add',
      fields: [{ name: 'total', label: 'Total partitions', value: String(partitions.length + 1) }],
      request: ({ total }) => ({ topic, partitions: whole(total) }),
    }),
    truncate: () => change(api.deleteRecords, {
      title: 'Delete records',
      verb: 'Delete records',
      fields: [
        { name: 'partition', label: 'Partition', example: 'All', isOptional: true, isHalf: true },
        { name: 'before', label: 'Before offset', example: 'The end', isOptional: true, isHalf: true },
      ],
      request: (it) => ({ topic, partition: maybeWhole(it.partition), before: it.before.trim() || undefined }),
    }),
    delete: () => change(api.deleteTopic, { title: 'Delete the topic', verb: 'Delete', request: () => ({ topic }), next: () => href(['topics']) }),
  });
}

/** @param {{name: string, tab: string}} props */
export function Topic({ name, tab }) {
  const load = useLoad(api.topic, { topic: name });
  const current = Object.hasOwn(TABS, tab) ? tab : 'records';
  const content = (/** @type {Answer} */ it) => {
    if (current === 'records') return h(Records, { topic: name, partitions: it.partitions.length });
    if (current === 'partitions') return partitionsTab(it);
    if (current === 'configs') return h(Configs, { resource: 'topic', name });
    if (current === 'producers') return h(Producers, { topic: name });
    if (current === 'acls') return h(Acls, { topic: name });
    return it.groups.length === 0 ? empty('No group reads this topic', 'A group appears here when it commits an offset.') : pagedTable('Groups', it.groups, groupColumns(false));
  };
  const [toDelete, toWrite] = ['DELETE', 'WRITE'].map((it) => needs(load.data?.denied, it, 'topic', name));
  const actions = html`
    <a class="button" href=${href(['sql'], { sql: load.data?.query })}>Query</a>
    ${action('truncate', 'Delete records', toDelete)}${action('delete', 'Delete topic', toDelete)}
    ${action('import', 'Import', toWrite)}${action('produce', 'Produce', { kind: 'primary', ...toWrite })}`;
  return html`
    ${heading(html`${name}${load.data && topicBadges(load.data.topic)}`, load.data && actions, 'Topics')}
    ${loaded(load, (it) => html`
      ${it.topic.purpose && html`<p class="purpose">${it.topic.purpose}</p>`}
      <div class=${current === 'records' ? 'brief' : ''}>${figures([
        ['Records, at most', count(it.topic.records)], ['Records per second', rate(it.topic.rate)], ...sizeFigures(it.topic),
        ['Partitions', count(it.topic.partitions)], ['Replicas', count(it.topic.replicas)], ['Retention', retention(it.topic)],
      ])}</div>
      ${tabs(['topics', name], TABS, current)}
      <div key=${current}>${content(it)}</div>
      ${changes(it)}`)}`;
}
