// The list of groups, and one group with its lag.

import { h } from 'preact';
import * as api from '../api.js';
import { action, change, dialogs, wholes } from '../lib/change.js';
import { chart, SECOND_STEPS, trend } from '../lib/chart.js';
import { compact, count, counted, isExact, lagAge, lagRange, moment, rate, seconds, UNKNOWN } from '../lib/format.js';
import { html } from '../lib/html.js';
import { useLoad } from '../lib/load.js';
import { badge, commas, empty, faint, figures, heading, link, loaded, note, section, select, state, tabs, toggle } from '../lib/parts.js';
import { choiceParam, go, hereWith, href, param } from '../lib/place.js';
import { needs } from '../lib/refusals.js';
import { listTable, pagedTable, paging, searchBar } from '../lib/table.js';
import { Configs } from './configs.js';

/** @typedef {Awaited<ReturnType<typeof api.group>>} Answer */

const TABS = { lag: 'Lag', members: 'Members', configs: 'Configs' };
const TYPES = { '': 'All types', classic: 'Classic', consumer: 'Consumer', share: 'Share', streams: 'Streams' };

/** @param {api.GroupRow} it */
function stateOf({ idle, label, status }) {
  if (idle) return badge(idle);
  return status === 'blocked' ? badge(label, 'warning') : state(label);
}

/** @param {api.GroupRow} group A streams group also reads topics of its own, whose long names tell nothing new. */
function topicsOf({ name, type, topics }) {
  const inputs = topics.filter((it) => type !== 'streams' || !it.startsWith(`${name}-`));
  return html`${commas(inputs.slice(0, 2).map((it) => link('topics', it)))}${inputs.length > 2 && ', …'}`;
}

/** @type {(isSorted: boolean) => import('../lib/table.js').Column<api.GroupRow>[]} */
export function groupColumns(isSorted) {
  const by = (/** @type {string} */ field) => (isSorted ? field : undefined);
  return [
    ['Group', (it) => html`${link('groups', it.name)}${it.isInternal && badge('internal')}`, 'main', by('name')],
    ['State', stateOf, 'state', by('state')],
    ['Type', (it) => faint(it.protocol === 'sr' ? 'registry' : it.protocol && it.protocol !== 'consumer' ? it.protocol : it.type), 'wide', by('type')],
    ['Members', (it) => count(it.members), 'number wide', by('members')],
    ['Topics', topicsOf, 'wrap wide'],
    ['Behind', lagAge, 'number wide', by('lagSeconds')],
    ['Lag', (it) => trend(lagRange(it), it.trend), 'number', by('lag')],
  ];
}

export function Groups() {
  const type = choiceParam('type', /** @type {const} */ (['', 'classic', 'consumer', 'share', 'streams']));
  const internal = param('internal') !== '';
  const load = useLoad(api.groups, { ...paging(), type: type || undefined, internal });
  const none = empty('There are no groups yet', 'A group appears when a consumer with a group.id joins it. Browsing records in the console does not create one.');
  return html`
    ${heading(html`Groups <small>${load.data && count(load.data.all)}</small>`)}
    ${searchBar('Search groups', html`
      ${toggle('Internal groups', internal, (isOn) => go(hereWith({ internal: isOn ? 'yes' : null, page: null })))}
      ${select('Type', TYPES, type, (it) => go(hereWith({ type: it, page: null })))}`)}
    ${loaded(load, (list) => listTable('Groups', list, groupColumns(true), none))}`;
}

/** @param {Answer} answer */
function progress({ group, offsets }) {
  const { status, idle, lag, lagSeconds, keepsUp, catchUpSeconds } = group;
  if (lag === null) return null;
  if (status === 'caught-up') return offsets.every((it) => it.deleted === '0') && note('ok', 'This group is caught up.');
  const behind = `${isExact(group) ? '' : 'at least '}${counted(lag, 'record')}${lagSeconds ? ` and ${seconds(lagSeconds)}` : ''} behind`;
  if (status === 'inactive' || status === 'stopped') return html`<p class="remark">This group has no members, and is ${behind}.</p>`;
  if (status !== 'active' || idle) return null;
  if (keepsUp) return note('ok', 'This group is keeping up.');
  return catchUpSeconds === null ? null : note('ok', `This group is ${behind}, and will catch up in about ${seconds(catchUpSeconds)}.`);
}

