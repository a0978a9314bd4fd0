// Runs all steps, and checks at the end that the pages have used every route of the API.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { clusterSteps } from './cluster.mjs';
import { columnSteps } from './columns.mjs';
import { clientOf, fill } from './data.mjs';
import { platformSteps } from './platform.mjs';
import { protobufSteps } from './protobuf.mjs';
import { apacheKafka, LINK, options, ROOT, serve, ui } from './servers.mjs';
import { serviceSteps } from './services.mjs';
import { stateSteps } from './states.mjs';
import { called, closeBrowser, faults, Visitor } from './visitor.mjs';

const PROPERTIES = [
  'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer', 'super.users=User:ANONYMOUS', 'log.cleaner.backoff.ms=200',
  'offsets.topic.num.partitions=2', 'transaction.state.log.num.partitions=2',
];
const ROUTES_OF = { registry: 'subject', connect: 'connector', sql: 'sql' };

async function start() {
  if (options.kafka) {
    const address = await apacheKafka(PROPERTIES);
    return { address, link: await ui(address) };
  }
  const { address, printed } = await serve(['--with', 'all'], [...PROPERTIES, 'ui.allow.connectors=true']);
  return { address, link: await printed(LINK) };
}

const { address, link } = await start();
const client = await clientOf(address);
await fill(client);
const visitor = await Visitor.of(link);
const { services } = await visitor.ask('session', {});
const absent = Object.keys(services).filter((it) => !services[it]);

let failures = 0;
/** @type {(name: string, step: () => unknown) => Promise<void>} */
async function run(name, step) {
  const began = Date.now();
  try {
    await step();
  } catch (error) {
    faults.push(error.stack, `The page shows: ${(await visitor.page.locator('body').innerText()).replace(/\s+/g, ' ').slice(-1200)}`);
  }
  console.log(`${faults.length > 0 ? 'FAIL' : 'ok  '} ${name} (${((Date.now() - began) / 1000).toFixed(1)} s)`);
  failures += Math.sign(faults.length);
  for (const fault of faults.splice(0)) console.log(`     ${fault}`);
}

for (const [name, step] of Object.entries({ ...clusterSteps, ...columnSteps, ...serviceSteps, ...protobufSteps, ...stateSteps, ...platformSteps })) {
  if (!new RegExp(options.only ?? '').test(name)) continue;
  if (absent.includes(name)) console.log(`SKIPPED ${name}: this console has no such service`);
  else await run(name, () => step({ visitor, page: visitor.page, client, address }));
}
if (!options.only) {
  await run('every route was used', () => {
    const routes = [...readFileSync(join(ROOT, 'crates/console/assets/api.js'), 'utf8').matchAll(/\b(?:route|stream|post)\('([^']+)'/g)].map((it) => it[1]);
    faults.push(...routes.filter((it) => !called.has(it) && !absent.some((service) => it.startsWith(ROUTES_OF[service]))));
  });
}
await closeBrowser();
process.exit(Math.sign(failures));
