//! End-to-end tests of the Schema Registry and its tools. This file has the shared fixtures.

mod client;
mod console;
mod decoding;
mod leaders;
mod rules;
mod running;
mod schemas;
mod serializers;
mod subjects;

use std::process::{Command, Stdio};

use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::broker::Broker;
use test_support::http::http;
use test_support::process::Process;
use test_support::programs::program;

pub(crate) fn start() -> (Broker, Registry) {
    let broker = Broker::start();
    let registry = Registry::start(&broker, &[]);
    (broker, registry)
}

pub(crate) struct Registry {
    process: Process,
    pub(crate) url: String,
}

impl Registry {
    /// Starts a registry on a free port. `properties` are `KEY=VALUE`, and may name other
    /// listeners.
    pub(crate) fn start(broker: &Broker, properties: &[&str]) -> Registry {
        Registry::start_command(&mut command(&broker.address.to_string(), properties))
    }

    /// Runs `command` and waits until it reports that the registry is ready.
    pub(crate) fn start_command(command: &mut Command) -> Registry {
        let (process, url) = Process::start(command, "schema-registry ready on ");
        Registry { process, url }
    }

    /// Returns the status and the body of the response. A body that is not JSON becomes a string.
    pub(crate) fn call(&self, method: &str, path: &str, body: Option<&Value>) -> (u16, Value) {
        http(&self.url, method, path, &[], body).expect("a response")
    }

    pub(crate) fn get(&self, path: &str) -> Value {
        let (status, body) = self.call("GET", path, None);
        assert_eq!(status, 200, "GET {path}: {body}");
        body
    }

    /// Registers a schema of the type `AVRO`, `PROTOBUF` or `JSON`, and returns its id.
    pub(crate) fn register(&self, subject: &str, schema_type: &str, schema: &str) -> i64 {
        let request = json!({"schemaType": schema_type, "schema": schema});
        let (status, body) = self.call(
            "POST",
            &format!("/subjects/{subject}/versions"),
            Some(&request),
        );
        assert_eq!(status, 200, "{subject}: {body}");
        body["id"].as_i64().expect("an id")
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    pub(crate) fn terminate(mut self) -> Option<i32> {
        self.process.end(Signal::TERM)
    }
}

/// Builds an `ottla schema-registry` command on a free port, with stderr silenced.
pub(crate) fn command(bootstrap_server: &str, properties: &[&str]) -> Command {
    let mut command = program("ottla");
    command.args([
        "schema-registry",
        "--bootstrap-server",
        bootstrap_server,
        "--listeners",
        "http://127.0.0.1:0",
    ]);
    command.args(
        properties
            .iter()
            .flat_map(|property| ["--override", *property]),
    );
    command
        .env("KAFKA_LOG", "off")
        .env_remove("SCHEMA_REGISTRY_OPTS")
        .stdin(Stdio::null());
    command
}
