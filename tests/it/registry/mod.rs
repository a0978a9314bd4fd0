//! The Schema Registry and its tools, as real processes. This file has what the tests share.

mod client;
mod console;
mod leaders;
mod rules;
mod running;
mod schemas;
mod serializers;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::broker::Broker;

/// Long enough that only a hang reaches it.
const PATIENCE: Duration = Duration::from_secs(60);

/// Starts a broker, and a registry on it. Both are killed when they are dropped.
pub(crate) fn start() -> (Broker, Registry) {
    let broker = Broker::start();
    let registry = Registry::start(&broker, &[]);
    (broker, registry)
}

/// A running registry, killed when dropped.
pub(crate) struct Registry {
    child: Child,
    /// Such as `http://127.0.0.1:40123`.
    pub(crate) url: String,
}

impl Registry {
    /// Starts a registry on a free port. `properties` are `KEY=VALUE`, and may name other listeners.
    pub(crate) fn start(broker: &Broker, properties: &[&str]) -> Registry {
        Registry::start_command(&mut command(&broker.address.to_string(), properties))
    }

    /// Runs a command, and waits for the line that says that its registry is ready.
    pub(crate) fn start_command(command: &mut Command) -> Registry {
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the registry starts");
        let stdout = child.stdout.take().expect("a piped stdout");
        let mut registry = Registry { child, url: String::new() };
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if let Some(rest) = line.strip_prefix("schema-registry ready on ") {
                    let _ = sender.send(rest.split([' ', ',']).next().unwrap_or_default().to_owned());
                }
            }
        });
        registry.url = receiver.recv_timeout(PATIENCE).expect("the registry says that it is ready");
        registry
    }

    /// Returns the status and the body of the response. A body that is not JSON becomes a string.
    pub(crate) fn call(&self, method: &str, path: &str, body: Option<&Value>) -> (u16, Value) {
        http(&self.url, method, path, &[], body).expect("a response")
    }

    /// Returns the body of a response that must have the status 200.
    pub(crate) fn get(&self, path: &str) -> Value {
        let (status, body) = self.call("GET", path, None);
        assert_eq!(status, 200, "GET {path}: {body}");
        body
    }

    /// Registers a schema of the type `AVRO`, `PROTOBUF` or `JSON`, and returns its id.
    pub(crate) fn register(&self, subject: &str, schema_type: &str, schema: &str) -> i64 {
        let request = json!({"schemaType": schema_type, "schema": schema});
        let (status, body) = self.call("POST", &format!("/subjects/{subject}/versions"), Some(&request));
        assert_eq!(status, 200, "{subject}: {body}");
        body["id"].as_i64().expect("an id")
    }

    pub(crate) fn signal(&self, signal: Signal) {
        crate::broker::send_signal(&self.child, signal);
    }

    /// Sends SIGTERM, and returns the exit code.
    pub(crate) fn terminate(mut self) -> Option<i32> {
        self.signal(Signal::TERM);
        self.child.wait().expect("ended").code()
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns `ottla schema-registry` on a free port with these properties, quiet on standard error.
pub(crate) fn command(bootstrap_server: &str, properties: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    command.args(["schema-registry", "--bootstrap-server", bootstrap_server, "--listeners", "http://127.0.0.1:0"]);
    command.args(properties.iter().flat_map(|property| ["--override", *property]));
    command.env("KAFKA_LOG", "off").env_remove("SCHEMA_REGISTRY_OPTS").stdin(Stdio::null());
    command
}

/// Sends one request without TLS. `headers` are whole lines, such as `Accept: */*`. Returns `None`
/// if no response arrives.
pub(crate) fn http(url: &str, method: &str, path: &str, headers: &[&str], body: Option<&Value>) -> Option<(u16, Value)> {
    let address = url.split_once("://")?.1;
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).ok()?;
    let body = body.map(Value::to_string).unwrap_or_default();
    let own = format!("Host: {address}\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    let headers = [&[own.as_str()], headers].concat().join("\r\n");
    stream.write_all(format!("{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, serde_json::from_str(body).unwrap_or_else(|_| json!(body))))
}

/// Waits until `attempt` returns something.
pub(crate) fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(result) = attempt() {
            return result;
        }
        assert!(began.elapsed() < PATIENCE, "waited too long until {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
