// The steps that need servers of their own: the services' topics, the newer kinds of groups, a
// mirror, and a cluster of three brokers.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { clientOf, order } from './data.mjs';
import { background, eventually, LINK, serve, tool, ui } from './servers.mjs';
import { Visitor } from './visitor.mjs';

const BYTES = 'org.apache.kafka.connect.converters.ByteArrayConverter';

const orders = (/** @type {number} */ count, /** @type {number} */ partitions) => Array.from({ length: count }, (_, id) => ({ ...order(id), partition: id % partitions }));

/** @type {import('./cluster.mjs').Steps} */
export const platformSteps = {
  async 'share and streams groups'() {
    const { address, printed, child } = await serve(['--with', 'all'], ['group.share.heartbeat.interval.ms=500', 'group.share.min.heartbeat.interval.ms=500']);
    const visitor = await Visitor.of(await printed(LINK));
    await visitor.sees('This cluster has no topics yet');
    await visitor.open('groups');
    await visitor.sees('There are no groups yet');
    const client = await clientOf(address);
    await client.create('orders', 2);
    await client.send('orders', orders(30, 2));

    const sql = `CREATE STREAM orders (id BIGINT, total DOUBLE) WITH (kafka_topic='orders', value_format='JSON');
      CREATE TABLE totals AS SELECT id, SUM(total) AS amount FROM orders GROUP BY id;`;
    await visitor.ask('sqlExecute', { sql, fromStart: true });
    await tool('configs', '--bootstrap-server', address, '--alter', '--group', 'packers', '--add-config', 'share.auto.offset.reset=earliest');
    const packer = background('console-share-consumer', '--bootstrap-server', address, '--group', 'packers', '--topic', 'orders');
    await visitor.row('packers').getByText('Stable').waitFor();
    await visitor.row('CTAS_TOTALS').getByText('Stable').waitFor();
    await visitor.page.getByLabel('Internal groups').check();
    await visitor.row('ottla-connect').getByText('internal').waitFor();
    await visitor.look('kinds-of-groups');

    await visitor.fill({ Type: 'streams' });
    await visitor.row('packers').waitFor({ state: 'detached' });
    await visitor.row('CTAS_TOTALS').getByRole('link').first().click();
    await visitor.sees('This group is caught up');
    await visitor.look('streams-group');
    await visitor.click('Members');
    await visitor.row('orders').getByText('0, 1').first().waitFor();
    await visitor.look('streams-members');

    await visitor.open('groups/packers');
    await visitor.sees('This group is caught up');
    packer.kill();
    await visitor.sees('Empty');
    await client.send('orders', orders(8, 2));
    await visitor.sees('has no members, and is 8 records', /orders, partition \d, offset 15,/);
    await visitor.look('share-group');
    await visitor.change('Reset offsets', { fields: { To: 'earliest' }, command: /kafka-share-groups .*--to-earliest/ });
    await visitor.sees('is 38 records');
    await visitor.change('Delete offsets', { fields: { Topic: 'orders' }, command: /--delete-offsets --topic orders/, confirm: 'orders', look: 'delete-offsets' });
    await visitor.sees('This group has no offsets');
    await visitor.change('Delete group', { command: /kafka-share-groups .*--delete/, confirm: 'packers' });
    await visitor.open('topics/orders?do=delete');
    await visitor.sees("the stream 'ORDERS'", "the query 'CTAS_TOTALS");
    await visitor.look('dependents');
    await visitor.close();
    child.kill();
  },

  async 'mirror and config topic'() {
    const [source, target] = await Promise.all([serve([]), serve(['--with', 'all'], ['ui.allow.connectors=true'])]);
    const client = await clientOf(source.address);
    await Promise.all([client.create('orders', 2), client.create('heartbeats')]);
    await client.send('orders', orders(30, 2));
    await client.send('heartbeats', [{ value: 'beat', timestamp: String(Date.now() - 600_000) }]);
    const visitor = await Visitor.of(await target.printed(LINK));
    const config = {
      'connector.class': 'MirrorSourceConnector', 'source.cluster.alias': 'east', 'source.cluster.bootstrap.servers': source.address,
      'target.cluster.bootstrap.servers': target.address, 'source.cluster.ssl.key.password': 'not-to-be-shown', 'replication.factor': 1,
      'key.converter': BYTES, 'value.converter': BYTES, 'header.converter': BYTES,
    };
    await visitor.open('connectors');
    await visitor.change('Create connector', { fields: { Config: JSON.stringify({ name: 'from-east', config }, null, 2) }, command: /connect/, look: 'connector-json' });
    await visitor.sees('east.orders', /^1\d min$/);
    await visitor.look('mirror');
    await visitor.click('east.orders');
    await visitor.sees('customer-');

    await visitor.open('topics/ottla-connect-configs');
    await visitor.row('connector-from-east').click();
    await visitor.page.locator('.record', { hasText: '"source.cluster.ssl.key.password": "[hidden]"' }).waitFor();
    assert.ok(!(await visitor.page.content()).includes('not-to-be-shown'));
    await visitor.look('config-topic');
    await visitor.click('Delete topic');
    await visitor.dialog.getByText('connectors vanish').waitFor();
    await visitor.look('delete-config-topic');
    source.child.kill('SIGKILL');
    await visitor.open('connectors');
    await visitor.row('recent error').waitFor();
    await visitor.look('mirror-without-source');
    await visitor.close();
    for (const { child } of [source, target]) child.kill();
  },

  async 'three brokers'() {
    const { address, printed, child } = await serve(['--nodes', '3']);
    const data = await printed(/data in (.+)\)\n/);
    const visitor = await Visitor.of(await ui(address));
    const layOut = (/** @type {string} */ topic, /** @type {string} */ replicas) =>
      tool('topics', '--bootstrap-server', address, '--create', '--topic', topic, '--replica-assignment', replicas);
    await Promise.all([layOut('orders', '1:2:3,2:3:1,3:1:2'), layOut('fragile', '1,3')]);
    const client = await clientOf(address.split(',')[0]);
    await client.send('orders', orders(30, 3));
    await client.send('fragile', orders(4, 2));
    await tool('consumer-groups', '--bootstrap-server', address, '--reset-offsets', '--group', 'audit', '--topic', 'fragile', '--to-latest', '--execute');
    await visitor.sees(/The cluster is running, with \d warning/, '3 brokers running', 'would be unavailable if one broker failed: fragile');
    await visitor.open('topics/orders/partitions');
    await visitor.change('Move', { within: visitor.row('1, 2, 3'), fields: { Brokers: '2, 1' }, command: /"replicas":\[2,1\]/ });
    await visitor.row(/2, 1(?!,)/).waitFor();
    await visitor.change('Elect', { within: visitor.row(/2, 1(?!,)/), fields: {}, command: /--topic orders --partition 0/ });
    await visitor.open('brokers');
    await visitor.row('Broker 3').getByText('Up').waitFor();
    await visitor.row('metadata.version').getByText(/^\d\.\d-IV\d$/).waitFor();
    await visitor.look('three-brokers');
    await visitor.change('Mode: advise', { fields: { Mode: 'heal' }, command: /balancer.mode=heal/, look: 'balancer-mode' });
    await visitor.change('Pause', { command: /balancer.paused=true/ });
    await visitor.open('');
    await visitor.page.locator('.advice code', { hasText: `ottla cluster balancer resume --bootstrap-server ${address}` }).waitFor();
    await visitor.look('overview-advice');
    await visitor.open('brokers');
    await visitor.change('Resume', { command: /balancer.paused=false/ });
    await visitor.sees('Mode: heal', /^Pause$/);

    visitor.isRefusalExpected = true;
    const third = Number(readFileSync(join(data, 'node-3/process-id'), 'utf8'));
    process.kill(third, 'SIGKILL');
    await visitor.row('Broker 3').getByText('Down').waitFor();
    await visitor.sees('not preferred', 'no fetch for');
    await visitor.look('broker-down');
    await visitor.open('');
    await visitor.page.locator('.chip', { hasText: 'fragile' }).first().waitFor();
    await visitor.sees(/^1 problem (needs|and .* need) attention/, 'Broker 3 is down. ');
    await visitor.look('overview-broker-down');
    await visitor.open('topics/orders/partitions');
    await visitor.sees('2 under-replicated', 'broker 3 is out of sync');
    await visitor.look('partitions-broker-down');
    await visitor.open('topics/fragile');
    await visitor.sees('1 offline', 'Partition 1 has no reachable leader', 'leave out 1 partition without a leader');
    await eventually('the other partition is shown', async () => (await visitor.page.locator('.records tbody tr').count()) === 2);
    await visitor.look('records-broker-down');
    await visitor.open('groups/audit');
    await visitor.sees('The lag in 1 partition is unknown');
    await visitor.close();
    // The nodes write until they have stopped, and the run removes their folder at its end.
    child.kill();
    await once(child, 'exit');
  },
};
