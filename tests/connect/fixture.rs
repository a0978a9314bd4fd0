//! Shared test fixtures: a broker, Connect workers and REST helpers.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Instant;

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;
use test_support::http::http;
use test_support::process::Process;
use test_support::programs::{self, ottla, output_of};
use test_support::wait::{TIMEOUT, eventually};

pub(crate) const STRING_CONVERTER: &str = "org.apache.kafka.connect.storage.StringConverter";

/// Creating the default 50 partitions of each coordinator's topic would be much of a test's work.
const SMALL_INTERNAL_TOPICS: [&str; 2] = [
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=2",
];

pub(crate) struct Broker {
    pub(crate) process: Process,
    pub(crate) address: String,
}

impl Broker {
    /// Starts a broker with no initial rebalance delay, which allows short session timeouts.
    pub(crate) fn start() -> Broker {
        Broker::start_with(&[])
    }

    pub(crate) fn start_with(properties: &[&str]) -> Broker {
        let quick = [
            "group.initial.rebalance.delay.ms=0",
            "group.min.session.timeout.ms=100",
        ];
        let broker = test_support::broker::Broker::with_properties(
            properties
                .iter()
                .chain(&quick)
                .chain(&SMALL_INTERNAL_TOPICS),
        );
        Broker {
            address: broker.address.to_string(),
            process: broker.process,
        }
    }

    /// Runs a tool, such as `["topics", "--list"]`, on this broker, and returns its output.
    pub(crate) fn tool(&self, words: &[&str]) -> String {
        output_of(ottla(words).args(["--bootstrap-server", &self.address]))
    }

    /// Produces one keyless record per value.
    pub(crate) fn produce(&self, topic: &str, values: &[&str]) {
        let mut command = ottla(&[
            "console-producer",
            "--bootstrap-server",
            &self.address,
            "--topic",
            topic,
        ]);
        let lines: String = values.iter().map(|value| format!("{value}\n")).collect();
        output_of(command.stdin(programs::input(lines.as_bytes())));
    }

    /// Waits for the first `count` committed records of a topic, and returns their values.
    pub(crate) fn consume(&self, topic: &str, count: usize) -> Vec<String> {
        let count = count.to_string();
        let timeout = TIMEOUT.as_millis().to_string();

        let from = [
            "console-consumer",
            "--topic",
            topic,
            "--from-beginning",
            "--isolation-level",
            "read_committed",
        ];

        self.tool(
            &[
                &from[..],
                &["--max-messages", &count, "--timeout-ms", &timeout],
            ]
            .concat(),
        )
        .lines()
        .map(str::to_owned)
        .collect()
    }
}

/// A running `ottla connect` process. Its log is printed if the test fails.
pub(crate) struct Worker {
    pub(crate) process: Process,
    /// The REST URL. The port changes with each start.
    pub(crate) url: String,
    dir: TempDir,
}

impl Worker {
    /// Starts a standalone worker. `properties` (`KEY=VALUE`) override the defaults, which are
    /// string converters and an offset flush every 100 ms.
    pub(crate) fn standalone(broker: &Broker, properties: &[&str]) -> Worker {
        let dir = tempfile::tempdir().expect("a directory");
        let offsets = format!(
            "offset.storage.file.filename={}",
            dir.path().join("offsets").display()
        );
        Worker::start(broker, dir, &[&[offsets.as_str()], properties].concat())
    }

    /// Starts a distributed worker on the topics `connect-{configs,offsets,status}`.
    pub(crate) fn distributed(broker: &Broker, properties: &[&str]) -> Worker {
        let quick = [
            "group.id=connect",
            "scheduled.rebalance.max.delay.ms=0",
            "heartbeat.interval.ms=100",
            "offset.storage.partitions=2",
            "status.storage.partitions=2",
        ];
        Worker::start(
            broker,
            tempfile::tempdir().expect("a directory"),
            &[&quick, properties].concat(),
        )
    }

    fn start(broker: &Broker, dir: TempDir, properties: &[&str]) -> Worker {
        let defaults = format!(
            "bootstrap.servers={}\nlisteners=http://127.0.0.1:0\nkey.converter={STRING_CONVERTER}\nvalue.converter={STRING_CONVERTER}\n\
             offset.flush.interval.ms=100",
            broker.address
        );
        let is_replaced = |line: &str| {
            properties
                .iter()
                .any(|own| own.split('=').next() == line.split('=').next())
        };
        let lines: Vec<&str> = defaults
            .lines()
            .filter(|line| !is_replaced(line))
            .chain(properties.iter().copied())
            .collect();
        std::fs::write(dir.path().join("worker.properties"), lines.join("\n")).expect("written");
        let (process, url) = Worker::launch(dir.path());
        Worker { process, url, dir }
    }

