// The connectors of Kafka Connect, and one connector with its tasks, ledger, config and dead letters.

import { h } from 'preact';
import * as api from '../api.js';
import { action, change, dialogs, mistake, pairs, rowAction, whole } from '../lib/change.js';
import { UNKNOWN, count, counted, lagAge, lagRange, millis, moment, words } from '../lib/format.js';
import { html } from '../lib/html.js';
import { useLoad } from '../lib/load.js';
import { badge, empty, failure, faint, figures, heading, link, loaded, note, section, state, tabs, withCommands } from '../lib/parts.js';
import { href } from '../lib/place.js';
import { connectorsLocked, refusals } from '../lib/refusals.js';
import { session } from '../lib/state.js';
import { listTable, pagedTable, paging, searchBar, table } from '../lib/table.js';

/** @typedef {Awaited<ReturnType<typeof api.connector>>} Answer */

const SOURCE_TABS = { tasks: 'Tasks', ledger: 'Ledger', config: 'Config', offsets: 'Offsets' };
const TABS = { ...SOURCE_TABS, 'dead-letters': 'Dead letters' };
const NO_DEAD_LETTERS = { why: 'because no record is waiting', how: 'It is enabled when the sink writes another dead letter.' };
/** An older measurement is shown with its age. */
const STALE_MS = 20_000;

const shortClass = (/** @type {string} */ it) => it.slice(it.lastIndexOf('.') + 1);
const classOf = (/** @type {api.ConnectorRow} */ it) => html`${shortClass(it.class)}${it.isJar && html` ${badge('jar')}`}`;
const running = (/** @type {api.ConnectorRow} */ it) => `${it.tasks.filter((task) => task.state === 'RUNNING').length} of ${it.tasks.length}`;
const commitTime = (/** @type {number|null} */ it) => (it === null ? UNKNOWN : moment(it));

/** @param {api.ConnectorRow} it */
function stateOf(it) {
  if (it.tasks.some((task) => task.state === 'FAILED')) return state('FAILED');
  return it.isDegraded && it.state === 'RUNNING' ? badge('Running, recent error', 'warning') : state(it.state);
}

/** @type {(delay: number|null, age: number|null) => import('../lib/html.js').View} */
const measured = (delay, age) => ((age ?? 0) > STALE_MS ? faint(`was ${millis(delay)}, ${millis(age)} ago`) : millis(delay));

/** @param {api.ConnectorRow} it */
function behind(it) {
  if (it.type !== 'source') return lagAge(it);
  const delay = ofTasks(it, 'behindMs', Math.max);
  return it.delayMs === null ? measured(delay, ofTasks(it, 'behindAgeMs', Math.max)) : millis(Math.max(it.delayMs, delay ?? 0));
}

/** @type {(row: api.ConnectorRow, name: 'recordAgeMs'|'behindMs'|'behindAgeMs', pick: (...all: number[]) => number) => number|null} */
function ofTasks(row, name, pick) {
  const known = row.tasks.flatMap((task) => task.progress[name] ?? []);
  return known.length === 0 ? null : pick(...known);
}

/** @type {(row: api.ConnectorRow) => [string, import('../lib/html.js').View][]} Only a sink has lag, and only a mirror has heartbeats. */
function delays(row) {
  if (row.type !== 'source') return [['Lag', lagRange(row)], ['Behind', behind(row)]];
  return row.delayMs === null ? [['Behind', behind(row)]] : [['Behind', behind(row)], ['Age of the last heartbeat', millis(row.delayMs)]];
}

/** @param {api.ConnectorChanges} request */
async function validated(request) {
  const { errors } = await api.validateConnector(request);
  if (errors.length > 0) throw mistake(`The config has ${counted(errors.length, 'error')}.`, errors.map((it) => `${it.name}: ${it.message}`).join(' · '));
  return request;
}

/** @param {{plugin: string}} props */
function Keys({ plugin }) {
  const { data } = useLoad(api.validateConnector, { connector: 'new-connector', changes: { 'connector.class': plugin } }, true);
  return data && html`
    <details><summary>Settings of ${shortClass(plugin)}</summary>
      ${table('Keys', data.keys.toSorted((a, b) => Number(b.isRequired) - Number(a.isRequired)), [
        ['Key', (it) => html`${it.name}${it.isRequired && faint(' required')}`, 'mono wrap'],
        ['Description', (it) => html`${it.doc} ${it.default && faint(`Default: ${it.default}`)}`, 'main'],
      ])}
    </details>`;
}

const isJson = (/** @type {string} */ config) => config.trim().startsWith('{');

