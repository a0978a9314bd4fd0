// Confluent's serializers for JavaScript, over kafkajs. The verbs are those of python_client.py.
import fs from "node:fs";
import { createRequire } from "node:module";

const require = createRequire(process.cwd() + "/");
// The package's index would also load the SDKs of three clouds.
const part = (name) => require(`./node_modules/@confluentinc/schemaregistry/dist/${name}`);
const { Kafka, Partitioners, logLevel } = require("kafkajs");
const protobuf = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const { SchemaRegistryClient } = part("schemaregistry-client");
const { SerdeType } = part("serde/serde");

const [verb, bootstrap, url, topic, type, ...rest] = process.argv.slice(2);
const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.ERROR });
const registry = new SchemaRegistryClient({ baseURLs: [url] });
const format = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "Json" }[type];
const serdes = part(`serde/${format.toLowerCase()}`);
const serde = (role, settings) => new serdes[format + role](registry, SerdeType.VALUE, settings);

function orderType(file) {
  const set = protobuf.fromBinary(FileDescriptorSetSchema, fs.readFileSync(`${file}.descriptors`));
  return protobuf.createFileRegistry(set).getMessage("shop.Order");
}

async function write(file, references) {
  let orders = fs.readFileSync(0, "utf8").trimEnd().split("\n").map((line) => JSON.parse(line));
  let settings;
  if (type === "PROTOBUF") {
    const order = orderType(file);
    orders = orders.map((it) => protobuf.fromJson(order, it));
    settings = { autoRegisterSchemas: true, registry: protobuf.createMutableRegistry(order) };
  } else {
    const schema = { schemaType: type, schema: fs.readFileSync(file, "utf8"), references: JSON.parse(references) };
    await registry.register(`${topic}-value`, schema, false);
    settings = { useLatestVersion: true, validate: true };
  }
  const serializer = serde("Serializer", settings);
  const messages = [];
  for (const order of orders) messages.push({ value: await serializer.serialize(topic, order) });
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  await producer.send({ topic, messages });
}

async function read(count, file) {
  const consumer = kafka.consumer({ groupId: `javascript-${topic}`, maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  const records = [];
  await new Promise((done) => {
    consumer.run({ eachMessage: async ({ message }) => records.push(message) === Number(count) && done() });
  });
  const deserializer = serde("Deserializer", { validate: true });
  const order = type === "PROTOBUF" && orderType(file);
  let lines = "";
  for (const { value, headers } of records) {
    const decoded = await deserializer.deserialize(topic, value, headers);
    lines += JSON.stringify(order ? protobuf.toJson(order, decoded) : decoded) + "\n";
  }
  await new Promise((done) => process.stdout.write(lines, done));
}

await { write, read }[verb](...rest);
process.exit(0);
