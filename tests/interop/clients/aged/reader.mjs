// Reads with KafkaJS; see aged/readers.py.
import { createRequire } from "node:module";
const { Kafka, logLevel } = createRequire(import.meta.url)("kafkajs");

const [bootstrap, ...positions] = process.argv.slice(2);
const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING });

// A consumer that starts while its coordinator is loading crashes, and then forgets its seek.
const admin = kafka.admin();
await admin.connect();
await admin.describeGroups(["aged"]);
await admin.disconnect();

for (const position of positions) {
  const [topic, offset] = position.split(":");
  const consumer = kafka.consumer({ groupId: position, readUncommitted: true, maxWaitTimeInMs: 50 });
  await consumer.connect();
  await consumer.subscribe({ topic });

  await new Promise((resolve, reject) => {
    const eachMessage = async ({ message }) => {
      console.log(`${position} ${message.offset} ${message.key} ${message.value ?? ""}`);
      if (`${message.key}` === "last") resolve();
    };
    consumer.on(consumer.events.CRASH, (event) => reject(event.payload.error));
    consumer.run({ eachMessage }).catch(reject);
    consumer.seek({ topic, partition: 0, offset });
  });
  await consumer.disconnect();
}
