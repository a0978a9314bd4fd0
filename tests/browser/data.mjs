// What the cluster holds during a walk: a small shop, and records and names that are hostile.

import { eventually, installed, PATIENCE_MS } from './servers.mjs';

export const MARKUP = '<img src=x onerror=alert(1)>';
export const LARGEST = '9223372036854775807';
export const HOSTILE_GROUP = `${MARKUP}/?#%\u202egnp\u001b`;
export const HOSTILE_GROUP_SHOWN = `${MARKUP}/?#%\\u202egnp\\u001b`;
/** The disk of the machine may be full enough for a warning. */
export const NO_PROBLEM = /The cluster is healthy|The cluster is running, with 1 warning/;
export const ORDERS = 120;

const CITIES = ['Lisbon', 'Oslo', 'Kyoto', 'Quito', 'Accra', 'Perth'];

/** @param {number} id */
export const order = (id) => ({
  key: `customer-${(id * 7) % 31}`,
  value: JSON.stringify({ id, total: ((id * 3779) % 20_000) / 100, paid: id % 3 > 0, customer: { city: CITIES[id % 6] }, items: [`sku-${(id * 13) % 97}`] }),
  headers: { source: 'checkout' },
});

/** Returns KafkaJS on a broker: a client that shares no code with the console. */
export async function clientOf(/** @type {string} */ address) {
  const { Kafka, logLevel } = installed('kafkajs');
  const kafka = new Kafka({ clientId: 'shop', brokers: [address], logLevel: logLevel.NOTHING, connectionTimeout: PATIENCE_MS, retry: { retries: 12, initialRetryTime: 100 } });
  const [admin, producer] = [kafka.admin(), kafka.producer({ allowAutoTopicCreation: false })];
  await Promise.all([admin.connect(), producer.connect()]);
  return {
    admin,
    /** @type {(topic: string, numPartitions?: number, configs?: Record<string, string>) => Promise<unknown>} */
    create: (topic, numPartitions = 1, configs = {}) =>
      admin.createTopics({ waitForLeaders: false, topics: [{ topic, numPartitions, configEntries: Object.entries(configs).map(([name, value]) => ({ name, value })) }] }),
    /** @type {(topic: string, messages: object[]) => Promise<unknown>} */
    send: (topic, messages) => producer.send({ topic, messages }),
    /** Joins a group, and commits only what `commit` is given. */
    async join(/** @type {string} */ groupId, /** @type {string} */ topic) {
      const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 500 });
      let hasJoined = false;
      consumer.on(consumer.events.GROUP_JOIN, () => (hasJoined = true));
      await consumer.subscribe({ topic });
      await consumer.run({ autoCommit: false, eachBatch: async () => {} });
      await eventually(`a member has joined ${groupId}`, () => hasJoined);
      return {
        commit: (/** @type {number[]} */ offsets) => consumer.commitOffsets(offsets.map((it, partition) => ({ topic, partition, offset: String(it) }))),
        leave: () => consumer.disconnect(),
      };
    },
    /** Writes a record in a transaction, and leaves that open. */
    async begin(/** @type {string} */ transactionalId, /** @type {string} */ topic, /** @type {string} */ value) {
      const writer = kafka.producer({ transactionalId, transactionTimeout: 900_000, maxInFlightRequests: 1, idempotent: true });
      await writer.connect();
      // KafkaJS gives up early on a coordinator that is still loading.
      const transaction = await eventually('a transaction begins', () => writer.transaction().catch(() => null));
      await transaction.send({ topic, messages: [{ value }] });
      return transaction;
    },
  };
}

/** @param {Awaited<ReturnType<typeof clientOf>>} client */
export async function fill({ create, send, join, begin }) {
  await create('orders', 3);
  await create('hostile', 1, { 'max.message.bytes': '8000000' });
  await create('customers', 1, { 'cleanup.policy': 'compact', 'segment.ms': '100', 'min.cleanable.dirty.ratio': '0' });
  await create('payments');
  await send('customers', [['ada', 'first'], ['bob', 'kept'], ['ada', 'second'], ['cy', 'gone'], ['cy', null], ['ada', 'latest']].map(([key, value]) => ({ key, value })));
  await send('orders', Array.from({ length: ORDERS }, (_, id) => ({ ...order(id), partition: id % 3, timestamp: String(Date.now() - (ORDERS - id) * 1730) })));
  await send('hostile', [
    { key: MARKUP, value: '<script>alert(2)</script>', headers: { [MARKUP]: '</dd><img src=y>' } },
    { key: 'largest', value: `{"id":${LARGEST},"exact":0.10000000000000000001}` },
    { key: Buffer.from([0xc3, 0x28]), value: Buffer.from([0xff, 0xfe, 0x00, 0x80]) },
    { key: 'controls', value: 'red\u001b[31m \u202eright to left' },
    { key: 'large', value: 'x'.repeat(5_000_000) },
    { key: 'deep', value: '['.repeat(20_000) + ']'.repeat(20_000) },
    { key: 'deleted', value: null },
  ]);
  await (await begin('settled', 'payments', 'this was committed')).commit();
  await (await begin('refund', 'payments', 'this was taken back')).abort();
  await Promise.all([[HOSTILE_GROUP, false], ['billing', false], ['shipping', true]].map(async ([name, stays]) => {
    const member = await join(name, 'orders');
    await member.commit(stays ? [40, 40, 40] : [10, 20, 30]);
    if (!stays) await member.leave();
  }));
  await send('customers', [{ key: 'dee', value: 'rolls the segment' }]);
}