/** @type {(text: string) => Record<string, string|null>} Reads lines, or JSON as the REST API takes it: a config, or a name and a config. */
function configOf(text) {
  if (!isJson(text)) return Object.fromEntries(pairs(text));
  let json;
  try {
    json = api.parsePasted(text.trim());
  } catch {
    throw mistake('The config is not valid JSON.', 'Check its quotes and commas, and remove any comments.');
  }
  const { name, config, ...others } = json.config instanceof Object ? json : { config: json };
  const ignored = Object.keys(others).find((it) => it !== 'tasks' && it !== 'type');
  if (ignored) throw mistake(`The console does not support '${ignored}' beside the config.`, 'Remove it, or use the REST API.');
  return Object.fromEntries(Object.entries({ ...config, ...(name && { name }) }).map(([key, value]) => {
    if (value instanceof Object) throw mistake(`The value of '${key}' must be text.`, 'Separate the items of a list with commas.');
    return [key, value === null ? null : String(value)];
  }));
}

function Create() {
  const { data, problem } = useLoad(api.plugins, {}, true);
  if (!data) return failure(problem);
  const plugins = data.rows.filter((it) => it.type === 'source' || it.type === 'sink');
  const needsClass = (/** @type {Record<string, string>} */ it) => !it.config.includes('connector.class');
  return change(api.configureConnector, {
    title: 'Create a connector',
    verb: 'Create',
    fields: [
      { name: 'connector', label: 'Name', example: 'As in the config', isOptional: true, isHalf: true },
      { name: 'plugin', label: 'Class', choices: Object.fromEntries(plugins.map((it) => [it.class, shortClass(it.class)])), isHalf: true, when: needsClass },
      { name: 'config', label: 'Config', type: 'area', example: 'topics=orders', hint: 'JSON, or one name=value per line.', isOptional: true },
    ],
    help: (it) => needsClass(it) && h(Keys, { plugin: it.plugin, key: it.plugin }),
    async request(it) {
      const { name, ...config } = configOf(it.config);
      const connector = it.connector || name;
      if (!connector) throw mistake('The connector needs a name.');
      return { ...(await validated({ connector, changes: { 'connector.class': it.plugin, ...config } })), isNew: true };
    },
    next: (it) => href(['connectors', it.connector]),
  });
}

export function Connectors() {
  const load = useLoad(api.connectors, paging());
  const none = empty('There are no connectors yet', 'A connector moves records between Kafka and a database, a store or another cluster. For test data, create a DatagenConnector with kafka.topic=users and quickstart=users.');
  const { connect } = session.services;
  return html`
    ${heading(html`Connectors <small>${load.data && count(load.data.all)}</small>`, connect && action('create', 'Create connector', { kind: 'primary', refusal: connectorsLocked() }))}
    ${connect && searchBar('Search connectors')}
    ${loaded(load, (list) => listTable('Connectors', list, [
      ['Connector', (it) => link('connectors', it.name), 'main'],
      ['State', stateOf],
      ['Class', (it) => html`${classOf(it)} ${faint(it.type)}`, 'wide'],
      ['Tasks running', running, 'number wide'],
      ['Ledger', (it) => it.ledgerEntries > 0 && html`<a href=${href(['connectors', it.name, 'ledger'])}>${count(it.ledgerEntries)}</a>`, 'number wide'],
      ['Age of last record', (it) => millis(ofTasks(it, 'recordAgeMs', Math.min)), 'number wide'],
      ['Behind', behind, 'number wide'],
      ['Lag', lagRange, 'number'],
    ], none))}
    ${dialogs({ create: () => h(Create, {}) })}`;
}

/** @param {Answer} answer */
function edit({ connector: { name: connector }, config }) {
  // What the text cannot hold stays out of it, and so stays as it is.
  const lines = config.filter((it) => it.value !== null && !/[\r\n]/.test(it.name + it.value) && !it.name.includes('=') && it.name === it.name.trim());
  const text = lines.map((it) => `${it.name}=${it.value}`).join('\n');
  const others = config.filter((it) => !lines.includes(it)).map((it) => it.name);
  const kept = others.length > 0 ? ` These keep their values unless you add a line for them: ${others.join(', ')}.` : '';
  return change(api.configureConnector, {
    title: 'Edit the config',
    verb: 'Save',
    fields: [
      { name: 'config', label: 'Config', type: 'area', value: text, hint: `Only changed keys are sent.${kept}` },
      // The text as it was when the dialog opened, so that another's change meanwhile is not undone.
      { name: 'before', label: 'Before', value: text, when: () => false },
    ],
    request: (it) => {
      const [before, after] = [new Map(pairs(it.before)), new Map(pairs(it.config))];
      const changed = [...new Set([...before.keys(), ...after.keys()])].filter((key) => before.get(key) !== after.get(key));
      if (changed.length === 0) throw mistake('Nothing was changed.');
      return validated({ connector, changes: Object.fromEntries(changed.map((key) => [key, after.get(key) ?? null])) });
    },
  });
}

