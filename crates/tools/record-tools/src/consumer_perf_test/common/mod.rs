//! What `kafka-consumer-perf-test` and `kafka-share-consumer-perf-test` share: the runtime, the
//! counts, and the messages and exit codes of a test that fails.

pub(crate) mod options;

use std::io::{self, Write};
use std::time::Duration;

use anyhow::Context;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::session::Session;
use ottla_cli::signals::Signals;
use ottla_client_core::ClientError;
use ottla_wire::protocol::error_code::ErrorCode;

pub(crate) const POLL_TIMEOUT: Duration = Duration::from_millis(100);
const MIB: f64 = 1_048_576.0;

/// Runs a test on this thread, while `worker_threads` other threads run its tasks.
pub(crate) fn run(
    worker_threads: usize,
    test: impl AsyncFnOnce(&mut Signals) -> anyhow::Result<Exit>,
) -> anyhow::Result<Exit> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(worker_threads)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;

    let result = runtime.block_on(async {
        let mut signals = Signals::listen().context("cannot listen for signals")?;
        test(&mut signals).await
    });

    runtime.shutdown_background();
    result
}

/// The number and the size of the records that were read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Count {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
}

impl Count {
    pub(crate) fn since(self, before: Count) -> Count {
        Count {
            records: self.records - before.records,
            bytes: self.bytes - before.bytes,
        }
    }

    pub(crate) fn mebibytes(self) -> f64 {
        self.bytes as f64 / MIB
    }

    /// Returns mebibytes and records per second.
    pub(crate) fn rates(self, elapsed: Duration) -> (f64, f64) {
        let seconds = elapsed.as_secs_f64();
        (self.mebibytes() / seconds, self.records as f64 / seconds)
    }
}

/// Explains why the lookup of the topic has failed.
pub(crate) fn topic_error(topic: &str, error: anyhow::Error) -> anyhow::Error {
    let code = ErrorCode::UnknownTopicOrPartition;
    match error.downcast_ref::<ClientError>() {
        Some(cause) if cause.is(code) => Failure::new(format!("topic '{topic}' does not exist"))
            .with_code(code)
            .into(),
        _ => error.context(format!("topic '{topic}'")),
    }
}

pub(crate) fn print_timeout_warning(session: &mut Session, timeout: Duration) -> io::Result<()> {
    writeln!(
        session.out,
        "WARNING: Exiting before consuming the expected number of records: timeout ({} ms) \
         exceeded. You can use the --timeout option to increase the timeout.",
        timeout.as_millis()
    )
}

/// Returns the exit code of a test.
pub(crate) fn exit_code(
    limits: &options::Limits,
    interrupted: Option<Exit>,
    timed_out: bool,
) -> Exit {
    match interrupted {
        Some(exit) => exit,
        None if timed_out && limits.requires_records => Exit::FAILURE,
        None => Exit::SUCCESS,
    }
}
