// The list of topics.

import * as api from '../api.js';
import { action, change, dialogs, maybeWhole, mistake, pairs } from '../lib/change.js';
import { trend } from '../lib/chart.js';
import { bytes, count, millis, rate, shellWord, UNKNOWN } from '../lib/format.js';
import { html } from '../lib/html.js';
import { useLoad } from '../lib/load.js';
import { badge, command, empty, heading, link, loaded, toggle } from '../lib/parts.js';
import { go, hereWith, href, param } from '../lib/place.js';
import { session } from '../lib/state.js';
import { listTable, paging, searchBar } from '../lib/table.js';

/** @param {string} topic The command names this cluster, so that it cannot fill the user's default one. */
export function generateCommand(topic) {
  return command(`ottla produce ${shellWord(topic)} --create --generate users --count 100${session.cliFlags}`);
}

export const noTopics = () => empty(
  session.user ? 'No topics are visible with your permissions' : 'This cluster has no topics yet',
  'Create one and write a record from its page, or generate test data with this command.',
  html`
    ${generateCommand('users')}
    ${!session.isReadOnly && html`<a class="button primary" href=${href(['topics'], { do: 'create' })}>Create the first topic</a>`}`,
);

/** @param {api.TopicRow} topic */
export function retention({ retentionMs, cleanupPolicy }) {
  if (cleanupPolicy === 'compact') return 'compacted';
  if (retentionMs === null) return UNKNOWN;
  // 16 digits of milliseconds are more than 30,000 years.
  const age = retentionMs.startsWith('-') || retentionMs.length > 15 ? 'forever' : millis(Number(retentionMs));
  return cleanupPolicy?.includes('compact') ? `${age}, compacted` : age;
}

/** @param {api.TopicRow} topic */
export const topicBadges = ({ isInternal, isTiered, offline, underReplicated }) => html`
  ${isInternal && badge('internal')}
  ${isTiered && badge('tiered')}
  ${offline > 0 && badge(`${count(offline)} offline`, 'problem')}
  ${underReplicated > 0 && badge(`${count(underReplicated)} under-replicated`, 'warning')}`;

/** @param {api.TopicRow} topic */
export function topicSize({ isTiered, bytes: local, remoteBytes }) {
  if (!isTiered) return bytes(local);
  return remoteBytes !== null && remoteBytes > (local ?? 0) ? `${bytes(remoteBytes)} in the bucket` : `${bytes(local)} on disk`;
}

const CLEANUP_POLICIES = { '': 'Default', delete: 'Delete old records', compact: 'Compact: keep the latest by key', 'compact,delete': 'Compact, and delete old records' };

/** @param {import('../lib/change.js').Values} values */
function configsOf({ retention, cleanup, configs }) {
  const all = Object.fromEntries(pairs(configs));
  // Retention has no effect on a topic that is only compacted, so its field is hidden then.
  const age = cleanup === 'compact' ? '' : retention.trim().replace(/^forever$/i, '-1');
  if (/^\d+$/.test(age)) throw mistake('The retention needs a unit.', `Write ${age}d for days, or ${age}ms for milliseconds.`);
  for (const [name, value] of [['retention.ms', age], ['cleanup.policy', cleanup]].filter(([, it]) => it)) {
    if (Object.hasOwn(all, name)) throw mistake(`${name} is set twice.`, 'Remove it from the configs, or leave its field empty.');
    all[name] = value;
  }
  return all;
}

const create = () => change(api.createTopic, {
  title: 'Create a topic',
  verb: 'Create',
  fields: [
    { name: 'topic', label: 'Name' },
    { name: 'partitions', label: 'Partitions', example: "The cluster's default", isOptional: true, isHalf: true },
    { name: 'replicas', label: 'Replicas', example: "The cluster's default", isOptional: true, isHalf: true },
    { name: 'cleanup', label: 'Cleanup policy', choices: CLEANUP_POLICIES, isHalf: true },
    {
      name: 'retention', label: 'Retention', example: "The cluster's default", hint: 'Such as 12h, 3d or forever.', isOptional: true, isHalf: true,
      when: (it) => it.cleanup !== 'compact',
    },
    { name: 'configs', label: 'Configs', type: 'area', example: 'max.message.bytes=2097152', hint: 'One name=value per line.', isOptional: true },
  ],
  request: (it) => ({ topic: it.topic.trim(), partitions: maybeWhole(it.partitions), replicas: maybeWhole(it.replicas), configs: configsOf(it) }),
  next: ({ topic }) => href(['topics', topic]),
});

export function Topics() {
  const internal = param('internal') !== '';
  const load = useLoad(api.topics, { ...paging(), internal });
  return html`
    ${heading(html`Topics <small>${load.data && count(load.data.all)}</small>`, action('create', 'Create topic', { kind: 'primary' }))}
    ${searchBar('Search topics', toggle('Internal topics', internal, (isOn) => go(hereWith({ internal: isOn ? 'yes' : null, page: null }))))}
    ${loaded(load, (list) => listTable('Topics', list, [
      ['Topic', (it) => html`${link('topics', it.name)}${topicBadges(it)}`, 'main', 'name'],
      ['Partitions', (it) => count(it.partitions), 'number wide', 'partitions'],
      ['Replicas', (it) => count(it.replicas), 'number wide', 'replicas'],
      ['Records, at most', (it) => count(it.records), 'number wide', 'records'],
      ['Size', topicSize, 'number', 'bytes'],
      ['Records/s', (it) => trend(rate(it.rate), it.trend), 'number', 'rate'],
      ['Groups', (it) => count(it.readers), 'number wide', 'readers'],
      ['Retention', retention, 'wide', 'retentionMs'],
    ], noTopics()))}
    ${dialogs({ create })}`;
}
