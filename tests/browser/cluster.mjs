// The steps on the pages that any Kafka cluster has.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { HOSTILE_GROUP_SHOWN, LARGEST, MARKUP, NO_PROBLEM, ORDERS } from './data.mjs';
import { eventually, tool } from './servers.mjs';

/**
 * @typedef {object} Scene
 * @property {import('./visitor.mjs').Visitor} visitor
 * @property {import('playwright-core').Page} page
 * @property {Awaited<ReturnType<typeof import('./data.mjs').clientOf>>} client
 * @property {string} address The broker's.
 * @typedef {Record<string, (scene: Scene) => Promise<void>>} Steps
 */

/** @type {(page: import('playwright-core').Page, count: number) => Promise<unknown>} */
const hasRecords = (page, count) =>
  page.waitForFunction((count) => !document.querySelector('[aria-busy=true]') && document.querySelectorAll('.records tbody tr').length === count, count);

/** @type {Steps} */
export const clusterSteps = {
  async overview({ visitor }) {
    await visitor.open('');
    await visitor.sees(NO_PROBLEM, 'Busiest topics', HOSTILE_GROUP_SHOWN);
    await visitor.look('overview');
  },

  async 'list of topics'({ visitor, page }) {
    await visitor.open('topics');
    await visitor.click('Records, at most');
    await page.locator('tbody tr:first-child', { hasText: 'orders' }).waitFor();
    await visitor.look('topics');
    await visitor.fill({ 'Search topics': 'PAY' });
    await visitor.row('orders').waitFor({ state: 'detached' });
    await page.reload();
    await visitor.row('payments').waitFor();
    assert.equal(await page.locator('tbody tr').count(), 1);
    await visitor.fill({ 'Search topics': '__consumer' });
    await visitor.sees('Nothing matches');
    await page.getByLabel('Internal topics').check();
    await visitor.sees('__consumer_offsets');
  },

  async 'units, zones and a phone'({ visitor, page }) {
    await visitor.open('topics/orders');
    const first = page.locator('.records tbody tr').first();
    await first.waitFor();
    const shown = await page.evaluate(async () => {
      const { bytes, moment } = await import('./lib/format.js');
      return [bytes(1023), bytes(1536), bytes(5 * 2 ** 30), moment(1e12), moment('-1')].join('|');
    });
    assert.match(shown, /^1,023 B\|1\.5 KiB\|5 GiB\|2001-09-0\d \d\d:\d\d:40 UTC[-+:\d]*\|–$/);
    const before = page.viewportSize();
    await page.setViewportSize({ width: 400, height: 800 });
    const { y } = await first.boundingBox();
    await page.setViewportSize(before);
    assert.ok(y < 500, `the first record begins at ${y} of 800 pixels`);
  },

  async 'keyboard and theme'({ visitor, page }) {
    await visitor.open('brokers');
    await page.keyboard.press('/');
    await page.getByRole('combobox').waitFor();
    await page.keyboard.type('i');
    await page.getByRole('option', { name: 'billing' }).waitFor();
    await visitor.look('find');
    await page.keyboard.press('Backspace');
    await page.keyboard.type('orde');
    await page.keyboard.press('Enter');
    await hasRecords(page, 50);
    await page.locator('.records a').first().focus();
    await page.keyboard.press('ArrowDown');
    await page.keyboard.press('Enter');
    await page.locator('.record', { hasText: `"id": ${ORDERS - 2}` }).waitFor();
    await page.keyboard.press('Escape');
    await page.locator('.record').waitFor({ state: 'detached' });
    await page.getByRole('button', { name: 'Produce' }).press('Enter');
    await visitor.dialog.waitFor();
    await page.keyboard.press('Escape');
    await page.locator('button:focus', { hasText: 'Produce' }).waitFor();
    const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
    const light = await background();
    await visitor.click('Switch between light and dark');
    assert.notEqual(await background(), light);
    await visitor.click('Switch between light and dark');
    assert.equal(await background(), light);
  },

  async 'browsing and search'({ visitor, page }) {
    await visitor.open('topics/orders');
    await hasRecords(page, 50);
    await visitor.look('records');
    await visitor.click('Load more');
    await hasRecords(page, 100);
    await visitor.click('Oldest');
    await page.locator('.records tbody tr:first-child', { hasText: '"id":0,' }).click();
    await visitor.sees('checkout');
    await visitor.look('record');
    await visitor.click('From offset');
    await visitor.fill({ Offset: '38' });
    await page.keyboard.press('Enter');
    await hasRecords(page, 6);
    await visitor.fill({ Partition: 'p1' });
    await hasRecords(page, 2);
    await visitor.click('From time');
    await hasRecords(page, ORDERS / 3);
    await visitor.fill({ Time: '2099-01-01T00:00' });
    await visitor.click('Search');
    await visitor.sees('No records in this range');

    await visitor.open('topics/orders');
    for (const [fields, hits] of [
      [{ 'Search keys, values and headers': 'kyoto' }, 20],
      [{ 'Search by': 'regex', 'A regular expression': '"id":1\\d,' }, 10],
      [{ 'Search by': 'key', 'The whole key': 'customer-7' }, 4],
      [{ 'Search by': 'where', 'A condition, such as .total > 100': '.customer.city == "Oslo" and .id < 40' }, 7],
      [{ 'Search by': 'field', Comparison: '>=', 'Path, such as customer.city': 'id', Value: '115' }, 5],
    ]) {
      await visitor.fill(fields);
      await visitor.click('Search');
      await visitor.sees(`${hits} hits in ${ORDERS} records`);
      if (hits === 20) await visitor.look('search');
    }
    await page.reload();
    await hasRecords(page, 5);
    await visitor.refused(async () => {
      await visitor.open('topics/orders?by=regex&q=(');
      await page.getByRole('alert').waitFor();
    });
  },

  async 'hostile records'({ visitor, page }) {
    await visitor.open('topics/hostile');
    await visitor.sees(MARKUP, '<script>alert(2)</script>', `{"id":${LARGEST},"exact":0.10000000000000000001}`, '0xfffe0080', 'tombstone');
    for (const [offset, text] of [[4, 'Only the beginning'], [5, '[['], [3, /\\u202e|e280ae/], [1, LARGEST], [0, '</dd><img src=y>']]) {
      await visitor.click(String(offset));
      await page.locator('.record', { hasText: `Offset ${offset} ` }).filter({ hasText: text }).waitFor();
    }
    await visitor.look('hostile');
    await visitor.fill({ 'Value format': 'text' });
    await visitor.sees('red\\u001b[31m \\u202eright to left');
    await visitor.fill({ 'Key format': 'hex' });
    await visitor.sees(`0x${Buffer.from('largest').toString('hex')}`);
    await visitor.open('topics/payments');
    await visitor.row('this was taken back').getByText('aborted').waitFor();
    await visitor.click('Producers');
    await visitor.sees('Last sequence');
    await visitor.refused(async () => {
      await visitor.open(`topics/hostile?at=0-${LARGEST}`);
      await page.locator('.record', { hasText: LARGEST }).getByRole('alert').waitFor();
    });
  },

  async 'compacted topic'({ visitor, page }) {
    await visitor.open('topics/customers');
    await eventually('compaction has left gaps', async () => {
      await visitor.click('Refresh');
      await visitor.sees('rolls the segment');
      const values = await page.locator('.records td.value').allInnerTexts();
      return values.includes('latest') && !values.includes('second');
    });
    await visitor.click('Latest by key');
    await visitor.sees('3 keys');
    assert.deepEqual(await page.locator('.records td.value').allInnerTexts(), ['latest', 'kept', 'rolls the segment']);
  },

  async 'live view'({ visitor, page, client, address }) {
    await client.create('clicks', 4);
    await visitor.open('topics/clicks?from=live');
    await visitor.sees('Waiting for records');
    await client.send('clicks', [{ value: 'the first click' }]);
    await visitor.sees('the first click');
    await visitor.click('Pause');
    await tool('producer-perf-test', '--bootstrap-server', address, '--topic', 'clicks', '--num-records', '50000', '--record-size', '100', '--throughput', '100000');
    await visitor.sees(/Paused, [\d,]+ skipped/);
    assert.equal(await page.locator('.records tbody tr').count(), 1);
    await visitor.click('Resume');
    await visitor.sees(/Live, [\d,]+ skipped/);
    await client.send('clicks', [{ value: 'the last click' }]);
    await visitor.sees('the last click');
    assert.ok((await page.locator('.records tbody tr').count()) <= 100);
  },

  async 'seven live tabs'({ visitor, page }) {
    const tabs = [];
    for (let at = 0; at < 7; at++) {
      tabs.push(await page.context().newPage());
      await tabs[at].goto(`${visitor.origin}/#/topics/orders?from=live`);
      await tabs[at].getByText('Waiting for records').waitFor();
    }
    await visitor.open('topics');
    await visitor.row('payments').waitFor();
    for (const tab of tabs.slice(0, 3)) await tab.getByText('4 newer live views').waitFor();
    await tabs[0].getByRole('button', { name: 'Start again' }).click();
    await tabs[3].getByText('4 newer live views').waitFor();
    for (const tab of [tabs[0], ...tabs.slice(4)]) await tab.getByText('Waiting for records').waitFor();
    for (const tab of tabs) await tab.close();
  },

  async 'formats, edits and files'({ visitor, page, client }) {
    const long = (/** @type {number} */ it) => Buffer.from(it.toString(16).padStart(16, '0'), 'hex');
    const trace = `java.lang.IllegalStateException: no such customer${'\n\tat com.example.Billing.charge(Billing.java:42)'.repeat(12)}\n\tat the end`;
    await client.create('counts', 3);
    await client.send('counts', [{ key: long(3000), value: '=1+1', partition: 0, headers: { trace, tries: '1' } }, { key: long(7), value: 'seven', partition: 0 }]);
    await visitor.open('topics/counts');
    await visitor.sees('These keys have 8 bytes each');
    await visitor.look('longs-as-hex');
    await visitor.click('Show keys as longs');
    await visitor.fill({ 'Search by': 'key', 'The whole key': '3000' });
    await visitor.click('Search');
    await visitor.sees('1 hit in 2 records');
    assert.match(readFileSync(await visitor.exported('CSV', 'export'), 'utf8'), /,3000,"'=1\+1",/);
    await visitor.row('3000').click();
    await visitor.sees('at the end');
    await visitor.look('longs');

    const Headers = 'trace=java.lang.IllegalStateException: no such customer…\ntries=2';
    await visitor.change('Send again', { fields: { Value: 'mended', Headers }, command: /mended/, look: 'send-again' });
    await visitor.row('mended').click();
    await page.locator('.record', { hasText: 'mended' }).locator('.headers', { hasText: /at the end\s*tries\s*2/ }).waitFor();
    await visitor.change('Produce', { fields: { Key: '3000', 'Value as': 'null' }, command: /"partition":0/, look: 'tombstone' });
    await visitor.open('topics/counts?from=table&key-format=long');
    await visitor.sees('1 key in 4 records');
  },

  async 'life of a topic'({ visitor, page, client }) {
    await visitor.open('topics/hostile?by=regex&q=largest|controls|deleted');
    await hasRecords(page, 3);
    const file = await visitor.exported('JSON with the stored bytes');
    assert.ok(readFileSync(file, 'utf8').includes(LARGEST));

    await visitor.open('topics');
    await visitor.refused(async () => {
      await visitor.click('Create topic');
      await visitor.fill({ Name: 'not a name' }, visitor.dialog);
      await visitor.click('Preview');
      await visitor.dialog.getByRole('alert').waitFor();
      await visitor.fill({ Name: 'only-previewed' }, visitor.dialog);
      await visitor.click('Preview');
      await visitor.sees('will be created');
      await visitor.fill({ Name: 'edited' }, visitor.dialog);
      await visitor.dialog.locator('.effect').waitFor({ state: 'detached' });
      await visitor.click('Cancel');
    });
    assert.ok(!(await client.admin.listTopics()).includes('only-previewed'));
    await visitor.open('topics');
    await visitor.change('Create topic', { fields: { Name: 'made', Partitions: '2', 'Cleanup policy': 'delete', Retention: '1h' }, command: /ottla topics create made.*retention\.ms=3600000/, look: 'create' });
    await visitor.sees('No records in this range');
    await visitor.change('Produce', { fields: { Key: 'k', Value: `{"n":${LARGEST}}`, Partition: '1', Headers: 'a=b' }, command: /produce/ });
    await visitor.row(`{"n":${LARGEST}}`).click();
    await visitor.change('Send again', { fields: {}, command: /made/ });
    await hasRecords(page, 2);
    await visitor.change('Import', { fields: { File: file }, command: /produce/ });
    await hasRecords(page, 5);

    await visitor.click('Partitions');
    await visitor.change('Add partitions', { fields: { 'Total partitions': '3' }, command: /ottla topics alter made --partitions 3/ });
    await page.locator('tbody tr').nth(2).waitFor();
    await visitor.look('partitions');
    await visitor.change('Move', { fields: {}, command: /kafka-reassign-partitions/ });
    await visitor.click('Configs');
    await visitor.change('Edit', { within: visitor.row('Set here'), fields: { Value: '7200000' }, command: /retention\.ms=7200000/ });
    await visitor.row('7200000').waitFor();
    await visitor.look('configs');
    await visitor.change('Reset', { within: visitor.row('7200000'), command: /ottla configs unset topic made retention\.ms/, confirm: 'made' });
    await visitor.row('7200000').waitFor({ state: 'detached' });

    await visitor.click('Records');
    await visitor.change('Delete records', { fields: {}, command: /kafka-delete-records/, confirm: 'made' });
    await visitor.sees('No records in this range');
    await visitor.change('Delete topic', { command: /ottla topics delete made/, confirm: 'made', look: 'delete' });
    await eventually('the topic is gone', async () => !(await client.admin.listTopics()).includes('made'));
  },

  async groups({ visitor, page, client }) {
    await visitor.open('groups');
    await visitor.row('shipping').getByText('Stable').waitFor();
    await visitor.look('groups');
    await visitor.click('shipping');
    await visitor.click('Members');
    await visitor.row('shop').getByText('0, 1, 2').waitFor();
    await visitor.click('Configs');
    await visitor.row('consumer.session.timeout.ms').waitFor();
    await visitor.open('topics/orders/groups');
    await visitor.click('billing');
    await visitor.sees('has no members, and is 60 records', 'orders, partition 0, offset 10');
    await visitor.look('group');
    await visitor.change('Reset offsets', { fields: { To: 'shift', Records: '-5' }, command: /ottla groups reset .*--shift-by=-5/, look: 'reset' });
    const [{ partitions }] = await client.admin.fetchOffsets({ groupId: 'billing', topics: ['orders'] });
    assert.deepEqual(partitions.sort((a, b) => a.partition - b.partition).map((it) => it.offset), ['5', '15', '25']);
    await visitor.sees('is 75 records');
    await page.getByRole('link', { name: 'offset 5,' }).click();
    await page.locator('.record', { hasText: '"id": 15' }).waitFor();

    await visitor.open('groups');
    await visitor.click(HOSTILE_GROUP_SHOWN);
    await page.reload();
    await visitor.change('Delete group', { command: /ottla groups delete/, confirm: HOSTILE_GROUP_SHOWN, look: 'hostile-group' });
    await visitor.row('billing').waitFor();
    await visitor.row(MARKUP).waitFor({ state: 'detached' });
  },

  async brokers({ visitor }) {
    await visitor.open('brokers');
    await visitor.sees('Quorum', 'metadata.version');
    await visitor.look('brokers');
    await visitor.change('Elect leaders', { fields: {}, command: /kafka-leader-election/ });
    await visitor.click('Broker 1');
    await visitor.sees('Disks', 'Source');
    await visitor.look('broker');
    await visitor.open('brokers');
    await visitor.click('Cluster-wide configs');
    await visitor.change('Set a config', { fields: { Name: 'message.max.bytes', Value: '2000000' }, command: /ottla configs set broker-defaults/ });
    await visitor.row('2000000').waitFor();
  },

  async transactions({ visitor, client }) {
    await client.begin(MARKUP, 'payments', 'this is still open');
    await visitor.open('topics/payments');
    await visitor.row('this is still open').getByText('uncommitted').waitFor();
    await visitor.open('transactions');
    await visitor.row(MARKUP).getByText('payments').waitFor();
    await visitor.look('transactions');
    await visitor.change('Abort', { command: /kafka-transactions/, confirm: MARKUP });
    await visitor.sees('No transaction is open');
  },

  async access({ visitor }) {
    await visitor.open('access');
    await visitor.change('Add ACL', { fields: { Principal: 'alice', Match: 'PREFIXED', Name: 'ord' }, command: /kafka-acls .*--add/ });
    await visitor.row('User:alice').waitFor();
    await visitor.look('acls');
    await visitor.click('Check access');
    await visitor.fill({ Principal: 'alice', Name: 'orders' });
    await visitor.click('Check');
    await visitor.sees(/^Allowed$/, 'beginning with');
    await visitor.look('may');
    await visitor.fill({ Operation: 'WRITE' });
    await visitor.click('Check');
    await visitor.sees(/^Denied$/);
    await visitor.open('topics/orders/acls');
    await visitor.change('Delete', { within: visitor.row('User:alice'), command: /--remove/, confirm: 'User:alice' });
    await visitor.sees('No ACL applies');

    await visitor.open('access/users');
    await visitor.change('Add user', { fields: { User: 'alice', Password: 'not-to-be-shown' }, command: /^(?![^]*not-to-be-shown)[^]*SCRAM-SHA-512/ });
    await visitor.change('Delete', { within: visitor.row('alice'), command: /--delete-config/, confirm: 'alice' });
    await visitor.sees('There are no SCRAM users');
    await visitor.click('Quotas');
    await visitor.change('Set a quota', { fields: { 'Client id': MARKUP, Limit: '1048576' }, command: /producer_byte_rate=1048576/ });
    await visitor.row('1,048,576').waitFor();
    await visitor.look('quotas');
    await visitor.change('Remove', { command: /--delete-config/ });
    await visitor.sees('There are no quotas');
  },
};
