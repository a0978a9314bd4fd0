// A Kafka broker for tests, in milliseconds and without containers:
//
//   const broker = await require("ottla").start();
//   const kafka = new Kafka({ brokers: broker.bootstrapServers.split(",") });
//   await broker.stop();
"use strict";

const { execFileSync, spawn } = require("node:child_process");
const { randomInt } = require("node:crypto");
const { once } = require("node:events");
const { existsSync, mkdtempSync, rmSync, writeFileSync } = require("node:fs");
const { createServer } = require("node:net");
const { tmpdir } = require("node:os");
const { join, resolve } = require("node:path");
const { createInterface } = require("node:readline");

/** @typedef {typeof import("./index.js")} Declared What index.d.ts promises. */
/** @typedef {import("node:net").Socket} Socket */

const IS_WINDOWS = process.platform === "win32";
const START_TIMEOUT_SECONDS = 120;
const MAX_LOG_LENGTH = 1_000_000;
// A cluster uses one of these blocks of ports, which lie below those that the system assigns. The
// Python package has the same blocks.
const PORT_BLOCKS = { first: 10_000, size: 20, count: 1000 };

/** @type {Declared["program"]} */
const program = join(__dirname, "bin", IS_WINDOWS ? "ottla.exe" : "ottla");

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

/**
 * Returns a server on a port, or nothing if the port is taken.
 * @param {number} port
 */
function occupy(port) {
  const server = createServer((connection) => connection.destroy());
  server.listen({ host: "127.0.0.1", port, exclusive: true });
  return once(server, "listening").then(() => server.unref(), () => undefined);
}

/**
 * Finds a free block of ports, and keeps other tests out of it by listening on its first. Nodes
 * that pick their own ports could not be given the same ones again.
 */
async function reservePorts() {
  for (let attempt = 0; attempt < 100; attempt++) {
    const first = PORT_BLOCKS.first + PORT_BLOCKS.size * randomInt(PORT_BLOCKS.count);
    const lock = await occupy(first);
    if (!lock) continue;

    const others = Array.from({ length: PORT_BLOCKS.size - 1 }, (_, index) => first + 1 + index);
    const probes = await Promise.all(others.map(occupy));
    for (const probe of probes) probe?.close();
    if (probes.every(Boolean)) return { firstFree: others[0], release: () => lock.close() };
    lock.close();
  }
  throw new Error("found no free ports for the nodes");
}

/**
 * Makes a temporary directory, which is deleted even if this process is killed: a shell does that
 * once every process that holds `pipe` has ended.
 */
function makeDirectory() {
  const path = mkdtempSync(join(tmpdir(), "ottla-"));
  const words = ["-c", 'read line; command -p rm -rf "$0"', path];
  // Windows and a minimal container have no shell. There only `remove` deletes the directory.
  const cleaner = !IS_WINDOWS && existsSync("/bin/sh")
    ? spawn("/bin/sh", words, { stdio: ["pipe", "ignore", "ignore"], detached: true })
    : undefined;
  const pipe = /** @type {Socket | undefined} */ (cleaner?.stdin);
  cleaner?.unref();
  pipe?.unref();

  const remove = () => {
    // On Windows, a virus scanner may still have a file open.
    rmSync(path, { recursive: true, force: true, maxRetries: 5 });
    pipe?.destroy();
  };
  return { path, pipe, remove };
}

/**
 * Returns the path for --topics, and writes that file unless `topics` is a path.
 * @param {NonNullable<import("./index.js").Options["topics"]>} topics
 * @param {string} directory
 */
function topicsFile(topics, directory) {
  if (typeof topics === "string") return topics;

  const entries = Array.isArray(topics)
    ? topics.map((name) => ({ name }))
    : Object.entries(topics).map(([name, partitions]) => ({ name, partitions }));
  const file = join(directory, "topics.json");
  writeFileSync(file, JSON.stringify({ topics: entries }));
  return file;
}

/**
 * Runs `ottla serve`, and returns when the broker is ready, and the registry if it has a port.
 * @param {string[]} options
 * @param {{ broker: string, registry?: string }} ports
 * @param {{ env: NodeJS.ProcessEnv, pipe?: Socket, log: string }} shared What all runs of a broker share.
 */
