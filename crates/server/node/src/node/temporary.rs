//! An in-process broker for tests.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;

use ottla_control_plane::config::BrokerConfig;
use ottla_wire::common::clock::SystemClock;
use ottla_wire::internal::Collect;
use tokio::sync::oneshot;
use tracing::error;

use super::server::Server;

/// A broker for a test: a cluster of one node on a free port of 127.0.0.1, with its data in a
/// temporary directory. Dropping it stops the broker and removes that directory.
///
/// The broker has its own runtime, so the test may use any runtime or none. Starting and dropping
/// it block the calling thread.
#[derive(Debug)]
pub struct TemporaryBroker {
    address: String,
    /// Dropping the sender stops the broker, which ends the thread.
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl TemporaryBroker {
    /// Starts a broker, and returns when it serves clients. As with `ottla serve`, a group's first
    /// consumer does not wait for others.
    pub fn start() -> io::Result<TemporaryBroker> {
        TemporaryBroker::start_with(&[])
    }

    /// Starts a broker with additional `server.properties` settings. They may override `listeners`,
    /// and may set `log.dirs` or `log.dir` to a directory that is kept on drop.
    pub fn start_with(properties: &[(&str, &str)]) -> io::Result<TemporaryBroker> {
        let directory = tempfile::Builder::new().prefix("ottla-").tempdir()?;
        let path = directory.path().display().to_string();
        // Use `log.dir` for the default, so that the caller can override it with `log.dir` or
        // `log.dirs`.
        let defaults = [
            ("listeners", "PLAINTEXT://127.0.0.1:0"),
            ("log.dir", path.as_str()),
            ("group.initial.rebalance.delay.ms", "0"),
        ];
        let properties: BTreeMap<String, String> = defaults
            .iter()
            .chain(properties)
            .map(|&(name, value)| (name.to_owned(), value.to_owned()))
            .collect_map();
        let config = BrokerConfig::from_properties(&properties)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;

        let (started, start) = mpsc::channel();
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::Builder::new()
            .name("temporary-broker".to_owned())
            .spawn(move || {
                let outcome = run(config, &started, stopped);
                drop(directory);
                if let Err(error) = outcome {
                    let _ = started.send(Err(error));
                }
            })?;
        let address = start
            .recv()
            .map_err(|_| io::Error::other("the broker panicked while it started"))??;
        Ok(TemporaryBroker {
            address,
            running: Some((stop, thread)),
        })
    }

    /// Returns the `host:port` for a client's `bootstrap.servers`.
    pub fn address(&self) -> &str {
        &self.address
    }
}

impl Drop for TemporaryBroker {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            // Ignore the result, because a panic in the broker thread was already printed.
            let _ = thread.join();
        }
    }
}

/// Starts a node, sends its address, and serves until `stopped`. Releases all files on return.
fn run(
    config: BrokerConfig,
    started: &mpsc::Sender<io::Result<String>>,
    stopped: oneshot::Receiver<()>,
) -> io::Result<()> {
    // Heavy appends call `block_in_place`, which panics in the single thread of a `#[tokio::test]`.
    // Two workers are enough for a test, and many tests run at once.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let server = Server::start(Arc::new(config), SystemClock::shared(), Arc::default())
            .await
            .map_err(io::Error::other)?;
        let _ = started.send(Ok(server.address().to_owned()));
        tokio::select! {
            reason = server.failed() => error!("{reason}"),
            _ = stopped => {}
        }
        server.shutdown().await;
        Ok(())
    })
}
