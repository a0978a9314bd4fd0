//! An in-process broker for tests.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::{fmt, io};

use ottla_control_plane::config::BrokerConfig;
use tempfile::TempDir;
use tokio::sync::oneshot;
use tracing::error;

use super::server::Server;
use super::startup_topics::StartupTopics;

/// The `host:port` for clients, and that of each listener by its name.
type Addresses = (String, BTreeMap<String, String>);

/// A broker for a test: a cluster of one node on a free port of 127.0.0.1, with its data in a
/// temporary directory. Dropping it stops the broker and removes that directory.
///
/// It does not wait for the disk before it acknowledges a record.
///
/// The broker has its own runtime, so the test may use any runtime or none. Starting, restarting
/// and dropping it block the calling thread.
pub struct TemporaryBroker {
    address: String,
    /// The settings of the next start. `listeners` has the ports that the first start picked.
    properties: BTreeMap<String, String>,
    /// Dropping the sender stops the broker, which ends the thread.
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
    _directory: TempDir,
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
        TemporaryBroker::start_with_topics(properties, &[])
    }

    /// Starts a broker as [`start_with`](Self::start_with) does, and returns when these topics
    /// exist. Each is a name and a number of partitions.
    pub fn start_with_topics(
        properties: &[(&str, &str)],
        topics: &[(&str, i32)],
    ) -> io::Result<TemporaryBroker> {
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
            .collect();

        let mut broker = TemporaryBroker {
            address: String::new(),
            properties,
            running: None,
            _directory: directory,
        };
        broker.launch(StartupTopics::with_one_replica(topics))?;
        Ok(broker)
    }

    /// Returns the `host:port` for a client's `bootstrap.servers`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Shuts the broker down and starts it again, with its data and on the same port. Returns when
    /// it serves clients.
    pub fn restart(&mut self) -> io::Result<()> {
        self.stop();
        self.launch(StartupTopics::default())
    }

    fn launch(&mut self, topics: StartupTopics) -> io::Result<()> {
        let config = BrokerConfig::from_properties(&self.properties)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?
            .ephemeral();

        let (addresses_sender, addresses_receiver) = mpsc::channel();
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::Builder::new()
            .name("temporary-broker".to_owned())
            .spawn(move || {
                if let Err(error) = run(config, &topics, &addresses_sender, stopped) {
                    let _ = addresses_sender.send(Err(error));
                }
            })?;
        self.running = Some((stop, thread));

        let (address, by_listener) = addresses_receiver
            .recv()
            .map_err(|_| io::Error::other("the broker panicked while it started"))??;
        self.address = address;
        if let Some(listeners) = self.properties.get_mut("listeners") {
            let fixed: Vec<String> = listeners
                .split(',')
                .map(|listener| {
                    with_picked_port(listener, &by_listener).unwrap_or_else(|| listener.to_owned())
                })
                .collect();
            *listeners = fixed.join(",");
        }
        Ok(())
    }

    fn stop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            // Ignore the result, because a panic in the broker thread was already printed.
            let _ = thread.join();
        }
    }
}

impl Drop for TemporaryBroker {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Leaves out the properties, which may hold passwords.
impl fmt::Debug for TemporaryBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TemporaryBroker({})", self.address)
    }
}

/// Replaces the 0 in `NAME://HOST:0` with the listener's port. Returns `None` for any other port.
fn with_picked_port(listener: &str, addresses: &BTreeMap<String, String>) -> Option<String> {
    let without_port = listener.trim().strip_suffix(":0")?;
    let (name, _) = without_port.split_once("://")?;
    let (_, port) = addresses.get(&name.to_uppercase())?.rsplit_once(':')?;
    Some(format!("{without_port}:{port}"))
}

/// Starts a node, sends its addresses, and serves until `stopped`. Releases all files on return.
fn run(
    config: BrokerConfig,
    topics: &StartupTopics,
    started: &mpsc::Sender<io::Result<Addresses>>,
    stopped: oneshot::Receiver<()>,
) -> io::Result<()> {
    // The 256 files that macOS grants by default are too few for several tests at once. A usual
    // limit stays, because it belongs to the application.
    if ottla_sys::limits::open_files() < 1024 {
        ottla_sys::limits::raise_open_files();
    }

    // Heavy appends call `block_in_place`, which panics in the single thread of a `#[tokio::test]`.
    // Two workers are enough for a test, and many tests run at once.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let server = Server::start_with_topics(Arc::new(config), topics)
            .await
            .map_err(io::Error::other)?;

        let created = server.wait_for_topics(topics).await;
        if created.is_ok() {
            let _ = started.send(Ok((server.address().to_owned(), server.addresses.clone())));
            tokio::select! {
                reason = server.failed() => error!("{reason}"),
                _ = stopped => {}
            }
        }
        server.shutdown().await;
        created.map_err(io::Error::other)
    })
}
