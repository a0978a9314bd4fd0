// ACLs, SCRAM users, quotas, and the answer to "may this user do that?".

import { h } from 'preact';
import * as api from '../api.js';
import { action, change, dialogs, mistake, rowAction } from '../lib/change.js';
import { count, words } from '../lib/format.js';
import { html, submitted } from '../lib/html.js';
import { useLoad } from '../lib/load.js';
import { commas, empty, faint, heading, loaded, note, state, tabs } from '../lib/parts.js';
import { choiceParam, go, hereWith, param } from '../lib/place.js';
import { listTable, pagedTable, paging, searchBar, table } from '../lib/table.js';

const TABS = { acls: 'ACLs', check: 'Check access', users: 'Users', quotas: 'Quotas' };
const RESOURCES = ['TOPIC', 'GROUP', 'CLUSTER', 'TRANSACTIONAL_ID', 'DELEGATION_TOKEN', 'USER'];
const OPERATIONS = [
  'READ', 'WRITE', 'CREATE', 'DELETE', 'ALTER', 'DESCRIBE', 'CLUSTER_ACTION', 'DESCRIBE_CONFIGS', 'ALTER_CONFIGS', 'IDEMPOTENT_WRITE', 'CREATE_TOKENS', 'DESCRIBE_TOKENS',
];
const QUOTAS = ['producer_byte_rate', 'consumer_byte_rate', 'request_percentage', 'controller_mutation_rate', 'connection_creation_rate'];
const ENTITIES = /** @type {const} */ (['user', 'client-id', 'ip']);
const CLUSTER = 'kafka-cluster';
const DEFAULT = '<default>';

const worded = (/** @type {string[]} */ names) => Object.fromEntries(names.map((it) => [it, words(it)]));
const principalOf = (/** @type {string} */ text) => (text.includes(':') ? text.trim() : `User:${text.trim()}`);

/** @type {import('../lib/table.js').Column<api.Acl>[]} */
const ACL_COLUMNS = [
  ['Principal', (it) => html`<strong>${it.principal}</strong>`, 'wrap'],
  ['Permission', (it) => state(it.permission)],
  ['Operation', (it) => words(it.operation)],
  ['Resource', (it) => html`${faint(words(it.resourceType) + (it.pattern === 'PREFIXED' ? ' beginning with' : ''))} <code>${it.name}</code>`, 'main'],
  ['Host', (it) => (it.host === '*' ? faint('any') : it.host)],
];

/** @param {string} [topic] */
const addAcl = (topic) => change(api.createAcls, {
  title: 'Add an ACL',
  verb: 'Add',
  fields: [
    { name: 'principal', label: 'Principal', example: 'User:alice', isHalf: true },
    { name: 'host', label: 'Host', value: '*', isHalf: true },
    { name: 'permission', label: 'Permission', choices: worded(['ALLOW', 'DENY']), isHalf: true },
    { name: 'operation', label: 'Operation', choices: worded([...OPERATIONS, 'ALL']), isHalf: true },
    { name: 'resourceType', label: 'Resource', choices: worded(RESOURCES), isHalf: true },
    { name: 'pattern', label: 'Match', choices: { LITERAL: 'Literal', PREFIXED: 'Prefixed' }, isHalf: true, when: (it) => it.resourceType !== 'CLUSTER' },
    { name: 'name', label: 'Name', value: topic, hint: 'The literal name * matches every resource.', when: (it) => it.resourceType !== 'CLUSTER' },
  ],
  request: ({ principal, host, permission, operation, resourceType, pattern, name }) => ({
    acls: [{
      principal: principalOf(principal), host: host.trim(), permission, operation, resourceType,
      ...(resourceType === 'CLUSTER' ? { pattern: 'LITERAL', name: CLUSTER } : { pattern, name }),
    }],
  }),
});

