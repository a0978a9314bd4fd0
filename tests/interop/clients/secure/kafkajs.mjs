// kafkajs; ../../security_clients.py describes the input and the output.
import fs from "node:fs";
import { createRequire } from "node:module";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
const { Kafka, logLevel } = createRequire(process.cwd() + "/")("kafkajs");

function client({ bootstrap, ca, certificate, mechanism, user, password, jwt }) {
  const own = certificate ? fs.readFileSync(certificate) : undefined;
  return new Kafka({
    brokers: [bootstrap],
    logLevel: logLevel.NOTHING,
    connectionTimeout: 30000,
    reauthenticationThreshold: 500, // The default is longer than a whole session of the test.
    ssl: ca ? { ca: fs.readFileSync(ca), cert: own, key: own } : undefined,
    sasl: mechanism ? { mechanism, username: user, password, oauthBearerProvider: async () => ({ value: jwt }) } : undefined,
  });
}

async function run(producer, consumer, { name, topic, count, value, pauseMs }) {
  await producer.connect();
  for (let sent = 0; sent < count; sent++) {
    await producer.send({ topic, messages: [{ key: name, value }] });
    await sleep(pauseMs);
  }
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  const values = [];
  await consumer.run({ eachMessage: async ({ message }) => String(message.key) === name && values.push(String(message.value)) });
  while (values.length < count) await sleep(10);
  return values.filter((it) => it === value).length;
}

for (const test of await json(process.stdin)) {
  const kafka = client(test);
  const [producer, consumer] = [kafka.producer(), kafka.consumer({ groupId: test.name, maxWaitTimeInMs: 10 })];
  console.log(String(await run(producer, consumer, test).catch(String)));
  await Promise.all([producer.disconnect(), consumer.disconnect()]);
}
