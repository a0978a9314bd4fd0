//! Runs a stored node with the Schema Registry, Connect and SQL, and the tools against it.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use test_support::broker::command;
use test_support::programs;
use test_support::wait::wait_until;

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

    /// Runs a shell command in the node's folder. Variables name the node and its services.
    fn shell(&self, line: &str) -> Output {
        let path = std::env::var("PATH").expect("a path");
        let variables = ["KAFKA_SCHEMA_REGISTRY_URL", "KAFKA_CONNECT_URL", "KSQL_URL"];

        Command::new("sh")
            .args(["-c", line])
            .current_dir(self.folder)
            .env_clear()
            .env("HOME", self.folder)
            .env("TMPDIR", self.folder)
            .env(
                "PATH",
                format!("{}:{path}", programs::directory().display()),
            )
            .env("KAFKA_BOOTSTRAP_SERVERS", &self.urls["ottla"])
            .envs(
                variables
                    .into_iter()
                    .zip(SERVICES.map(|name| &self.urls[name])),
            )
            .output()
            .expect("it runs")
    }

    /// Runs a shell command that must succeed, and returns its standard output.
    #[track_caller]
    pub(super) fn run(&self, line: &str) -> String {
        let output = self.shell(line);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    /// Repeats a shell command until it succeeds and prints `expected`.
    #[track_caller]
    pub(super) fn await_output(&self, line: &str, expected: &str) {
        let difference = std::fmt::from_fn(|f| {
            write!(f, "{line} prints {expected:?}, not {:?}", self.shell(line))
        });

        wait_until(difference, || {
            let output = self.shell(line);
            output.status.success() && output.stdout == expected.as_bytes()
        });
    }
}

impl Drop for Node<'_> {
    fn drop(&mut self) {
        let _ = self.child.wait();
    }
}