/** @param {{topic?: string}} props */
export function Acls({ topic }) {
  const load = useLoad(api.acls, { ...paging(), topic });
  const none = empty(topic ? 'No ACL applies to this topic' : 'There are no ACLs', 'Without one, only super users have access, unless allow.everyone.if.no.acl.found is set.');
  return html`
    ${searchBar('Search ACLs', action('add-acl', 'Add ACL'))}
    ${loaded(load, (list) => html`
      ${listTable('ACLs', list, [...ACL_COLUMNS, ['Actions', (it) => rowAction('delete-acl', 'Delete', JSON.stringify(it)), 'end']], none)}
      ${dialogs({
        'delete-acl': (of) => {
          const acl = list.rows.find((it) => JSON.stringify(it) === of);
          return acl && change(api.deleteAcls, { title: 'Delete the ACL', verb: 'Delete', isDangerous: true, request: () => ({ acls: [acl] }) });
        },
      })}`)}
    ${dialogs({ 'add-acl': () => addAcl(topic) })}`;
}

/** @param {{question: Parameters<typeof api.may>[0]}} props */
function Verdict({ question }) {
  return loaded(useLoad(api.may, question, true), ({ isAllowed, sentences, rules }) => html`
    <div role="status">${note(isAllowed ? 'ok' : 'problem', isAllowed ? 'Allowed' : 'Denied', sentences.join(' '))}</div>
    ${rules.length > 0 && table('Matching ACLs', rules, ACL_COLUMNS)}`);
}

function Check() {
  const [operation, resourceType] = [choiceParam('operation', OPERATIONS), choiceParam('resource', RESOURCES)];
  const question = {
    principal: principalOf(param('principal')), operation, resourceType, name: resourceType === 'CLUSTER' ? CLUSTER : param('name'), host: param('host') || undefined,
  };
  /** @type {(name: string, choices: string[], chosen: string) => import('../lib/html.js').View} */
  const choice = (name, choices, chosen) => html`
    <select name=${name} aria-label=${words(name)}>${choices.map((it) => html`<option value=${it} selected=${it === chosen}>${words(it).toLowerCase()}</option>`)}</select>`;
  return html`
    <form class="bar question" key=${location.hash} onSubmit=${submitted((it) => go(hereWith(it)))}>
      <span>May</span><input name="principal" aria-label="Principal" placeholder="User:alice" defaultValue=${param('principal')} required />
      ${choice('operation', OPERATIONS, operation)}${choice('resource', RESOURCES, resourceType)}
      <input name="name" aria-label="Name" placeholder="orders" defaultValue=${param('name')} />
      <span>from</span><input name="host" aria-label="Host" placeholder="any host" defaultValue=${param('host')} />
      <button class="primary">Check</button>
    </form>
    ${param('principal') ? h(Verdict, { question, key: `${location.hash} verdict` }) : empty('Check the permissions of a user', 'The result lists the ACLs that allow or deny the operation.')}`;
}

function Users() {
  /** @type {(name: string) => 'SCRAM-SHA-256'|'SCRAM-SHA-512'} */
  const mechanismOf = (it) => (it === 'SCRAM-SHA-512' ? it : 'SCRAM-SHA-256');
  const load = useLoad(api.users, {});
  const mechanisms = (/** @type {string} */ user) => load.data?.rows.find((it) => it.name === user)?.credentials.map((it) => it.mechanism) ?? [];
  return html`
    <div class="bar"><span class="spacer"></span>${action('set-user', 'Add user')}</div>
    ${loaded(load, ({ rows, hasSingleStore }) => html`
      ${rows.length === 0 ? empty('There are no SCRAM users', 'Users of other mechanisms are not stored in the cluster.') : pagedTable('Users', rows, [
        ['User', (it) => html`<strong>${it.name}</strong>`, 'wrap'],
        ['Mechanisms', (it) => commas(it.credentials.map(({ mechanism, iterations }) => html`${mechanism} ${faint(`${count(iterations)} iterations`)}`)), 'main'],
        ['Actions', (it) => html`${rowAction('set-user', 'Set password', it.name)}${rowAction('delete-user', 'Delete', it.name)}`, 'end'],
      ])}
      ${hasSingleStore && html`<p class="gaps">Each password is valid for the brokers and all services, and also with the PLAIN mechanism.</p>`}
      ${dialogs({
        'set-user': (name) => change(api.setUser, {
          title: name ? 'Set a password' : 'Add a user',
          verb: 'Save',
          fields: [
            { name: 'user', label: 'User', value: name, isHalf: true },
            { name: 'mechanism', label: 'Mechanism', choices: ['SCRAM-SHA-512', 'SCRAM-SHA-256'], value: mechanisms(name)[0], isHalf: true },
            { name: 'password', label: 'Password', type: 'password' },
          ],
          request: ({ user, mechanism, password }) => ({ user, mechanism: mechanismOf(mechanism), password }),
        }),
        'delete-user': (user) => change(api.deleteUser, {
          title: 'Delete the password',
          verb: 'Delete',
          fields: !hasSingleStore && mechanisms(user).length > 1 ? [{ name: 'mechanism', label: 'Mechanism', choices: mechanisms(user) }] : [],
          request: (it) => ({ user, mechanism: mechanismOf(it.mechanism ?? mechanisms(user)[0]) }),
        }),
      })}`)}`;
}