/** @type {(trace: string) => string} */
function nextAttempt(trace) {
  const time = Date.parse(/\nit restarts by itself in .*, at (.*)$/.exec(trace)?.[1] ?? '');
  return time ? ` It restarts by itself at ${moment(time)}.` : '';
}

/** The worker's advice on converters follows a long cause, so it gets lines of its own. */
const withAdvice = (/** @type {string} */ line) => line.split(/ (?=The (?:key|value) looks like |Otherwise, errors\.tolerance)/).map((it, at) => (at === 0 ? it : html`
  <span class="suggestion">${it.split(/((?:key|value)\.converter(?:\.\w+)*(?:=\w+)?)/).map((part, index) => (index % 2 === 1 ? html`<code>${part}</code>` : part))}</span>`));

/** @type {(who: string, trace: string|null, isFailed: boolean) => import('../lib/html.js').View} */
const traceView = (who, trace, isFailed) => trace && html`
  ${note('problem', `${who} ${isFailed ? 'has failed' : 'has a problem'}.${nextAttempt(trace)}`, withAdvice(trace.split('\n')[0]))}
  ${trace.trim().includes('\n') && html`<details><summary>Full stack trace</summary><pre class="code" tabindex="0">${trace}</pre></details>`}`;

/** @type {(who: string, part: api.Troubles & {state: string}) => import('../lib/html.js').View} */
const troubleView = (who, { trace, lastError, state: now }) =>
  traceView(who, trace, now === 'FAILED') || (lastError && note('warning', `${who} had its last error at ${moment(lastError.timeMs)}.`, lastError.message));

/** @type {(page: string, names: string[]) => import('../lib/html.js').View} */
const chips = (page, names) => html`<p class="chips">${names.map((it) => html`<a class="chip" href=${href([page, it])}>${it}</a>`)}</p>`;

/** @param {Answer} answer */
const tasksTab = ({ connector: { tasks, type }, topics, group }) => html`
  ${tasks.length === 0 ? empty('This connector has no tasks', 'A connector that is stopped, or has nothing to do yet, has none.') : pagedTable('Tasks', tasks, [
    ['Task', (it) => it.id],
    ['State', (it) => html`${state(it.state)}${it.progress.heldPartitions > 0 && html`<div class="faint">${counted(it.progress.heldPartitions, 'partition')} held back</div>`}`],
    ['Worker', (it) => it.worker, 'mono main'],
    [type === 'source' ? 'Behind' : 'Lag', (it) => (type === 'source' ? measured(it.progress.behindMs, it.progress.behindAgeMs) : count(it.progress.lag)), 'number wide'],
    ['Age of last record', (it) => millis(it.progress.recordAgeMs), 'number wide'],
    ['Last commit', (it) => commitTime(it.progress.commitTimeMs), 'mono wide'],
    ['Actions', (it) => rowAction('restart', 'Restart task', it.id), 'end'],
  ])}
  ${topics.length > 0 && section('Topics', chips('topics', topics))}
  ${group !== null && section('Group', chips('groups', [group]))}`;

const sighting = (/** @type {api.Sighting} */ it) => html`${moment(it.timeMs)}${it.offset !== null && html`<div class="faint">${it.offset}</div>`}`;

/** @param {Answer} answer */
const ledgerTab = ({ connector, ledger, snapshots }) => html`
  ${ledger.length === 0 ? empty(connector.isJar ? 'Java connectors have no ledger' : 'The worker reports no altered or missed data', "Only ottla's workers keep a ledger.") : pagedTable('Ledger', ledger, [
    ['Table and column', (it) => (it.column === null ? it.table : `${it.table}.${it.column}`), 'mono wrap'],
    ['Problem and fix', (it) => html`<strong>${it.problem}</strong><div>${withCommands(it.cure, it.commands)}</div>`, 'main'],
    ['Count', (it) => count(it.count), 'number'],
    ['First', (it) => sighting(it.first), 'mono wrap wide'],
    ['Last', (it) => sighting(it.last), 'mono wrap wide'],
    ['Actions', (it) => rowAction('clear', 'Clear', it.table), 'end'],
  ])}
  ${snapshots.length > 0 && section('Snapshots', pagedTable('Snapshots', snapshots, [
    ['Table', (it) => html`${it.table}${it.error !== null && html`<div class="faint">${it.error}</div>`}`, 'mono main'],
    ['State', (it) => state(it.state)],
    ['Rows', (it) => count(it.rows), 'number'],
  ]))}`;

