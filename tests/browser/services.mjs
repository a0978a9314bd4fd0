// The steps on the pages of the registry, Connect and SQL. Each has the name of its service.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { LARGEST, MARKUP } from './data.mjs';
import { eventually, work } from './servers.mjs';

const schema = (/** @type {object[]} */ ...more) => JSON.stringify({ type: 'record', name: 'Invoice', doc: MARKUP, fields: [{ name: 'id', type: 'long' }, ...more] });

/** @type {import('./cluster.mjs').Steps} */
export const serviceSteps = {
  async registry({ visitor, page, client }) {
    await client.create('invoices');
    await visitor.open('schemas');
    await visitor.change('Register schema', { fields: { Subject: 'invoices-value', Schema: schema() }, command: /ottla schemas/ });
    await visitor.change('New version', { fields: { Schema: schema({ name: 'note', type: 'string', default: '' }) }, command: /ottla schemas/ });
    await page.locator('pre', { hasText: '"note"' }).waitFor();
    await visitor.look('subject');
    await visitor.click('Compare versions');
    await page.locator('.added', { hasText: 'note' }).waitFor();
    await visitor.look('compare');
    await visitor.click('Test compatibility');
    await visitor.fill({ Schema: schema({ name: 'needed', type: 'int' }) });
    await visitor.click('Check');
    await visitor.sees('is not compatible');
    await visitor.change('Set compatibility', { fields: { Level: 'NONE' }, command: /NONE/ });
    await visitor.sees(/^None$/);

    await visitor.open('topics/invoices');
    await visitor.change('Produce', { fields: { Value: `{"id":${LARGEST},"note":"by schema"}` }, command: /produce/, look: 'produce' });
    await visitor.row(`{"id":${LARGEST},"note":"by schema"}`).click();
    await visitor.sees(/schema \d+/);
    await visitor.change('Send again', { fields: { Value: '{"id":2,"note":"edited"}' }, command: /produce/ });
    await visitor.row('{"id":2,"note":"edited"}').waitFor();
    assert.ok(readFileSync(await visitor.exported('Decoded JSON'), 'utf8').includes(`"value":{"id":${LARGEST},`));
    await visitor.open('schemas');
    await visitor.row('Avro').waitFor();
    await visitor.look('schemas');
    await visitor.click('invoices-value');
    await visitor.change('Delete this version', { command: /ottla schemas/, confirm: 'invoices-value' });
    await page.locator('pre', { hasText: '"note"' }).waitFor({ state: 'detached' });
    await visitor.change('Delete subject', { command: /ottla schemas/, confirm: 'invoices-value' });
    await visitor.sees('The registry has no schemas yet');
  },

  async connect({ visitor, page, client }) {
    await client.create('archive');
    await client.send('archive', [{ value: '{"fine":true}' }, { value: MARKUP }]);
    const config = [
      'topics=archive', `file=${join(work, 'archive.txt')}`, 'key.converter=org.apache.kafka.connect.storage.StringConverter',
      'value.converter=org.apache.kafka.connect.json.JsonConverter', 'value.converter.schemas.enable=false',
    ].join('\n');
    await visitor.open('connectors');
    const Class = 'org.apache.kafka.connect.file.FileStreamSinkConnector';
    await visitor.change('Create connector', { fields: { Name: 'archive', Class, Config: config }, command: /connect/, look: 'create-connector' });
    await visitor.sees('Task 0 has failed');
    await visitor.look('connector');
    await visitor.open('');
    await visitor.sees('1 connector failed');
    await visitor.look('overview-problem');
    await page.locator('.chip', { hasText: 'archive' }).click();

    await visitor.click('Edit config');
    const before = await visitor.dialog.getByLabel('Config', { exact: true }).inputValue();
    await visitor.fill({ Config: `${before}\nerrors.tolerance=some` }, visitor.dialog);
    await visitor.click('Preview');
    await visitor.dialog.getByRole('alert').getByText('errors.tolerance').waitFor();
    await visitor.click('Cancel');
    const added = { 'errors.tolerance': 'all', 'errors.deadletterqueue.topic.name': 'archive-dead', 'errors.deadletterqueue.context.headers.enable': 'true' };
    const sent = page.waitForRequest('**/connector/configure');
    await visitor.change('Edit config', { fields: { Config: [before, ...Object.entries(added).map((it) => it.join('='))].join('\n') }, command: /connect/ });
    assert.deepEqual((await sent).postDataJSON().changes, added);
    await eventually('the dead letter is written', async () =>
      (await client.admin.listTopics()).includes('archive-dead') && (await client.admin.fetchTopicOffsets('archive-dead'))[0].high !== '0');
    await visitor.click('Config');
    await visitor.row('archive-dead').waitFor();
    await visitor.click('Offsets');
    await visitor.click('Dead letters');
    await visitor.sees('1 dead-letter record waiting');
    await visitor.look('dead-letters');
    await visitor.change('Resend', { command: /connect/ });
    await visitor.open('topics/archive');
    await visitor.row(MARKUP).nth(1).waitFor();
    await page.goBack();

    // Only CDC connectors have entries, and they need a database.
    const seen = { offset: null, timeMs: 0 };
    const ledger = [{ table: 'shop.orders', column: 'total', count: '3', problem: 'Values were rounded', cure: 'Widen the column', first: seen, last: seen }];
    await page.route('**/api/connector', async (it) => it.fulfill({ json: { ...(await (await it.fetch()).json()), ledger } }));
    await visitor.click('Ledger');
    await visitor.row('shop.orders').waitFor();
    await visitor.look('ledger');
    await visitor.change('Clear', { command: /ledger archive shop.orders --clear/ });
    await page.unrouteAll({ behavior: 'wait' });

    await visitor.click('Tasks');
    await visitor.change('Restart task', { command: /restart/ });
    await visitor.change('Pause', { command: /pause/ });
    await visitor.change('Resume', { command: /resume/ });
    await visitor.open('connectors');
    await visitor.row('Running').waitFor();
    await visitor.look('connectors');
    await visitor.click('archive');
    await visitor.change('Stop', { command: /stop/ });
    // The page may renew itself between the deletion and its answer.
    await visitor.refused(async () => {
      await visitor.change('Delete', { command: /delete/, confirm: 'archive' });
      await visitor.sees('There are no connectors yet');
    });
  },

  async sql({ visitor, page, client }) {
    await client.create('readings');
    await client.send('readings', [{ value: `{"n":${LARGEST},"note":"${MARKUP}\\u202e"}` }]);
    await visitor.open('topics/readings');
    await visitor.click('Query');
    await visitor.click('Run');
    await visitor.row(LARGEST).getByText(`${MARKUP}\\u202e`).waitFor();
    await visitor.sees('1 row from the topics');
    await visitor.fill({ SQL: "SELECT '🙂',\n  '🙂', nope FROM readings" });
    await visitor.click('Run');
    await page.locator('mark').getByText(/^nope$/).waitFor();
    await visitor.look('sql-mistake');
    const numbers = 'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1001)';
    await visitor.fill({ SQL: `${numbers} SELECT i FROM n` });
    await visitor.click('Run');
    await visitor.sees('Only the first 1,000 rows');
    const [saved] = await Promise.all([page.waitForEvent('download'), visitor.click('Export CSV')]);
    assert.match((await (await saved.createReadStream()).toArray()).join(''), /^\ufeffI\r\n1\r\n.*\n1001\r\n$/s);
    await visitor.fill({ SQL: `${numbers} SELECT COUNT(*) FROM n a, n b, n c, n d` });
    await visitor.click('Run');
    await visitor.sees('0 rows from the topics');
    await visitor.click('Stop');
    await visitor.sees('ended without a result');
    await visitor.fill({ SQL: "CREATE STREAM readings (n BIGINT, note STRING) WITH (kafka_topic='readings', value_format='JSON');" });
    await visitor.change('Run', { command: /ottla sql .*CREATE STREAM/ });
    await visitor.click('READINGS');
    await page.getByLabel('SQL', { exact: true }).press('Control+Enter');
    await visitor.row(LARGEST).getByText(`${MARKUP}\\u202e`).waitFor();
    await client.send('readings', [{ value: '{"n":2,"note":"arrived later"}' }]);
    await visitor.row('arrived later').waitFor();
    await visitor.look('sql');
    await visitor.click('Stop');
    await page.reload();
    assert.equal(await page.getByLabel('SQL', { exact: true }).inputValue(), 'SELECT * FROM READINGS EMIT CHANGES;');
    await visitor.fill({ SQL: 'DROP STREAM readings;' });
    await visitor.change('Run', { command: /DROP STREAM/, confirm: 'READINGS' });
    await visitor.sees('No streams or tables yet');
    await visitor.refused(async () => {
      await visitor.fill({ SQL: 'SELEC 1;' });
      await visitor.click('Run');
      await page.getByRole('alert').waitFor();
    });
  },
};
