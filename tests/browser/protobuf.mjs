// The steps for Protobuf, with and without a registry.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { clientOf } from './data.mjs';
import { eventually, LINK, serve } from './servers.mjs';
import { Visitor } from './visitor.mjs';

const PROTO = `syntax = "proto3";
import "google/protobuf/timestamp.proto";
message Item { string id = 1; int32 price = 2; }
message Order { string id = 1; repeated Item items = 2; google.protobuf.Timestamp at = 3; }`;
const ORDER = '0a016112050a01621005';
const GOLDEN = fileURLToPath(new URL('../golden/records', import.meta.url));

/** Returns the first value that another program has written. */
function goldenValue(/** @type {string} */ name) {
  const [line] = readFileSync(join(GOLDEN, `${name}.jsonl`), 'utf8').split('\n');
  return Buffer.from(JSON.parse(line).value.base64, 'base64');
}

/** @type {import('./cluster.mjs').Steps} */
export const protobufSteps = {
  async 'protobuf without a registry'({ visitor, client }) {
    await client.create('parcels');
    await client.send('parcels', [{ value: Buffer.from(ORDER, 'hex') }]);
    await visitor.open('topics/parcels');
    await visitor.click('Try Protobuf');
    await visitor.row('{"1":"a","2":{"1":"b","2":5}}').waitFor();
    await visitor.look('protobuf-raw');
    await visitor.click('Add a .proto file');
    await visitor.fill({ 'Text of the .proto or .avsc file': PROTO });
    await visitor.click('Save');
    await visitor.sees('one of Item, Order');
    await visitor.look('protobuf-file');
    await visitor.fill({ Message: 'Order' });
    await visitor.click('Save');
    await visitor.row('{"id":"a","items":[{"id":"b","price":5}]}').waitFor();
    await visitor.open('topics/parcels');
    await visitor.change('Produce', { fields: { Value: '{"id": "typed"}' }, command: /u0005typed/ });
    await visitor.row('{"id":"typed",').waitFor();
  },

  async 'protobuf with imports, and msgpack'({ visitor, client }) {
    for (const topic of ['fluentd', 'otlp']) {
      await client.create(topic);
      await client.send(topic, [{ value: goldenValue(topic) }]);
    }
    await visitor.open('topics/fluentd');
    await visitor.sees('payment failed', 'look like MessagePack');
    await visitor.look('msgpack-guess');
    await visitor.click('Try MessagePack');
    await visitor.sees('"order":9007199254740993');

    const proto = (/** @type {string} */ name) => join(GOLDEN, `opentelemetry/proto/${name}/v1/${name}.proto`);
    await visitor.open('topics/otlp');
    await visitor.click('Try Protobuf');
    await visitor.click('Add a .proto file');
    await visitor.fill({ 'Text of the .proto or .avsc file': readFileSync(proto('logs'), 'utf8'), Message: 'LogsData' });
    for (const name of ['common', 'resource']) {
      await visitor.dialog.getByLabel('Imported files').setInputFiles(proto(name));
      await visitor.sees(`${name}.proto`);
    }
    await visitor.look('protobuf-imports');
    await visitor.click('Save');
    await visitor.sees('"stringValue":"shop"');
  },

  async 'protobuf message and sample'() {
    const { address, printed, child } = await serve(['--with', 'schema-registry,ui']);
    const [visitor, client] = [await Visitor.of(await printed(LINK)), await clientOf(address)];
    await visitor.ask('registerSchema', { subject: 'orders-value', type: 'PROTOBUF', text: PROTO });
    await client.create('orders');
    await client.send('orders', [{ value: Buffer.from(`00000000010202${ORDER}`, 'hex') }]);
    await visitor.open('topics/orders?do=produce');
    await visitor.click('Fill in a sample value');
    await eventually('the sample is an order', async () => (await visitor.dialog.getByLabel('Value', { exact: true }).inputValue()).includes('"items"'));
    await visitor.look('produce-sample');
    await visitor.click('Preview');
    await visitor.sees('One record will be written');
    assert.equal(await visitor.dialog.locator('.note').count(), 0);
    await visitor.fill({ 'Value schema': 'Item (orders-value)', Value: '{}' });
    await visitor.click('Preview');
    await visitor.sees('newest record uses Order');
    await visitor.close();
    child.kill();
  },
};
