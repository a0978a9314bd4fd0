//! The child process that runs the broker, Schema Registry and SQL server for one test case.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

pub(super) const SERVICE_ID: &str = "default_";
/// How long the process may take to delete its data before it is killed.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(4);

const OVERRIDES: [&str; 7] = [
    "auto.create.topics.enable=false",
    "sql.ksql.streams.processing.guarantee=exactly_once_v2",
    "sql.ksql.streams.commit.interval.ms=50",
    "sql.ksql.streams.statestore.cache.max.bytes=0",
    "sql.ksql.streams.auto.offset.reset=earliest",
    "sql.ksql.query.pull.table.scan.enabled=true",
    "sql.ksql.query.push.v2.enabled=true",
];

/// A child process on free loopback ports. It exits when its stdin closes, so also when this
/// process is killed.
pub(super) struct Server {
    process: Child,
    /// The server's last log line. Only warnings and errors are logged.
    last_line: Arc<Mutex<String>>,
    pub(super) broker: String,
    pub(super) registry: String,
    pub(super) sql: String,
}

impl Server {
    pub(super) fn start(program: &Path, deadline: Instant) -> Result<Server, String> {
        let mut command = Command::new(program);
        command.args([
            "serve",
            "--ephemeral",
            "--until-stdin-ends",
            "--listen",
            "127.0.0.1:0",
            "--with",
            "schema-registry",
            "--with",
            "sql",
        ]);

        command
            .args(OVERRIDES.iter().flat_map(|setting| ["--override", setting]))
            .env("KAFKA_LOG", "warn");
        let started = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let mut process = started
            .map_err(|error| format!("cannot start {} serve: {error}", program.display()))?;
        let output = process.stdout.take();
        let log = process.stderr.take();
        let mut server = Server {
            process,
            last_line: Arc::default(),
            broker: String::new(),
            registry: String::new(),
            sql: String::new(),
        };

        let (sender, lines) = mpsc::channel();
        let last_line = server.last_line.clone();
        let log = std::thread::spawn(move || {
            for line in log
                .into_iter()
                .flat_map(|log| BufReader::new(log).lines().map_while(Result::ok))
            {
                *last_line.lock() = line;
            }
        });

        std::thread::spawn(move || {
            output
                .into_iter()
                .flat_map(|output| BufReader::new(output).lines().map_while(Result::ok))
                .for_each(|line| drop(sender.send(line)));
            // Drain the log before the channel closes: it explains an early exit.
            drop(log.join());
        });

        while [&server.broker, &server.registry, &server.sql]
            .iter()
            .any(|address| address.is_empty())
        {
            let line = lines.recv_timeout(deadline.saturating_duration_since(Instant::now()));
            let line = line.map_err(|_| {
                format!("the temporary server did not start{}", server.log_suffix())
            })?;
            let Some((service, rest)) = line.split_once(" ready on ") else {
                continue;
            };

            let address = rest
                .split([' ', ','])
                .next()
                .unwrap_or_default()
                .trim_start_matches("http://")
                .to_owned();

            match service {
                "ottla" => server.broker = address,
                "schema-registry" => server.registry = address,
                "sql" => server.sql = address,
                _ => {}
            }
        }

        Ok(server)
    }

    /// Returns the server's last log line as a suffix for a failure message, or an empty string.
    pub(super) fn log_suffix(&self) -> String {
        let line = self.last_line.lock();
        if line.is_empty() {
            String::new()
        } else {
            format!(". The server's log ends: {line}")
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.process.stdin.take());
        let deadline = Instant::now() + STOP_TIMEOUT;
        while matches!(self.process.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(5));
        }
        // Errors are ignored, since the process may have exited already.
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
