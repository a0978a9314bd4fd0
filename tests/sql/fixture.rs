//! Shared test fixtures: a broker, SQL servers and a streaming HTTP/1.1 client.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::process::Process;
use test_support::programs::{self, output_of};
use test_support::wait::{TIMEOUT, eventually};

pub(crate) const CLICKS: &str = "CREATE STREAM clicks (name STRING KEY, n INT) WITH \
                                 (KAFKA_TOPIC='clicks', VALUE_FORMAT='JSON', PARTITIONS=4);";
pub(crate) const TOTALS: &str =
    "CREATE TABLE totals AS SELECT name, SUM(n) total FROM clicks GROUP BY name;";

/// Creating the default 50 partitions of each coordinator's topic would be much of a test's work.
pub(crate) const SMALL_INTERNAL_TOPICS: [&str; 2] = [
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=2",
];

/// Returns `ottla` with these arguments. It logs only warnings and errors.
pub(crate) fn ottla(words: &[&str]) -> Command {
    let mut command = programs::ottla(words);
    command.env("KAFKA_LOG", "warn");
    command
}

pub(crate) struct Broker {
    _process: Process,
    address: String,
    pub(crate) dir: TempDir,
}

impl Broker {
    /// Starts a broker that allows short group session timeouts.
    pub(crate) fn start() -> Broker {
        Broker::start_with(&[])
    }

    pub(crate) fn start_with(settings: &[&str]) -> Broker {
        let short_sessions = [
            "group.streams.min.session.timeout.ms=100",
            "group.streams.min.heartbeat.interval.ms=10",
        ];
        let broker = test_support::broker::Broker::with_properties(
            short_sessions
                .iter()
                .chain(settings)
                .chain(&SMALL_INTERNAL_TOPICS),
        );
        Broker {
            address: broker.address.to_string(),
            _process: broker.process,
            dir: tempfile::tempdir().unwrap(),
        }
    }

    /// Runs a tool on this broker with `input`, and returns its output.
    pub(crate) fn tool(&self, words: &str, input: &str) -> String {
        let mut command = ottla(&words.split(' ').collect::<Vec<_>>());
        output_of(
            command
                .args(["--bootstrap-server", &self.address])
                .stdin(programs::input(input.as_bytes())),
        )
    }

    pub(crate) fn server_command(&self, properties: &[&str]) -> Command {
        let mut command = ottla(&[
            "sql",
            "server",
            "--bootstrap-server",
            &self.address,
            "--listeners",
            "http://127.0.0.1:0",
        ]);

        let state = format!(
            "ksql.streams.state.dir={}",
            self.dir.path().join("state").display()
        );
        let quick = [
            &state,
            "ksql.connect.url=",
            "commit.interval.ms=20",
            "auto.offset.reset=earliest",
            "ksql.query.retry.backoff.initial.ms=20",
        ];

        command.args(
            quick
                .iter()
                .chain(properties)
                .flat_map(|property| ["--override", property]),
        );
        command
    }

    pub(crate) fn server(&self, properties: &[&str]) -> Server {
        Server::start(&mut self.server_command(properties))
    }

    pub(crate) fn server_startup_error(&self, properties: &[&str]) -> String {
        let mut process = Process::spawn(
            self.server_command(properties)
                .arg("--until-stdin-ends")
                .stdin(Stdio::piped())
                .stderr(Stdio::piped()),
        );
        assert_ne!(process.wait_for_exit(), Some(0));
        std::io::read_to_string(process.stderr.take().unwrap()).unwrap()
    }
}

pub(crate) struct Server {
    pub(crate) process: Process,
    pub(crate) url: String,
}

/// A response whose body has not been read yet.
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) stream: BufReader<TcpStream>,
    /// The number of unread bytes in the body or current chunk.
    left: usize,
    is_chunked: bool,
}

impl Read for Reply {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        if self.left == 0 && self.is_chunked {
            let size = (&mut self.stream)
                .lines()
                .find(|line| !line.as_ref().is_ok_and(String::is_empty))
                .expect("a chunk")?;
            self.left = usize::from_str_radix(&size, 16).unwrap();
            self.is_chunked = self.left > 0;
        }
        let count = (&mut self.stream).take(self.left as u64).read(buffer)?;
        self.left -= count;
        Ok(count)
    }
}