    fn launch(dir: &Path) -> (Process, String) {
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(dir.join("log"))
            .expect("a log");
        let mut command = ottla(&["connect", "worker.properties"]);
        let (process, url) = Process::try_start(
            command
                .current_dir(dir)
                .env("KAFKA_LOG", "info")
                .stderr(log),
            "connect ready on ",
        );

        (
            process,
            url.unwrap_or_else(|| {
                panic!(
                    "the worker is not ready:\n{}",
                    lines_of(&dir.join("log")).join("\n")
                )
            }),
        )
    }

    /// Ends the worker with a signal, such as `Signal::KILL`, and starts it again.
    pub(crate) fn restart(&mut self, signal: Signal) {
        self.process.end(signal);
        (self.process, self.url) = Worker::launch(self.dir.path());
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    /// Returns the status and the body of the response. A body that is not JSON becomes a string.
    pub(crate) fn call(&self, method: &str, path: &str, body: Option<&Value>) -> (u16, Value) {
        http(&self.url, method, path, &[], body).expect("a response")
    }

    /// Sends a request that must succeed, retrying during rebalances. Returns the response body.
    pub(crate) fn ask(&self, method: &str, path: &str, body: Option<&Value>) -> Value {
        let is_final = |(status, body): &(u16, Value)| {
            *status != 409 || body.to_string().contains("already exists")
        };
        let (status, body) = eventually("the rebalance ends", || {
            Some(self.call(method, path, body)).filter(is_final)
        });
        assert!(
            (200..300).contains(&status),
            "{method} {path}: {status} {body}"
        );
        body
    }

    pub(crate) fn get(&self, path: &str) -> Value {
        self.ask("GET", path, None)
    }

    pub(crate) fn put(&self, name: &str, config: &Value) {
        self.ask("PUT", &format!("/connectors/{name}/config"), Some(config));
    }

    pub(crate) fn wait_for_status(&self, name: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let began = Instant::now();
        eventually(name, || {
            let (code, status) = self.call("GET", &format!("/connectors/{name}/status"), None);
            assert!(
                began.elapsed() < TIMEOUT / 2,
                "the status of {name} stays {status}"
            );
            (code == 200 && condition(&status)).then_some(status)
        })
    }

    pub(crate) fn wait_for_state(&self, name: &str, state: &str, tasks: usize) -> Value {
        let has_tasks =
            |all: &Vec<Value>| all.len() == tasks && all.iter().all(|task| task["state"] == state);
        self.wait_for_status(name, |status| {
            status["connector"]["state"] == state
                && status["tasks"].as_array().is_some_and(has_tasks)
        })
    }

    /// Waits until the first task of a connector has failed, and returns its trace.
    pub(crate) fn wait_for_failure(&self, name: &str) -> String {
        let status = self.wait_for_status(name, |status| status["tasks"][0]["state"] == "FAILED");
        status["tasks"][0]["trace"]
            .as_str()
            .expect("a trace")
            .to_owned()
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _ = writeln!(
                std::io::stderr(),
                "The log of {}:\n{}",
                self.url,
                self.log()
            );
        }
    }
}

/// Returns the value of a worker's metric, such as `task_failures_total{connector="c",task="0"}`.
pub(crate) fn metric(url: &str, series: &str) -> Option<f64> {
    let (_, text) = http(url, "GET", "/metrics", &[], None)?;
    text.as_str()?.lines().find_map(|line| {
        line.strip_prefix("kafka_connect_")?
            .strip_prefix(series)?
            .trim()
            .parse()
            .ok()
    })
}

pub(crate) fn lines_of(file: &Path) -> Vec<String> {
    std::fs::read_to_string(file)
        .unwrap_or_default()
        .lines()
        .map(str::to_owned)
        .collect()
}

pub(crate) fn wait_for_lines(file: &Path, count: usize) -> Vec<String> {
    eventually(format!("{} has {count} lines", file.display()), || {
        Some(lines_of(file)).filter(|lines| lines.len() >= count)
    })
}