async function serve(options, ports, shared) {
  const words = ["serve", "--listen", `localhost:${ports.broker}`, "--until-stdin-ends", ...options];
  if (ports.registry) words.push("--with", `schema-registry=${ports.registry}`);
  // Its input ends with this process, however that ends. In a session of its own, it gets no signal
  // that is meant for the test runner's process group. A hidden console does the same on Windows.
  const child = spawn(program, words, {
    env: shared.env,
    stdio: ["pipe", "pipe", "pipe", shared.pipe ?? "ignore"],
    detached: !IS_WINDOWS,
    windowsHide: true,
  });
  const ended = once(child, "close");
  const [stdin, stdout, stderr] = /** @type {Socket[]} */ ([child.stdin, child.stdout, child.stderr]);
  const handles = [child, stdin, stdout, stderr];
  stderr.setEncoding("utf8").on("data", (text) => (shared.log = (shared.log + text).slice(-MAX_LOG_LENGTH)));

  const lines = createInterface({ input: stdout });
  /** @type {(name: string) => Promise<string>} */
  const addressOf = (name) =>
    new Promise((found) => {
      lines.on("line", (line) => line.startsWith(`${name} ready on `) && found(line.split(" ")[3]));
    });
  const ready = Promise.all([addressOf("ottla"), ports.registry ? addressOf("schema-registry") : undefined]);

  // The program keeps trying to create a topic or to start the registry.
  let late = "";
  const timer = setTimeout(() => {
    late = `the broker was not ready after ${START_TIMEOUT_SECONDS} s\n`;
    child.kill();
  }, START_TIMEOUT_SECONDS * 1000);
  const addresses = await Promise.race([ready, ended.then(() => undefined)]).finally(() => clearTimeout(timer));
  if (!addresses) throw new Error((late + shared.log.slice(-10_000)).trim() || "the broker did not start");

  // The broker alone keeps no test runner waiting.
  for (const handle of handles) handle.unref();
  const end = async () => {
    for (const handle of handles) handle.ref();
    // On Windows, kill() would not let it shut down.
    if (IS_WINDOWS) stdin.destroy();
    else child.kill();
    await ended;
  };
  return { bootstrapServers: addresses[0], schemaRegistryUrl: addresses[1], end };
}

/** @param {string} address */
const portOf = (address) => address.slice(address.lastIndexOf(":") + 1);

/** @type {Declared["start"]} */
async function start({ properties = {}, data, topics, schemaRegistry = false, nodes = 1 } = {}) {
  const reserved = nodes === 1 ? undefined : await reservePorts();
  const directory = makeDirectory();
  const release = () => {
    directory.remove();
    reserved?.release();
  };

  const ownData = join(directory.path, "data");
  const options = nodes === 1 ? [] : ["--nodes", String(nodes)];
  if (data) {
    // The working directory may change before a restart. The program expands a tilde.
    options.push("--data", data.startsWith("~/") ? data : resolve(data));
  } else if (nodes === 1) {
    // The broker would delete a directory of its own at a restart.
    options.push("--ephemeral", "--override", `log.dirs=${ownData}`);
  } else {
    options.push("--data", ownData, "--new-cluster");
  }
  // A test has no use for records that survive a power failure.
  if (!options.includes("--ephemeral")) options.push("--override", `log.flush.interval.messages=${2n ** 63n - 1n}`);
  for (const [name, value] of Object.entries(properties)) options.push("--override", `${name}=${value}`);

  const shared = { env: { KAFKA_LOG: "warn", ...process.env }, pipe: directory.pipe, log: "" };
  /** @type {Awaited<ReturnType<typeof serve>>} */
  let running;
  try {
    const firstStart = topics ? ["--topics", topicsFile(topics, directory.path)] : [];
    const ports = { broker: String(reserved?.firstFree ?? 0), registry: schemaRegistry ? "0" : undefined };
    running = await serve([...options, ...firstStart], ports, shared);
  } catch (error) {
    release();
    throw error;
  }
  const { bootstrapServers, schemaRegistryUrl } = running;

  // A test that times out during a restart calls `stop` meanwhile, so calls run one after another.
  let previous = Promise.resolve();
  /** @param {() => Promise<void>} step */
  const inOrder = (step) => () => (previous = previous.then(step, step));
  let isStopped = false;

  const restart = inOrder(async () => {
    if (isStopped) throw new Error("a broker cannot restart after stop()");
    await running.end();

    const registry = schemaRegistryUrl && portOf(schemaRegistryUrl);
    running = await serve(options, { broker: portOf(bootstrapServers.split(",")[0]), registry }, shared);
    if (running.bootstrapServers !== bootstrapServers) {
      const moved = `the broker has moved to ${running.bootstrapServers}`;
      throw new Error(`${moved}; give the property listeners a port other than 0`);
    }
  });
  const stop = inOrder(async () => {
    isStopped = true;
    await running.end();
    release();
  });
  return { bootstrapServers, schemaRegistryUrl, log: () => shared.log, restart, stop };
}

/** @type {Declared} */
module.exports = { program, start, tools };