/** @param {Answer} answer */
const diagnosis = (answer) => html`
  ${progress(answer)}
  ${answer.notes.map((it) => (it.severity === 'info' ? html`<p class="remark">${it.message} ${it.advice}</p>` : note(it.severity, it.message, it.advice)))}`;

/**
 * The committed offset itself may be a gap or the marker of a transaction, so a scan finds the record.
 * @type {api.Route<api.Place, {record?: api.KafkaRecord}>}
 */
async function firstFrom(place, signal) {
  /** @type {api.KafkaRecord[]} */
  const records = [];
  await api.scan({ ...place, from: 'offset', limit: 1 }, (event) => records.push(...event.records), signal);
  return { record: records[0] };
}

/** @type {(place: api.Place, at?: string) => string} */
const recordsFrom = ({ topic, partition, offset }, at) => href(['topics', topic], { from: 'offset', partition, offset, at });

/** @param {api.Place} place */
function NextRecord({ topic, partition, offset }) {
  const { data, problem } = useLoad(firstFrom, { topic, partition, offset }, true);
  if (problem) return section('The oldest unread record', html`<p class="faint">${problem.message} ${problem.advice}</p>`);
  const it = data?.record;
  return it && section('The oldest unread record', html`
    <a class="next" href=${recordsFrom({ topic, partition, offset }, `${partition}-${it.offset}`)}>
      ${faint(`${topic}, partition ${partition}, offset ${it.offset}, ${moment(it.time)}`)}
      <code>${it.key && html`<strong>${it.key.text}</strong> `}${it.value?.text ?? 'tombstone'}</code>
    </a>`);
}

/** @param {Answer} answer */
function lagTab({ group, offsets, members, history: { times, lags, seconds: ages } }) {
  if (offsets.length === 0) return empty('This group has no offsets', 'Offsets appear after a commit or an offset reset.');
  const [oldest] = offsets.filter((it) => it.firstUnread !== null && it.lag && it.lag !== '0').sort((a, b) => (b.lagSeconds ?? 0) - (a.lagSeconds ?? 0));
  const isStill = group.isStalled || (group.members === 0 && group.status !== 'active');
  const clients = new Map(members.map((it) => [it.id, it.clientId]));
  /** @type {import('../lib/table.js').Column<api.GroupOffset>} The members of a share group read the same partitions, so it lacks this column. */
  const member = ['Member', (it) => (it.member === null ? faint('none') : clients.get(it.member) ?? it.member), 'wrap wide'];
  return html`
    <div class="columns">
      ${chart({ label: 'Lag in records', times, values: lags, format: compact })}
      ${chart({ label: 'Lag in time', times, values: ages, format: seconds, steps: SECOND_STEPS })}
    </div>
    ${isStill && oldest?.firstUnread && h(NextRecord, { topic: oldest.topic, partition: oldest.partition, offset: oldest.firstUnread, key: JSON.stringify([oldest.topic, oldest.partition]) })}
    ${section('Partitions', pagedTable('Offsets', offsets, [
      ['Topic', (it) => link('topics', it.topic), 'main'],
      ['Partition', (it) => it.partition, 'number'],
      ...(group.type === 'share' ? [] : [member]),
      [group.type === 'share' ? 'Start offset' : 'Committed', (it) => (it.committed === null ? UNKNOWN : html`<a href=${recordsFrom({ ...it, offset: it.committed })}>${it.committed}</a>`), 'number mono'],
      ['End', (it) => it.end ?? UNKNOWN, 'number mono wide'],
      ['Behind', (it) => seconds(it.lagSeconds), 'number wide'],
      ['Lag', (it) => lagRange({ minLag: it.lag, maxLag: it.maxLag }), 'number'],
    ]))}`;
}

