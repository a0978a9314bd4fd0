//! Runs a broker as a child process.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;

use crate::connection::Connection;
use crate::process::Process;
use crate::programs::ottla;

/// A running `ottla serve`, which is killed when it is dropped.
pub struct Broker {
    pub process: Process,
    pub address: SocketAddr,
    /// The broker's "ready" output line.
    pub ready: String,
}

/// Turns off the sync with which the only in-sync replica acknowledges `acks=all`.
pub const NO_SYNCS: &str = "log.flush.interval.messages=9223372036854775807";

impl Broker {
    /// Starts a broker with a temporary directory of its own.
    pub fn start() -> Broker {
        Broker::start_with(&["--ephemeral"])
    }

    /// Starts a broker on a directory that outlives it.
    pub fn start_in(dir: &Path) -> Broker {
        Broker::start_with(&["--data", &dir.display().to_string(), "--override", NO_SYNCS])
    }

    /// Starts a broker on a free port, with these options.
    pub fn start_with(options: &[&str]) -> Broker {
        Broker::start_command(command(options).args(["--listen", "127.0.0.1:0"]))
    }

    /// Starts a temporary broker with these properties, each as `KEY=VALUE`.
    pub fn with_properties<'a>(properties: impl IntoIterator<Item = &'a &'a str>) -> Broker {
        let overrides = properties
            .into_iter()
            .flat_map(|property| ["--override", property]);
        Broker::start_with(
            &["--ephemeral"]
                .into_iter()
                .chain(overrides)
                .collect::<Vec<_>>(),
        )
    }

    /// Runs `command`, and waits until its broker serves clients.
    #[track_caller]
    pub fn start_command(command: &mut Command) -> Broker {
        const READY: &str = " ready on ";
        let (process, address) = Process::start(command, READY);
        let ready = process.line_with(READY).expect("it was printed");
        Broker {
            process,
            address: address
                .parse()
                .unwrap_or_else(|_| panic!("no address in {ready:?}")),
            ready,
        }
    }

    pub fn connect(&self) -> Connection {
        Connection::open(self.address)
    }

    /// Returns a field of `/proc/PID/status`.
    #[cfg(target_os = "linux")]
    fn status(&self, field: &str) -> String {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id()))
            .expect("it runs");
        status
            .split_whitespace()
            .skip_while(|word| *word != field)
            .nth(1)
            .expect("the field")
            .to_owned()
    }

    #[cfg(target_os = "linux")]
    pub fn peak_memory_mb(&self) -> u64 {
        self.status("VmHWM:").parse::<u64>().expect("a number") / 1024
    }

    #[cfg(target_os = "linux")]
    pub fn anonymous_memory_mb(&self) -> u64 {
        self.status("RssAnon:").parse::<u64>().expect("a number") / 1024
    }

    /// Returns whether the kernel discards SIGHUP for this process.
    #[cfg(target_os = "linux")]
    pub fn ignores_hang_up(&self) -> bool {
        u64::from_str_radix(&self.status("SigIgn:"), 16).expect("a mask") & 1 != 0
    }

    /// Kills the broker with SIGKILL, so that it cannot flush anything.
    pub fn kill(mut self) {
        self.process.end(Signal::KILL);
    }

    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Sends SIGTERM, and returns the exit code.
    pub fn terminate(mut self) -> Option<i32> {
        self.process.end(Signal::TERM)
    }
}

/// Returns `ottla serve` with these options. It logs only errors.
pub fn command(options: &[&str]) -> Command {
    let mut command = ottla(&["serve"]);
    command.args(options).env("KAFKA_LOG", "error");
    command
}
