// A Kafka broker for tests, in milliseconds and without containers:
//
//   const broker = await require("ottla").start();
//   const kafka = new Kafka({ brokers: [broker.bootstrapServers] });
//   await broker.stop();
"use strict";

const { execFileSync, spawn } = require("node:child_process");
const { once } = require("node:events");
const { mkdtempSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { createInterface } = require("node:readline");

/** @typedef {typeof import("./index.js")} Declared What index.d.ts promises. */

/** @type {Declared["program"]} */
const program = join(__dirname, "bin", "ottla");

/** @type {string | undefined} */
let toolsDirectory;

/** @type {Declared["tools"]} */
function tools() {
  if (toolsDirectory) return toolsDirectory;
  // With a name that can be guessed, another user could create it first and put programs there.
  const directory = mkdtempSync(join(tmpdir(), "ottla-tools-"));
  execFileSync(program, ["links", directory], { stdio: "ignore" });
  toolsDirectory = directory;
  return directory;
}

/** @type {Declared["start"]} */
async function start({ properties = {}, data } = {}) {
  const place = data ? ["--data", data] : ["--ephemeral"];
  const overrides = Object.entries(properties).flatMap(([name, value]) => ["--override", `${name}=${value}`]);
  // Its standard input ends with this process, however that ends.
  const words = ["serve", "--listen", "localhost:0", "--until-stdin-ends", ...place, ...overrides];
  const child = spawn(program, words, { env: { KAFKA_LOG: "warn", ...process.env }, stdio: "pipe" });
  let log = "";
  child.stderr.on("data", (text) => (log = (log + text).slice(-10000)));
  const ended = once(child, "close");
  const lines = createInterface({ input: child.stdout });
  const ready = await Promise.race([once(lines, "line"), ended.then(() => undefined)]);
  if (!ready) throw new Error(log.trim() || "the broker did not start");
  // The broker alone keeps no test runner waiting.
  const pipes = /** @type {import("node:net").Socket[]} */ ([child.stdin, child.stdout, child.stderr]);
  for (const handle of [child, ...pipes]) handle.unref();
  const stop = async () => {
    child.ref();
    child.stdin.end();
    await ended;
  };
  return { bootstrapServers: ready[0].split(" ")[3], stop };
}

/** @type {Declared} */
module.exports = { program, start, tools };