/** @param {Answer} answer */
const membersTab = ({ members }) => (members.length === 0
  ? empty('This group has no members', 'You can reset its offsets while no consumer is running.')
  : pagedTable('Members', members, [
    ['Client', (it) => it.clientId, 'wrap'],
    ['Host', (it) => it.host.replace(/^\//, ''), 'mono wide'],
    ['Member id', (it) => html`${it.id}${it.instanceId && faint(` (${it.instanceId})`)}`, 'mono wrap wide'],
    ['Assignment', (it) => it.assignment.map(({ topic, partitions }) => html`<div>${link('topics', topic)} ${faint(partitions.join(', '))}</div>`), 'main'],
  ]));

/** @param {Answer} answer */
function reset({ group: { name, type } }) {
  const targets = { earliest: 'The beginning', latest: 'The end', time: 'A time', ...(type !== 'share' && { offset: 'An offset', shift: 'A relative offset' }) };
  return change(api.resetOffsets, {
    title: 'Reset offsets',
    verb: 'Reset',
    isDangerous: true,
    fields: [
      { name: 'to', label: 'To', choices: targets, isHalf: true },
      { name: 'time', label: 'Local time', type: 'datetime-local', isHalf: true, when: (it) => it.to === 'time' },
      { name: 'offset', label: 'Offset', isHalf: true, when: (it) => it.to === 'offset' },
      { name: 'shift', label: 'Records', example: '-100 goes back', isHalf: true, when: (it) => it.to === 'shift' },
      { name: 'topic', label: 'Topic', example: 'All with committed offsets', isOptional: true },
      { name: 'partitions', label: 'Partitions', example: 'All, or a list such as 0, 2', isOptional: true, when: (it) => it.topic.trim() !== '' },
    ],
    request: (it) => ({
      group: name, to: /** @type {keyof typeof targets} */ (it.to), topic: it.topic.trim() || undefined, partitions: it.topic.trim() ? wholes(it.partitions) : undefined,
      value: it.to === 'time' ? String(new Date(it.time).getTime()) : it[it.to]?.trim(),
    }),
  });
}

/** @param {{name: string, tab: string}} props */
export function Group({ name, tab }) {
  const load = useLoad(api.group, { group: name });
  const current = Object.hasOwn(TABS, tab) ? tab : 'lag';
  const [toDelete, toRead] = ['DELETE', 'READ'].map((it) => needs(load.data?.denied, it, 'group', name));
  const topics = [...new Set(load.data?.offsets.filter((it) => it.committed !== null).map((it) => it.topic))];
  const actions = html`
    ${action('delete', 'Delete group', toDelete)}${topics.length > 0 && action('delete-offsets', 'Delete offsets', toDelete)}
    ${action('reset', 'Reset offsets', { kind: 'primary', ...toRead })}`;
  return html`
    ${heading(html`${name || '(no name)'}${load.data && stateOf(load.data.group)}`, load.data && actions, 'Groups')}
    ${loaded(load, (it) => html`
      ${diagnosis(it)}
      ${figures([
        ['Lag', lagRange(it.group)], ['Behind', lagAge(it.group)], ['Reads per second', rate(it.group.rate)],
        ['Catches up in', seconds(it.group.catchUpSeconds)], ['Members', count(it.group.members)], ['Type', it.group.type],
      ])}
      ${tabs(['groups', name], TABS, current)}
      <div key=${current}>${current === 'lag' ? lagTab(it) : current === 'members' ? membersTab(it) : h(Configs, { resource: 'group', name })}</div>
      ${dialogs({
        reset: () => reset(it),
        'delete-offsets': () => change(api.deleteOffsets, {
          title: "Delete a topic's offsets", verb: 'Delete', fields: [{ name: 'topic', label: 'Topic', choices: topics }], request: ({ topic }) => ({ group: name, topic }),
        }),
        delete: () => change(api.deleteGroup, { title: 'Delete the group', verb: 'Delete', request: () => ({ group: name }), next: () => href(['groups']) }),
      })}`)}`;
}
