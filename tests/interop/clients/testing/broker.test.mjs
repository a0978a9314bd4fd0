// Tests of the npm package's broker. guides/testing_guide.py runs them.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { afterEach, test } from "node:test";
import { program, start } from "ottla";

process.env.TMPDIR = mkdtempSync(resolve("tmp-"));
afterEach(() => assert.deepEqual(readdirSync(process.env.TMPDIR), []));

function tool(broker, words, input = "") {
  const all = [...words.split(" "), "--bootstrap-server", broker.bootstrapServers];
  return execFileSync(program, all, { input, encoding: "utf8", timeout: 120_000 });
}

function topics(broker) {
  const exported = JSON.parse(tool(broker, "topics export --output json"));
  return Object.fromEntries(exported.topics.map((it) => [it.name, [it.partitions, it.replicationFactor]]));
}

for (const nodes of [1, 3]) {
  test(`a restart of ${nodes} keeps ports and records`, async () => {
    const broker = await start({ topics: { orders: 2, deleted: 1 }, schemaRegistry: true, nodes });
    assert.equal(broker.bootstrapServers.split(",").length, nodes);
    assert.deepEqual(topics(broker), { orders: [2, nodes], deleted: [1, nodes] });
    tool(broker, "topics --delete --topic deleted");
    tool(broker, "produce orders", "one\n");

    await broker.restart();

    assert.deepEqual(topics(broker), { orders: [2, nodes] });
    assert.equal(tool(broker, "console-consumer --topic orders --from-beginning --max-messages 1"), "one\n");
    assert.deepEqual(await (await fetch(`${broker.schemaRegistryUrl}/subjects`)).json(), []);
    await broker.stop();
  });
}

test("topics come from a list or a file", async () => {
  writeFileSync("topics.yaml", "topics: [{name: b, partitions: 2}]");
  for (const [given, expected] of [[["a"], { a: [4, 1] }], ["topics.yaml", { b: [2, 1] }], [[], {}]]) {
    const broker = await start({ properties: { "num.partitions": 4 }, topics: given });
    assert.deepEqual(topics(broker), expected);
    assert.equal(broker.schemaRegistryUrl, undefined);
    await broker.stop();
  }
});

test("named data is kept", async () => {
  const broker = await start({ data: "kept" });
  await broker.stop();
  assert.ok(existsSync(join("kept", "meta.properties")));
});

test("a failed start says why", async () => {
  await assert.rejects(start({ properties: { "num.partitions": "many" } }), /num\.partitions/);
  await assert.rejects(start({ topics: ["a b"] }), /a b/);
  await assert.rejects(start({ nodes: 10 }), /--nodes/);
});

test("a stop waits for a restart, and is final", async () => {
  const broker = await start();
  await Promise.all([broker.restart(), broker.stop()]);
  await assert.rejects(broker.restart(), /after stop/);
  await broker.stop();
});