impl Reply {
    pub(crate) fn text(self) -> String {
        std::io::read_to_string(self).unwrap()
    }

    pub(crate) fn json(self) -> Value {
        serde_json::from_str(&self.text()).unwrap()
    }

    /// Parses each line of the body as JSON as it arrives.
    pub(crate) fn lines(self) -> impl Iterator<Item = Value> {
        BufReader::new(self)
            .lines()
            .map(|line| serde_json::from_str(&line.unwrap()).unwrap())
    }
}

impl Server {
    pub(crate) fn start(command: &mut Command) -> Server {
        let (process, url) = Process::start(command, "sql ready on ");
        Server { process, url }
    }

    pub(crate) fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.url.trim_start_matches("http://")).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream
    }

    /// Sends a request that begins with `start`, such as `GET /info`.
    pub(crate) fn send(&self, start: &str, headers: &[&str], body: &str) -> Reply {
        let host = (!headers.iter().any(|header| header.starts_with("Host:")))
            .then_some("Host: localhost");
        let head: String = headers
            .iter()
            .copied()
            .chain(host)
            .flat_map(|header| [header, "\r\n"])
            .collect();
        let mut stream = BufReader::new(self.connect());

        stream
            .get_mut()
            .write_all(
                format!(
                    "{start} HTTP/1.1\r\n{head}Content-Length: {}\r\n\r\n{body}",
                    body.len()
                )
                .as_bytes(),
            )
            .unwrap();

        let head: Vec<_> = (&mut stream)
            .lines()
            .map(Result::unwrap)
            .take_while(|line| !line.is_empty())
            .collect();
        let left = head
            .iter()
            .find_map(|line| line.strip_prefix("content-length: "))
            .map_or(0, |length| length.parse().unwrap());
        Reply {
            status: head[0][9..12].parse().unwrap(),
            stream,
            left,
            is_chunked: head.iter().any(|line| line.ends_with("chunked")),
        }
    }

    pub(crate) fn get(&self, path: &str) -> Value {
        self.send(&format!("GET {path}"), &[], "").json()
    }

    pub(crate) fn try_run(&self, statements: &str) -> Result<Value, Value> {
        let reply = self.send(
            "POST /ksql",
            &[],
            &json!({ "ksql": statements }).to_string(),
        );
        if reply.status == 200 {
            Ok(reply.json())
        } else {
            Err(reply.json())
        }
    }

    /// Runs the statements and returns the last entity in the response.
    pub(crate) fn run(&self, statements: &str) -> Value {
        let entities = self
            .try_run(statements)
            .unwrap_or_else(|error| panic!("{error}"));
        entities
            .as_array()
            .unwrap()
            .last()
            .cloned()
            .unwrap_or_default()
    }

    pub(crate) fn refusal(&self, statements: &str) -> String {
        self.try_run(statements).expect_err(statements)["message"]
            .as_str()
            .unwrap()
            .to_owned()
    }

    pub(crate) fn query(&self, sql: &str) -> Reply {
        self.send(
            "POST /query-stream",
            &[],
            &json!({ "sql": sql }).to_string(),
        )
    }

    /// Runs a finite query, and returns its sorted rows or its error.
    pub(crate) fn rows(&self, sql: &str) -> Result<Value, Value> {
        let mut lines: Vec<_> = self.query(sql).lines().collect();
        if let Some(error) = lines.iter().find(|line| line["error_code"].is_number()) {
            return Err(error.clone());
        }
        lines.remove(0);
        lines.sort_by_key(Value::to_string);
        Ok(lines.into())
    }

    pub(crate) fn await_rows(&self, sql: &str, expected: &Value) {
        eventually(format!("{sql} to give {expected}"), || {
            self.rows(sql).ok().filter(|rows| rows == expected)
        });
    }

    /// Runs a SHOW statement, and returns `field` from each listed item.
    pub(crate) fn listed(&self, what: &str, field: &str) -> Value {
        self.run(&format!("SHOW {what};"))[what.rsplit(' ').next().unwrap()]
            .as_array()
            .unwrap()
            .iter()
            .map(|item| item[field].clone())
            .collect()
    }

    pub(crate) fn metric(&self, name: &str) -> f64 {
        let text = self.send("GET /metrics", &[], "").text();
        text.lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
            .unwrap_or_else(|| panic!("no {name} in {text}"))
    }
}