/** @typedef {{entity: api.Entity, name: string, value: number}} Quota */

/** @param {Quota} [quota] */
const setQuota = (quota) => change(api.alterQuotas, {
  title: 'Set a quota',
  verb: 'Set',
  fields: [
    { name: 'user', label: 'User', isOptional: true, isHalf: true, hint: `${DEFAULT} sets the default quota.`, when: () => !quota },
    { name: 'client-id', label: 'Client id', isOptional: true, isHalf: true, when: () => !quota },
    { name: 'name', label: 'Quota', choices: quota ? [quota.name] : QUOTAS, isHalf: true },
    { name: 'value', label: 'Limit', value: quota && String(quota.value), isHalf: true },
    { name: 'ip', label: 'IP address', when: (it) => !quota && it.name === 'connection_creation_rate' },
  ],
  request: (it) => {
    if (!/^\d+(\.\d+)?$/.test(it.value.trim())) throw mistake(`'${it.value}' is not a number.`);
    const given = ENTITIES.filter((kind) => it[kind] && (kind !== 'ip' || it.name === 'connection_creation_rate'));
    return { entity: quota?.entity ?? Object.fromEntries(given.map((kind) => [kind, it[kind] === DEFAULT ? null : it[kind]])), changes: { [it.name]: Number(it.value) } };
  },
});

function Quotas() {
  const idOf = (/** @type {Quota} */ it) => JSON.stringify([it.entity, it.name]);
  return html`
    <div class="bar"><span class="spacer"></span>${action('set-quota', 'Set a quota')}</div>
    ${loaded(useLoad(api.quotas, {}), ({ rows }) => {
      const quotas = rows.flatMap(({ entity, values }) => Object.entries(values).map(([name, value]) => ({ entity, name, value })));
      const quota = quotas.find((it) => idOf(it) === param('of'));
      return html`
        ${quotas.length === 0 ? empty('There are no quotas', 'Clients are not throttled.') : pagedTable('Quotas', quotas, [
          ['Entity', (it) => commas(Object.entries(it.entity).map(([kind, name]) => html`${faint(kind)} <strong>${name ?? DEFAULT}</strong>`)), 'main'],
          ['Quota', (it) => it.name, 'mono'],
          ['Limit', (it) => count(it.value), 'number'],
          ['Actions', (it) => html`${rowAction('set-quota', 'Edit', idOf(it))}${rowAction('remove-quota', 'Remove', idOf(it))}`, 'end'],
        ])}
        ${dialogs({
          'set-quota': () => setQuota(quota),
          'remove-quota': () => quota && change(api.alterQuotas, {
            title: 'Remove the quota', verb: 'Remove', request: () => ({ entity: quota.entity, changes: { [quota.name]: null } }),
          }),
        })}`;
    })}`;
}

/** @param {{name: string}} props */
export function Access({ name }) {
  const current = Object.hasOwn(TABS, name) ? name : 'acls';
  const content = current === 'check' ? h(Check, {}) : current === 'users' ? h(Users, {}) : current === 'quotas' ? h(Quotas, {}) : h(Acls, { topic: undefined });
  return html`${heading('Access')}${tabs(['access'], TABS, current)}${content}`;
}
