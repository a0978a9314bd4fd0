// The steps on consoles of their own: logins, missing rights, an empty cluster, a lost broker.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { LARGEST, NO_PROBLEM } from './data.mjs';
import { LINK, serve, tool, ui, uiWith } from './servers.mjs';
import { Visitor } from './visitor.mjs';

/** @type {import('./cluster.mjs').Steps} */
export const stateSteps = {
  async 'read-only console'({ address }) {
    const visitor = await Visitor.of(await ui(address, '--read-only'));
    await visitor.open('topics/orders');
    await visitor.sees('Read-only', 'customer-');
    assert.ok(await visitor.page.getByRole('button', { name: 'Delete topic' }).isDisabled());
    await visitor.refused(async () => {
      await visitor.open('topics/orders?do=delete');
      await visitor.dialog.getByRole('alert').getByText('read-only').first().waitFor();
      for (const [page, flag] of [['schemas', '--schema-registry'], ['connectors', '--connect']]) {
        await visitor.open(page);
        await visitor.sees('Not configured', flag);
      }
      await visitor.open('sql');
      await visitor.fill({ SQL: 'SELECT COUNT(*) AS n FROM orders' });
      await visitor.click('Run');
      await visitor.sees('1 row from the topics', '--sql URL');
      await visitor.open('topics/no-such-topic');
      await visitor.sees('Not found');
    });
    await visitor.close();
  },

  async 'token, empty cluster and lost broker'() {
    const broker = await serve([]);
    const link = await ui(broker.address, '--timeout', '2s');
    const visitor = await Visitor.of(link.split('#')[0]);
    visitor.isRefusalExpected = true;
    await visitor.fill({ 'Link or token': 'wrong' });
    await visitor.click('Log in');
    await visitor.page.getByRole('alert').waitFor();
    await visitor.fill({ 'Link or token': link });
    await visitor.click('Log in');
    await visitor.sees('This cluster has no topics yet', NO_PROBLEM);
    await visitor.look('empty');
    await visitor.open('groups');
    await visitor.sees('There are no groups yet');
    await visitor.open('access');
    await visitor.sees('Not supported by this cluster');
    broker.child.kill('SIGKILL');
    await visitor.open('transactions');
    await visitor.sees('No response');
    await visitor.open('');
    await visitor.sees('The state of the cluster is unknown', 'This page shows the cluster as it was');
    await visitor.look('broker-gone');
    await visitor.open('brokers');
    await visitor.row('Broker 1').getByText('Unknown').waitFor();
    await visitor.close();
  },

  async 'several profiles'() {
    const PROD = 'prod-eu';
    const [prod, dev] = await Promise.all([serve([]), serve([])]);
    await tool('topics', 'create', 'invoices', '-b', prod.address);
    await tool('profile', 'create', PROD, '--read-only', '--bootstrap-server', prod.address);
    await tool('profile', 'create', 'dev', '--bootstrap-server', dev.address);
    const visitor = await Visitor.of(await uiWith('--profile', PROD, '--profile', 'dev'));
    await visitor.open('topics');
    await visitor.change('Create topic', { fields: { Name: 'drafts' }, command: /--profile dev/, look: 'create-on-profile' });
    await visitor.sees('No records in this range');
    assert.equal(new URL(visitor.page.url()).search, '?cluster=dev');
    await visitor.fill({ Cluster: PROD });
    await visitor.sees('invoices', 'Read-only');
    assert.equal(await visitor.row('drafts').count(), 0);
    await visitor.look('profiles');
    await visitor.page.goto(visitor.origin);
    await visitor.sees('drafts');
    await visitor.close();

    const stranger = await Visitor.of(await uiWith('--login', '--profile', PROD, '--profile', 'dev'));
    await stranger.fill({ Cluster: PROD });
    await stranger.page.waitForURL(/cluster=prod/);
    await stranger.sees('Use your Kafka credentials');
    await stranger.look('login-to-profile');
    await stranger.close();
    // A guard would also hold for a later broker on the same port.
    await tool('profile', 'delete', PROD);
    for (const { child } of [prod, dev]) child.kill();
  },

  async 'passwords and missing rights'() {
    const broker = await serve(['--secure', '--with', 'ui=0']);
    const properties = readFileSync(await broker.printed(/--command-config (\S+)\n/), 'utf8');
    const visitor = await Visitor.of(`${await broker.printed(LINK)}/#/access/users`);
    visitor.isRefusalExpected = true;
    const logIn = async (/** @type {string} */ User, /** @type {string} */ Password) => {
      await visitor.fill({ User, Password });
      await visitor.click('Log in');
    };
    await logIn('admin', 'wrong');
    await visitor.page.getByRole('alert').waitFor();
    await visitor.look('login');
    await logIn('admin', /password="([^"]+)"/.exec(properties)[1]);
    await visitor.change('Add user', { fields: { User: 'alice', Password: 'alice-secret' }, command: /kafka-configs/ });
    await visitor.row('alice').waitFor();
    await visitor.click('Log out');
    await logIn('alice', 'alice-secret');
    await visitor.sees('Permission denied');
    await visitor.look('forbidden');
    await visitor.open('topics');
    await visitor.sees('No topics are visible with your permissions');
    await visitor.close();
  },

  async 'a user with one topic'() {
    const { address, printed, child } = await serve(['--secure', '--with', 'ui=0']);
    const file = await printed(/--command-config (\S+)\n/);
    const asAdmin = (/** @type {string} */ line) => tool(...line.split(' '), '--bootstrap-server', address, '--command-config', file);
    await asAdmin('topics create orders');
    await asAdmin('consumer-groups --reset-offsets --group audit --topic orders --to-earliest --execute');
    await asAdmin('configs --alter --user bob --add-config SCRAM-SHA-512=[password=bob-secret]');
    await asAdmin('acls --add --allow-principal User:bob --consumer --topic orders --group audit');
    const visitor = await Visitor.of(await printed(LINK));
    await visitor.fill({ User: 'bob', Password: 'bob-secret' });
    await visitor.click('Log in');
    await visitor.sees('Not checked with your permissions');
    assert.doesNotMatch(await visitor.page.locator('.checks').innerText(), /lacks/);
    await visitor.look('overview-few-permissions');
    for (const [place, disabled] of [['topics/orders', ['Delete records', 'Delete topic', 'Import', 'Produce']], ['groups/audit', ['Delete group', 'Delete offsets']]]) {
      await visitor.open(place);
      await visitor.page.getByRole('button', { name: disabled[1], disabled: true }).waitFor();
      assert.deepEqual(await visitor.page.locator('.heading button:disabled').allInnerTexts(), disabled);
    }
    await visitor.look('group-few-permissions');
    await asAdmin((await visitor.page.locator('.refusal code').innerText()).replace('ottla ', ''));
    await visitor.page.getByRole('button', { name: 'Delete group', disabled: false }).waitFor();
    assert.equal(await visitor.page.locator('.refusal').count(), 0);
    await visitor.close();
    child.kill();
  },

  async 'JSON with spacing and escapes'({ visitor, client }) {
    await client.create('cities');
    await client.send('cities', [{ value: '{"status": "paid", "city": "Z\\u00fcrich"}' }]);
    await visitor.open('topics/cities?q=Zürich');
    await visitor.row('{"status":"paid","city":"Zürich"}').click();
    await visitor.look('search-json');
    await visitor.click('Send again');
    const Value = await visitor.dialog.getByLabel('Value', { exact: true }).inputValue();
    assert.equal(Value, '{\n  "status": "paid",\n  "city": "Zürich"\n}');
    await visitor.click('Cancel');
    await visitor.change('Send again', { fields: { Value: Value.replace('paid', 'sent') }, command: /\{"status":"sent","city"/, look: 'send-json-again' });
  },

  // One broker cannot get into these states within a test's time, so the test edits the server's
  // answers, and checks what the page shows and would send.
  async 'states with edited answers'({ visitor, page }) {
    /** @type {(route: string, edit: (answer: any) => object) => Promise<unknown>} */
    const edited = (route, edit) => page.route(`**/api/${route}`, async (it) => {
      const response = await it.fetch();
      const answer = await response.json();
      await it.fulfill({ response, json: { ...answer, ...edit(answer) } });
    });
    const previewOf = async (/** @type {string} */ route, /** @type {string} */ button) => {
      const [request] = await Promise.all([page.waitForRequest(`**/api/${route}`), visitor.click(button)]);
      await visitor.dialog.locator('.sentence, [role=alert]').first().waitFor();
      return request.postDataJSON();
    };
    const partitions = [{ topic: 'payments', partition: 0, start: LARGEST, heldBack: LARGEST }];
    await edited('transactions', () => ({ rows: [{ id: null, producerId: LARGEST, state: 'Ongoing', ageMs: 9e6, timeoutMs: null, isHanging: true, partitions }] }));
    await edited('brokers', () => ({ moves: [{ topic: 'orders', partition: 2, replicas: [1, 2], adding: [2], removing: [1] }] }));
    const large = { start: '1234567890', end: '2345678901', bytes: 987e6, remoteBytes: 987e9, pending: '123456' };
    await edited('topic', (it) => ({ topic: { ...it.topic, isTiered: true }, partitions: it.partitions.map((one) => ({ ...one, ...large })) }));
    await edited('group', ({ group }) => ({
      group: { ...group, isStalled: true, status: 'stalled', label: 'Stalled', idle: 'offset unchanged for 4m 0s' },
      notes: [{ severity: 'info', message: 'Its offset in orders-0 has been unchanged for 4m 0s, with records to read.', advice: '' }],
    }));
    await visitor.refused(async () => {
      await visitor.open('transactions');
      await visitor.sees('A hanging transaction never times out', '9,223,372,036,854,775,807 records');
      assert.deepEqual(await previewOf('transaction/abort', 'Abort'), { topic: 'payments', partition: 0, start: LARGEST, preview: true });
      await visitor.open('brokers');
      assert.deepEqual((await previewOf('brokers/reassign', 'Cancel')).moves, [{ topic: 'orders', partition: 2, replicas: null }]);
      await visitor.open('topics/orders/partitions');
      await visitor.sees('To upload');
      await visitor.look('tiered-partitions');
      assert.ok(await page.locator('.table').evaluate((it) => it.scrollWidth <= it.clientWidth), 'the table fits the page');
      await visitor.open('groups/billing');
      await visitor.sees('offset unchanged for 4m 0s', 'Its offset in orders-0', 'The oldest unread record');
      assert.equal(await page.locator('main .problem').count(), 0, 'nothing is red');
      await page.locator('canvas').first().waitFor();
      await visitor.look('stalled');
    }).finally(() => page.unrouteAll({ behavior: 'wait' }));
  },
};
