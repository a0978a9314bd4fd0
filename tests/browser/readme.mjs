// Makes the README's screenshot: a shop's traffic runs until the console reports one group's unchanged offset.

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { clientOf, order } from './data.mjs';
import { LINK, ROOT, serve } from './servers.mjs';
import { closeBrowser, Visitor } from './visitor.mjs';

const SECONDS = 110;
const PARTITIONS = 3;
/** Records per second in each partition. */
const RATES = { 'page-views': 240, orders: 60, payments: 45, shipments: 12 };
/** Each group's topic, and the share of it that the group has read at a time. */
const GROUPS = {
  billing: ['orders', () => 1],
  analytics: ['page-views', (/** @type {number} */ second) => Math.min(0.99, 0.4 + second / 190)],
  'fraud-check': ['payments', (/** @type {number} */ second) => 1 - 0.4 / second],
};

const { address, printed } = await serve(['--with', 'all']);
const client = await clientOf(address);
for (const topic of Object.keys(RATES)) await client.create(topic, PARTITIONS);
const members = await Promise.all(Object.entries(GROUPS).map(async ([name, [topic, share]]) => ({ topic, share, member: await client.join(name, topic) })));
const visitor = await Visitor.of(await printed(LINK));

const ends = Object.fromEntries(Object.keys(RATES).map((it) => [it, 0]));
const began = Date.now();
for (let second = 1; second <= SECONDS; second++) {
  for (const [topic, rate] of Object.entries(RATES)) {
    const count = Math.round(rate * (1 + 0.3 * Math.sin(second / 9 + rate) + second / 300));
    await client.send(topic, Array.from({ length: count * PARTITIONS }, (_, at) => ({ ...order(ends[topic] * PARTITIONS + at), partition: at % PARTITIONS })));
    ends[topic] += count;
  }
  for (const { topic, share, member } of members) {
    const isStuck = topic === 'orders' && second > 10;
    if (!isStuck) await member.commit(Array(PARTITIONS).fill(Math.floor(ends[topic] * share(second))));
  }
  await sleep(Math.max(0, began + second * 1000 - Date.now()));
}
await visitor.sees('billing: offset unchanged');
await visitor.page.setViewportSize({ width: 1280, height: 810 });
await sleep(500);
await visitor.page.screenshot({ path: join(ROOT, 'docs/images/console.png') });
await closeBrowser();
process.exit(0);
