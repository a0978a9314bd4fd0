//! Tests that the services load release a6ca858b's data, and that commands and routes still match.
//!
//! The format of `tests/released/a6ca858b/script.txt` is described in its header. The Streams file
//! in `services/state` has counts that its changelog lacks, so seeing them proves it was loaded.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use test_support::broker::command;
use test_support::programs;
use test_support::wait::wait_until;

use super::{OPENINGS, copy_of, stored};

const SERVICES: [&str; 3] = ["schema-registry", "connect", "sql"];

/// A node with its services. Dropping it closes their stdin, which stops them.
pub(super) struct Node<'a> {
    child: Child,
    folder: &'a Path,
    /// Service URLs by name, parsed from the `NAME ready on URL` lines.
    pub(super) urls: BTreeMap<String, String>,
}

impl Node<'_> {
    pub(super) fn start(folder: &Path) -> Node<'_> {
        let mut serve = command(&[
            "--data",
            "data",
            "--listen",
            "127.0.0.1:0",
            "--until-stdin-ends",
        ]);

        serve.args(
            folder
                .join("server.properties")
                .exists()
                .then_some("server.properties"),
        );
        serve.args([
            "--with",
            &SERVICES.map(|name| format!("{name}=127.0.0.1:0")).join(","),
        ]);
        serve.args(
            std::fs::read_to_string(folder.join("services.options"))
                .expect("text")
                .lines(),
        );

        let mut child = serve
            .current_dir(folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("it starts");
        let lines = BufReader::new(child.stdout.as_mut().expect("a pipe"))
            .lines()
            .map_while(Result::ok);
        let ready = lines.filter_map(|line| {
            let (name, rest) = line.split_once(" ready on ")?;
            Some((name.to_owned(), rest.split(' ').next()?.to_owned()))
        });
        let urls: BTreeMap<_, _> = ready.take(1 + SERVICES.len()).collect();
        assert_eq!(
            urls.len(),
            1 + SERVICES.len(),
            "the node has ended after {urls:?}"
        );

        Node {
            child,
            folder,
            urls,
        }
    }

    pub(super) fn stop(mut self) {
        // `wait` closes stdin first, which stops the node.
        assert_eq!(self.child.wait().expect("it ends").code(), Some(0));
    }

    /// Runs a shell command and compares its output with `expected`.
    fn run(&self, line: &str, expected: &str) -> Result<(), String> {
        let mut shell = Command::new("sh");
        shell
            .args(["-c", line])
            .current_dir(self.folder)
            .env_clear()
            .env("HOME", self.folder)
            .env("TMPDIR", self.folder);

        shell.env(
            "PATH",
            format!(
                "{}:{}",
                programs::directory().display(),
                std::env::var("PATH").expect("a path")
            ),
        );

        let variables = ["KAFKA_SCHEMA_REGISTRY_URL", "KAFKA_CONNECT_URL", "KSQL_URL"];
        shell.envs(
            variables
                .into_iter()
                .zip(SERVICES.map(|name| &self.urls[name])),
        );

        let output = shell
            .env("KAFKA_BOOTSTRAP_SERVERS", &self.urls["ottla"])
            .output()
            .expect("it runs");
        if output.status.success() && output.stdout == expected.as_bytes() {
            Ok(())
        } else {
            Err(format!("{output:?}"))
        }
    }

    /// Sends `SERVICE METHOD PATH [BODY]`, and compares the response with `STATUS JSON`.
    fn ask(&self, line: &str, expected: &str) -> Result<(), String> {
        let mut parts = line.splitn(4, ' ');
        let [service, method, path, body] =
            std::array::from_fn(|_| parts.next().unwrap_or_default());
        let address = self.urls[service].trim_start_matches("http://");
        let mut stream = TcpStream::connect(address).expect("a connection");
        // Use HTTP/1.0, so that the response is not chunked and ends when the connection closes.
        let headers = format!(
            "Host: {address}\r\nAccept: application/json\r\nContent-Type: application/json"
        );
        write!(
            stream,
            "{method} {path} HTTP/1.0\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .expect("sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");

        let (status, json) = expected.split_once(' ').expect("a status and JSON");
        let (head, body) = response.split_once("\r\n\r\n").expect("a head");
        let found = serde_json::from_str(body).unwrap_or_default();
        let is_same = head.split(' ').nth(1) == Some(status)
            && extends(&found, &serde_json::from_str(json).expect("JSON"));
        if is_same { Ok(()) } else { Err(response) }
    }

    pub(super) fn play(&self, script: &str) {
        let mut lines = script
            .split_inclusive('\n')
            .filter(|line| !line.starts_with('#'))
            .peekable();
        while let Some(line) = lines.next() {
            let expected: String =
                std::iter::from_fn(|| lines.next_if(|line| !line.starts_with(['$', '>'])))
                    .collect();
            let (mark, rest) = line.trim_end().split_once(' ').expect("a mark");
            let answer = || {
                if mark.starts_with('$') {
                    self.run(rest, &expected)
                } else {
                    self.ask(rest, &expected)
                }
            };

            let difference =
                |found| format!("{line}the release answered:\n{expected}\nand now:\n{found}");
            if mark.ends_with('?') {
                wait_until(
                    std::fmt::from_fn(|f| {
                        f.write_str(&difference(answer().err().unwrap_or_default()))
                    }),
                    || answer().is_ok(),
                );
            } else if let Err(found) = answer() {
                panic!("{}", difference(found));
            }
        }
    }
}

impl Drop for Node<'_> {
    fn drop(&mut self) {
        let _ = self.child.wait();
    }
}

/// Returns whether `found` equals `released`, ignoring extra object fields.
fn extends(found: &Value, released: &Value) -> bool {
    match (found, released) {
        (Value::Object(found), Value::Object(released)) => released
            .iter()
            .all(|(key, value)| found.get(key).is_some_and(|found| extends(found, value))),
        (Value::Array(found), Value::Array(released)) => {
            found.len() == released.len()
                && found
                    .iter()
                    .zip(released)
                    .all(|(found, value)| extends(found, value))
        }
        _ => found == released,
    }
}

#[test]
fn the_services_of_a6ca858b_open_whole_and_its_script_gets_the_same_answers() {
    let (_keep, folder) = copy_of("a6ca858b/services");
    let script = std::fs::read_to_string(stored("a6ca858b/script.txt")).expect("text");
    let (reads, changes) = script
        .split_once("# The rest changes the state.\n")
        .expect("two parts");
    for opening in 1..=OPENINGS {
        let node = Node::start(&folder);
        node.play(reads);
        if opening == OPENINGS {
            node.play(changes);
        }
        node.stop();
    }
}
