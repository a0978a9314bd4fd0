//! End-to-end tests of the `ottla serve --with` services. This file has the shared fixtures.

mod every_command;
mod guards;
mod inherited;
#[cfg(target_os = "linux")]
mod processes;
mod rights;
mod schema_validation;
mod settings;
mod synced_topics;
mod users;

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use test_support::ports::free_address;
use test_support::process::Process;
use test_support::programs::program;
use test_support::wait::{TIMEOUT, eventually};

const SERVICES: [&str; 4] = ["schema-registry", "connect", "sql", "ui"];

/// A node with its services, killed when dropped.
struct Node {
    process: Process,
    dir: tempfile::TempDir,
    /// Service URLs by name, parsed from the `NAME ready on URL` lines, plus the `metrics` URL.
    urls: BTreeMap<String, String>,
}

impl Node {
    fn start(with: &str, more: &[&str]) -> Node {
        Node::start_with_command(program("ottla"), with, more)
    }

    /// Starts a node through `command`, whose last word is the ottla executable.
    fn start_with_command(mut command: Command, with: &str, more: &[&str]) -> Node {
        let dir = tempfile::tempdir().expect("a directory");
        let metrics = free_address();
        let file = |name: &str| std::fs::File::create(dir.path().join(name)).expect("a file");
        command
            .args(["serve", "--listen", "127.0.0.1:0", "--with", with, "--data"])
            .arg(dir.path().join("data"))
            .args(more);
        if !more.contains(&"--nodes") {
            command.args(["--override", &format!("metrics.listener={metrics}")]);
        }

        command
            .env("KAFKA_LOG", "info")
            .env("XDG_STATE_HOME", dir.path())
            .env("TMPDIR", dir.path());
        let process = Process::spawn(
            command
                .stdin(Stdio::piped())
                .stdout(file("out"))
                .stderr(file("log")),
        );
        let mut node = Node {
            process,
            dir,
            urls: BTreeMap::new(),
        };

        let wanted = 1 + if with == "all" {
            SERVICES.len()
        } else {
            with.split(',').count()
        };

        node.urls = eventually("all are ready", || {
            assert!(
                node.process.try_wait().expect("a state").is_none(),
                "{}",
                node.log()
            );
            let text = node.read("out");
            let lines = text
                .split_inclusive('\n')
                .filter_map(|line| line.strip_suffix('\n')?.split_once(" ready on "));
            let urls: BTreeMap<_, _> = lines
                .map(|(name, rest)| (name.to_owned(), rest.split(' ').next().unwrap().to_owned()))
                .collect();
            (urls.len() == wanted).then_some(urls)
        });

        node.urls
            .insert("metrics".to_owned(), format!("http://{metrics}"));
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn log(&self) -> String {
        self.read("log")
    }

    fn logs(&self, parts: &[&str]) {
        eventually(format!("the log has {parts:?}"), || {
            self.log()
                .lines()
                .find(|line| parts.iter().all(|part| line.contains(part)))
                .map(drop)
        });
    }

    fn address(&self, name: &str) -> &str {
        self.urls[name].split('/').nth(2).expect("a URL")
    }

    fn tool(&self, words: &[&str]) -> Output {
        let mut command = program("ottla");
        command
            .args(words)
            .args(["--bootstrap-server", &self.urls["ottla"]])
            .env("HOME", self.dir.path())
            .env_remove("KAFKA_CLI_COMPAT");
        command.stdin(Stdio::null()).output().expect("it runs")
    }

    /// Sends `METHOD PATH [BODY]` and header lines without TLS. Returns status and raw response.
    fn ask(&self, name: &str, request: &str, headers: &[&str]) -> Option<(u16, String)> {
        let mut parts = request.splitn(3, ' ');
        let address = self.address(name);
        let method = parts.next()?;
        let path = parts.next()?;
        let body = parts.next().unwrap_or_default();
        let has = |name: &str| headers.iter().any(|line| line.starts_with(name));
        let usual = [
            format!("Host: {address}"),
            format!("Content-Length: {}", body.len()),
            "Content-Type: application/json".to_owned(),
        ];
        let usual = usual
            .iter()
            .map(String::as_str)
            .filter(|line| !has(line.split(' ').next().unwrap()));
        let head: String = usual
            .chain(headers.iter().copied())
            .map(|line| format!("{line}\r\n"))
            .collect();

        let mut stream = TcpStream::connect(address).ok()?;
        let mut response = String::new();
        stream.set_read_timeout(Some(TIMEOUT)).ok()?;
        stream
            .write_all(
                format!("{method} {path} HTTP/1.1\r\nConnection: close\r\n{head}\r\n{body}")
                    .as_bytes(),
            )
            .ok()?;
        let _ = stream.read_to_string(&mut response);
        Some((response.split(' ').nth(1)?.parse().ok()?, response))
    }

    fn status(&self, name: &str, request: &str, headers: &[&str]) -> u16 {
        self.ask(name, request, headers)
            .unwrap_or_else(|| panic!("{name} does not answer {request}"))
            .0
    }
}

fn basic_auth_header(login: &str) -> String {
    format!("Basic {}", STANDARD.encode(login))
}