/** @param {{connector: string}} props */
function DeadLetters({ connector }) {
  return loaded(useLoad(api.deadLetters, { connector }, true), ({ topic, waiting, causes, notes }) => html`
    <div class="bar">
      <span>${counted(waiting, 'dead-letter record')} waiting in ${link('topics', topic)}</span><span class="spacer"></span>
      ${action('replay', 'Resend', { area: 'dead-letters', refusal: waiting === 0 ? NO_DEAD_LETTERS : undefined })}
    </div>
    ${refusals('dead-letters')}
    ${notes.map((it) => note('warning', it))}
    ${causes.length === 0 ? empty('No dead-letter records to resend') : pagedTable('Causes', causes, [
      ['Cause', (it) => html`<strong>${it.cause}</strong>${it.message !== it.cause && html`<div class="faint">${it.message}</div>`}`, 'main'],
      ['Stage', (it) => words(it.stage), 'wide'],
      ['Records', (it) => count(it.count), 'number'],
      ['Newest', ({ example: it, lastTime }) => html`<a href=${href(['topics', it.topic], { at: `${it.partition}-${it.offset}` })}>${moment(lastTime)}</a>`, 'mono'],
    ])}`);
}

/** @type {(answer: Answer, tab: string) => import('../lib/html.js').View} */
function content(answer, tab) {
  const { connector, config, offsets } = answer;
  if (tab === 'tasks') return tasksTab(answer);
  if (tab === 'ledger') return ledgerTab(answer);
  if (config.length === 0) return empty('You may not read the config of this connector', 'Ask an administrator for DescribeConfigs on the cluster.');
  if (tab === 'config') return pagedTable('Config', config, [['Name', (it) => it.name, 'mono wrap'], ['Value', (it) => it.value ?? faint('hidden'), 'mono main']]);
  if (tab === 'offsets') {
    return offsets.length === 0
      ? empty('This connector has committed no offsets yet')
      : pagedTable('Offsets', offsets, [['Partition', (it) => it.partition, 'mono main'], ['Offset', (it) => it.offset, 'mono main']]);
  }
  return connector.deadLetterTopic === null
    ? empty('This connector has no dead-letter queue', 'With errors.tolerance=all and errors.deadletterqueue.topic.name, a sink writes failed records to a topic.')
    : h(DeadLetters, { connector: connector.name });
}

/** @param {{name: string, tab: string}} props */
export function Connector({ name, tab }) {
  const load = useLoad(api.connector, { connector: name });
  const current = Object.hasOwn(TABS, tab) ? tab : 'tasks';
  const row = load.data?.connector;
  /** @type {(what: 'pause'|'resume'|'stop'|'restart'|'delete') => (task: string) => import('../lib/html.js').View} */
  const control = (what) => (task) => change(api.controlConnector, {
    title: `${words(what)} ${task ? `task ${task}` : 'the connector'}`,
    verb: words(what),
    request: () => ({ connector: name, action: what, task: task ? whole(task) : undefined }),
    next: what === 'delete' ? () => href(['connectors']) : undefined,
  });
  const actions = row && html`
    ${action('delete', 'Delete', { refusal: connectorsLocked() })}
    ${row.state !== 'STOPPED' && action('stop', 'Stop')}
    ${row.state === 'PAUSED' || row.state === 'STOPPED' ? action('resume', 'Resume') : action('pause', 'Pause')}
    ${action('restart', 'Restart')}
    ${action('edit', 'Edit config', { kind: 'primary', refusal: connectorsLocked() })}`;
  return html`
    ${heading(html`${name}${row && stateOf(row)}`, actions, 'Connectors')}
    ${loaded(load, (it) => html`
      ${troubleView('The connector', it.connector)}
      ${it.connector.tasks.map((task) => troubleView(`Task ${task.id}`, task))}
      ${it.ledger.length > 0 && current !== 'ledger' && note('warning', 'This connector has changed or missed data.', 'The Ledger tab shows the fix for each table and column.')}
      ${figures([['Class', classOf(it.connector)], ['Tasks running', running(it.connector)], ...delays(it.connector)])}
      ${tabs(['connectors', name], it.connector.type === 'source' ? SOURCE_TABS : TABS, current)}
      <div key=${current}>${content(it, current)}</div>
      ${dialogs({
        pause: control('pause'), resume: control('resume'), stop: control('stop'), restart: control('restart'), delete: control('delete'),
        edit: () => edit(it),
        clear: (table) => change(api.clearLedger, { title: "Clear a table's entries", verb: 'Clear', isDangerous: true, request: () => ({ connector: name, table }) }),
        replay: () => change(api.replay, { title: 'Resend dead-letter records', verb: 'Resend', request: () => ({ connector: name }) }),
      })}`)}`;
}
