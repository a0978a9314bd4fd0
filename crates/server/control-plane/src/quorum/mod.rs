//! Runs this node's metadata quorum replica: the I/O for [`ottla_log::raft`] and
//! [`ottla_controller`].
//!
//! One thread owns the metadata log and the Raft engine (`thread`). As a follower it replicates the
//! leader's log. As the leader it also runs the controller (`active.rs`), and commits the records
//! of all queued operations ([`ottla_controller::operation`]) with one fsync. A second thread, the
//! feed (`feed.rs`), publishes each new image before responding to local clients. Other nodes get
//! their responses on commit. Async tasks handle peer requests (`peers.rs`).
//!
//! How a node starts:
//! 1. [`ottla_log::metadata::format::format_if_new`] formats a new directory, and
//!    [`ottla_log::storage::log_dirs::LogDirs::open`] locks and checks the directories.
//! 2. [`Quorum::open`] recovers the log and loads the image.
//! 3. The node opens its listeners, so that the advertised ports are known.
//! 4. [`Quorum::start`] makes the only voter the leader, registers and unfences the broker, and
//!    publishes the first image. Any other node begins to look for the leader, or for votes.
//!
//! How a node stops:
//! 1. [`ControllerHandle::controlled_shutdown`] hands over the partitions.
//! 2. The node closes the partitions' logs.
//! 3. [`ControllerHandle::close`] gives up the quorum's leadership and closes the metadata log.
//! 4. The node writes the clean-shutdown file with [`ControllerHandle::broker_epoch`].
//!
//! Invariant: [`Quorum::open`] only reads the directory until it knows that this build can serve
//! the directory's content.
//!
//! Differs: the controller writes NoOpRecords only if other nodes replicate the log, because they
//! would cost an idle single node two fsyncs a second.

mod active;
mod cleaning;
mod committed_offset;
mod description;
mod event_log;
mod feed;
mod handle;
mod history;
mod messages;
mod metadata_log;
mod metrics_recorder;
mod peer_requests;
mod peers;
mod recovery;
pub mod refusal;
mod segments;
mod snapshot_files;
pub mod sole_node;
mod stored_state;
mod thread;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use self::active::{ControllerParameters, PeriodicTaskIntervals};
pub use self::description::{QuorumDescription, ReplicaDescription};
pub use self::handle::{ControllerHandle, QuorumLeader};
use self::history::History;
pub use self::messages::Address;
pub use self::messages::QuorumEpochRequest;
use self::metadata_log::MetadataLog;
pub use self::metadata_log::{METADATA_DIR, METADATA_TOPIC_ID, MetadataLogConfig};
pub use self::metrics_recorder::QuorumMetrics;
use self::peers::{PeerOptions, Peers};
pub use self::snapshot_files::SnapshotFileError;
pub use self::stored_state::StoredMetadata;
use ottla_client_core::nodes::NodeConnections;
use ottla_controller::replica_reports::intact_logs_field;
use ottla_controller::topic_policy::TopicPolicy;
use ottla_security::sasl::UserStore;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;

use self::stored_state::StoredQuorum;
use self::thread::{OpenedQuorum, QuorumThread};
use crate::controller_link::link::ControllerLink;
use crate::controller_link::recovery_heartbeats;
use crate::schema_validation::registry;
use ottla_controller::tiering_default::{BACKUP_FEATURE, DOWNLOAD_FEATURE};
pub use ottla_log::metadata::cache::MetadataCache;
use ottla_log::metadata::features;
use ottla_log::metadata::image::{Endpoint, MetadataImage, ScramImage};
use ottla_log::metadata::publisher::Publisher;
use ottla_log::metadata::record::RecordError;
use ottla_log::metadata::replay::ReplayError;
use ottla_log::metadata::schema::ConfigSchema;
use ottla_log::raft::control::RaftRecordError;
use ottla_log::raft::engine::{Engine, LogEnd, RaftOptions};
use ottla_log::raft::fetching::FetchError;
use ottla_log::raft::log::{RaftLog, RaftLogError};
use ottla_log::raft::quorum_state::QuorumStateError;
use ottla_log::raft::snapshot::SnapshotPolicy;
use ottla_log::raft::voters::{VoterEndpoint, VoterSet};
use ottla_log::storage::errors::StorageError;
use ottla_log::storage::fs;
use ottla_security::security_protocol::SecurityProtocol;
use ottla_wire::protocol::codec::{EncodeError, VersionRange};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    BrokerRegistrationRequest, ControllerRegistrationRequest, broker_registration_request,
    controller_registration_request,
};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// The configuration of this node's quorum replica.
#[derive(Clone)]
pub struct QuorumOptions {
    pub node_id: i32,
    /// `metadata.log.dir`. The caller has formatted and locked it.
    pub metadata_log_dir: PathBuf,
    /// Whether the node has the controller role, and so may vote and lead.
    pub is_controller: bool,
    /// `controller.quorum.voters`, or empty if unset. It defines the voters only under
    /// kraft.version 0.
    pub static_voters: VoterSet,
    /// `controller.quorum.bootstrap.servers`.
    pub bootstrap_servers: Vec<Address>,
    /// `controller.quorum.auto.join.enable`.
    pub auto_join: bool,
    /// Whether the node may join a multi-node cluster. If false, multi-node metadata is rejected.
    pub joins_others: bool,
    pub timeouts: QuorumTimeouts,
    pub connections: Arc<NodeConnections>,
    /// The controller's address, even if its listener stays closed.
    pub controller_endpoint: VoterEndpoint,
    pub schema: Arc<dyn ConfigSchema>,
    pub clock: Arc<dyn Clock>,
    pub random: Random,
    /// `broker.session.timeout.ms`.
    pub session_timeout_ms: u64,
    /// `leader.imbalance.check.interval.seconds`, or `None` without `auto.leader.rebalance.enable`.
    pub leader_rebalance_interval_ms: Option<u64>,
    /// `unclean.leader.election.interval.ms`.
    pub unclean_election_interval_ms: u64,
    /// `metadata.max.idle.interval.ms`.
    pub max_idle_interval_ms: u64,
    pub snapshot_policy: SnapshotPolicy,
    pub log_config: MetadataLogConfig,
}

/// The `controller.quorum.*` timeouts and fetch sizes, named after their properties.
#[derive(Debug, Clone, Copy)]
pub struct QuorumTimeouts {
    pub election_timeout_ms: u64,
    pub fetch_timeout_ms: u64,
    pub request_timeout_ms: u64,
    pub election_backoff_max_ms: u64,
    pub retry_backoff_ms: u64,
    pub fetch_max_bytes: i32,
    pub fetch_snapshot_max_bytes: i32,
}

impl Default for QuorumTimeouts {
    fn default() -> QuorumTimeouts {
        QuorumTimeouts {
            election_timeout_ms: 1000,
            fetch_timeout_ms: 2000,
            request_timeout_ms: 2000,
            election_backoff_max_ms: 1000,
            retry_backoff_ms: 20,
            fetch_max_bytes: 1 << 20,
            fetch_snapshot_max_bytes: 1 << 20,
        }
    }
}

/// The parameters of the broker's registration.
#[derive(Debug, Clone)]
pub struct BrokerOptions {
    pub cluster_id: String,
    /// The advertised listeners.
    pub listeners: Vec<Endpoint>,
    pub rack: Option<String>,
    /// The log directories that are online.
    pub directories: Vec<Uuid>,
    /// The epoch from the clean-shutdown file, or -1 after an unclean stop.
    pub previous_broker_epoch: i64,
    /// A unique id for each run of the broker process.
    pub incarnation_id: Uuid,
    /// Whether the broker has a bucket, and backs up to it.
    pub has_backups: bool,
    /// After an unclean stop, the topic id and index of each log that has kept its synced records.
    pub intact_logs: Option<Vec<(Uuid, i32)>>,
}

impl BrokerOptions {
    pub fn registration_request(&self, node_id: i32) -> BrokerRegistrationRequest {
        let listeners =
            self.listeners
                .iter()
                .map(|endpoint| broker_registration_request::Listener {
                    name: endpoint.name.clone(),
                    host: endpoint.host.clone(),
                    port: endpoint.port,
                    security_protocol: endpoint.security_protocol,
                    ..Default::default()
                });

        let own = [DOWNLOAD_FEATURE]
            .into_iter()
            .chain(self.has_backups.then_some(BACKUP_FEATURE))
            .map(|name| (name, VersionRange::new(0, 1)));
        let features = supported_features().chain(own).map(|(name, range)| {
            broker_registration_request::Feature {
                name: name.to_owned(),
                min_supported_version: range.min,
                max_supported_version: range.max,
                ..Default::default()
            }
        });

        let mut request = BrokerRegistrationRequest {
            broker_id: node_id,
            cluster_id: self.cluster_id.clone(),
            incarnation_id: self.incarnation_id,
            listeners: listeners.collect(),
            features: features.collect(),
            rack: self.rack.clone(),
            log_dirs: self.directories.clone(),
            previous_broker_epoch: self.previous_broker_epoch,
            ..Default::default()
        };
        if let Some(logs) = &self.intact_logs {
            request.unknown_tagged_fields.push(intact_logs_field(logs));
        }
        request
    }
}

/// Why the quorum cannot continue. The node must stop.
#[derive(Debug, thiserror::Error)]
pub enum QuorumError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Log(#[from] RaftLogError),
    #[error(transparent)]
    Fetch(#[from] FetchError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotFileError),
    #[error("{path}: {source}", path = path.display())]
    QuorumState {
        path: PathBuf,
        source: QuorumStateError,
    },
    #[error("{0} is not formatted")]
    NotFormatted(PathBuf),
    #[error("metadata log: {0}")]
    RaftRecord(#[from] RaftRecordError),
    #[error("metadata record at offset {offset}: {source}")]
    Record { offset: i64, source: RecordError },
    #[error("metadata record in {file}: {source}")]
    SnapshotRecord { file: String, source: RecordError },
    #[error("metadata batch at offset {offset}: {source}")]
    Replay { offset: i64, source: ReplayError },
    #[error("{file}: {source}")]
    ReplaySnapshot { file: String, source: ReplayError },
    #[error("the thread that publishes the metadata has ended")]
    FeedEnded,
    #[error("a metadata batch of {size_bytes} bytes is too large")]
    BatchTooLarge { size_bytes: usize },
    #[error("a metadata record cannot be written: {0}")]
    Unwritable(EncodeError),
    #[error("node {node_id} is not the only voter of its metadata quorum")]
    NotOnlyVoter { node_id: i32 },
    #[error(transparent)]
    OtherNodes(#[from] sole_node::OtherNodes),
    #[error(
        "directory id {directory_id} is not that of the voter: node {node_id} votes with another \
         metadata log directory"
    )]
    OtherDirectory { node_id: i32, directory_id: Uuid },
    #[error(transparent)]
    Refused(#[from] refusal::Refusal),
    #[error(
        "the metadata log begins at offset {start_offset}, but no snapshot covers the earlier \
         records"
    )]
    NoSnapshot { start_offset: i64 },
    #[error("the broker's registration was refused: {code}")]
    RegistrationRefused { code: ErrorCode },
}

/// The quorum's state on this node, loaded but not started yet.
pub struct Quorum {
    cluster_id: String,
    image: MetadataImage,
    timeouts: QuorumTimeouts,
    connections: Arc<NodeConnections>,
    bootstrap_timeout_ms: u64,
    cluster_runtime: Option<Handle>,
    parts: OpenedQuorum,
}

impl std::fmt::Debug for Quorum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Quorum")
            .field("cluster_id", &self.cluster_id)
            .finish_non_exhaustive()
    }
}

impl Quorum {
    /// Checks whether [`Quorum::open`] would accept the directory, without modifying it.
    pub fn check(options: QuorumOptions) -> Result<(), QuorumError> {
        Quorum::check_with_log_dirs(&options, std::slice::from_ref(&options.metadata_log_dir))
    }

    /// As [`Quorum::check`], for a node that keeps its partitions in `log_dirs`.
    pub fn check_with_log_dirs(
        options: &QuorumOptions,
        log_dirs: &[PathBuf],
    ) -> Result<(), QuorumError> {
        StoredQuorum::read(options, log_dirs).map(drop)
    }

    /// Like [`Quorum::check_with_log_dirs`], and returns the metadata that startup would load.
    pub fn read_with_log_dirs(
        options: &QuorumOptions,
        log_dirs: &[PathBuf],
    ) -> Result<StoredMetadata, QuorumError> {
        let StoredQuorum {
            local,
            whole,
            bootstrap,
            ..
        } = StoredQuorum::read(options, log_dirs)?;
        let image = whole.loader.next().clone();
        let is_alone = whole
            .voters
            .latest()
            .is_some_and(|voters| voters.is_only(local));
        Ok(StoredMetadata {
            users: stored_state::scram_users(&image, &bootstrap),
            image,
            is_alone,
        })
    }

    /// Sets the rules that this node enforces while it is the active controller.
    pub fn set_topic_policy(&mut self, policy: Arc<TopicPolicy>) {
        self.parts.controller.topic_policy = policy;
    }

    pub fn set_user_store(&mut self, store: Option<Arc<UserStore>>) {
        self.parts.controller.user_store = store;
    }

    /// Sets how long this node, if it is an empty voter, waits for the others to say that they are
    /// empty too. By default it does not wait.
    pub fn set_bootstrap_timeout_ms(&mut self, timeout_ms: u64) {
        self.bootstrap_timeout_ms = timeout_ms;
    }

    /// Sets the runtime for Raft's requests and heartbeats. By default it is the caller's.
    pub fn set_cluster_runtime(&mut self, runtime: Handle) {
        self.cluster_runtime = Some(runtime);
    }

    /// Loads the metadata log and recovers it.
    pub fn open(options: QuorumOptions) -> Result<Quorum, QuorumError> {
        let log_dirs = [options.metadata_log_dir.clone()];
        Quorum::open_with_log_dirs(options, &log_dirs)
    }

    /// As [`Quorum::open`], for a node that keeps its partitions in `log_dirs`.
    pub fn open_with_log_dirs(
        options: QuorumOptions,
        log_dirs: &[PathBuf],
    ) -> Result<Quorum, QuorumError> {
        // `whole` is the state at the end of the log, and `committed` the latest one that is known
        // to be committed.
        let StoredQuorum {
            meta,
            metadata_dir,
            local,
            snapshots,
            snapshot_ids,
            whole,
            committed,
            committed_offset,
            read,
            bootstrap,
            quorum_state,
        } = StoredQuorum::read(&options, log_dirs)?;
        let dir = &options.metadata_log_dir;
        let newest = snapshot_ids.last().copied();
        let start_offset = newest.map_or(0, |id| id.end_offset);

        // From here on this node may change the directory.
        fs::create_dir_all(&metadata_dir)?;
        snapshots.remove_unfinished()?;
        read.remove_leftovers(&metadata_dir)?;
        snapshots.delete_before(read.start_offset)?;
        let oldest_snapshot_offset = snapshot_ids
            .iter()
            .map(|id| id.end_offset)
            .find(|&offset| offset >= read.start_offset)
            .unwrap_or(0);
        let mut log = MetadataLog::open(
            dir,
            oldest_snapshot_offset,
            &options.log_config,
            Arc::clone(&options.clock),
        )?;
        if log.end_offset() == start_offset
            && ![0, newest.map_or(0, |id| id.epoch)].contains(&log.last_epoch())
        {
            // Reset the log, whose leader epochs predate the installed snapshot.
            log.truncate_fully_and_start_at(start_offset)?;
        }
        // A snapshot holds committed records only.
        log.note_high_watermark(start_offset);
        if log.end_offset() != read.end_offset {
            return Err(RaftLogError::Failed(format!(
                "metadata log end offset mismatch: read up to {}, recovered up to {}",
                read.end_offset,
                log.end_offset()
            ))
            .into());
        }

        // After a kill, records and the vote may be unsynced, yet peers will treat them as durable,
        // so sync now. A single voter can wait for its first commit.
        let is_alone = whole
            .voters
            .latest()
            .is_some_and(|voters| voters.is_only(local));
        if !is_alone {
            log.flush()?;
            fs::sync_dir(&metadata_dir)?;
        }
        // The format step creates the log's directory only if it writes a snapshot there.
        if quorum_state.is_none() && newest.is_none() {
            fs::sync_dir(dir)?;
        }

        let mut random = options.random;
        let last_epoch = log.last_epoch().max(newest.map_or(0, |id| id.epoch));
        let log_end = LogEnd {
            last_epoch,
            end_offset: log.end_offset(),
        };
        let raft = RaftOptions {
            local,
            election_timeout_ms: options.timeouts.election_timeout_ms,
            fetch_timeout_ms: options.timeouts.fetch_timeout_ms,
            election_backoff_max_ms: options.timeouts.election_backoff_max_ms,
        };
        let now_ms = options.clock.monotonic_ms();
        let engine_random = Random::new(random.next_u64());
        let mut engine = Engine::new(
            raft,
            quorum_state,
            log_end,
            whole.voters,
            engine_random,
            now_ms,
        );
        engine.set_local_endpoints(vec![options.controller_endpoint.clone()]);
        engine.set_snapshots(snapshots.range()?);
        engine.set_committed_offset(committed_offset.get());
        let registration =
            controller_registration(options.node_id, &options.controller_endpoint, &mut random);

        // A controller writes its first record only after the log's first batch is committed.
        let history = Arc::new(History::open(
            &metadata_dir,
            log.reader(),
            log_end.end_offset == 0,
        )?);
        if engine.committed_offset() > 0 || whole.loader.next().features.metadata_version.is_some()
        {
            history.identify(&snapshots);
        }

        Ok(Quorum {
            cluster_id: meta.cluster_id.clone(),
            image: whole.loader.next().clone(),
            timeouts: options.timeouts,
            connections: options.connections,
            bootstrap_timeout_ms: 0,
            cluster_runtime: None,
            parts: OpenedQuorum {
                node_id: options.node_id,
                clock: options.clock,
                random,
                engine,
                log,
                committed_offset,
                history,
                // Avoid double counting the records that the publisher thread will read again.
                bytes_since_snapshot: if committed.next_offset() < read.end_offset {
                    0
                } else {
                    read.size_bytes
                },
                metadata: committed,
                snapshots,
                policy: options.snapshot_policy,
                dir: metadata_dir,
                controller: ControllerParameters {
                    cluster_id: meta.cluster_id,
                    schema: options.schema,
                    session_timeout_ms: options.session_timeout_ms,
                    intervals: PeriodicTaskIntervals {
                        balance_ms: options.leader_rebalance_interval_ms,
                        unclean_election_ms: options.unclean_election_interval_ms,
                        max_idle_ms: options.max_idle_interval_ms,
                    },
                    ignores_case: ottla_log::storage::letter_case::is_case_insensitive(dir),
                    topic_policy: Arc::default(),
                    user_store: None,
                    bootstrap,
                    registration,
                },
                endpoint: options.controller_endpoint,
                bootstrap_servers: options.bootstrap_servers,
                static_voters: Some(options.static_voters).filter(|voters| !voters.is_empty()),
                election_timeout: Duration::from_millis(options.timeouts.election_timeout_ms),
                fetch_timeout_ms: options.timeouts.fetch_timeout_ms,
                retry_backoff_ms: options.timeouts.retry_backoff_ms.max(1),
                is_controller: options.is_controller,
                auto_join: options.auto_join && options.is_controller,
            },
        })
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Returns the ID of the metadata log's directory.
    pub fn directory_id(&self) -> Uuid {
        self.parts.engine.local().directory_id
    }

    /// Returns whether this node is the only voter. Only then does [`Quorum::start`] return with
    /// the broker registered and the first image published.
    pub fn is_alone(&self) -> bool {
        self.parts.engine.is_only_voter()
    }

    /// Returns the counter of metadata log writes that failed on a full disk.
    pub fn writes_without_space(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.parts.log.writes_without_space)
    }

    /// Sets the advertised controller endpoint, overriding the endpoint from format time.
    pub fn advertise_controller(&mut self, endpoint: VoterEndpoint) {
        self.parts.controller.registration.listeners = vec![controller_listener(&endpoint)];
        self.parts
            .engine
            .set_local_endpoints(vec![endpoint.clone()]);
        self.parts.endpoint = endpoint;
    }

    /// Sets the security protocol in the controller's registration.
    pub fn advertise_security_protocol(&mut self, protocol: SecurityProtocol) {
        self.parts
            .controller
            .registration
            .listeners
            .iter_mut()
            .for_each(|listener| listener.security_protocol = protocol.code());
    }

    pub fn stored_users(&self) -> ScramImage {
        stored_state::scram_users(&self.image, &self.parts.controller.bootstrap)
    }

    /// Builds this node's ControllerRegistration request.
    pub fn controller_registration(&self) -> ControllerRegistrationRequest {
        self.parts.controller.registration.clone()
    }

    /// Returns the image loaded at startup. With several voters, it may include uncommitted
    /// records.
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// Tells the other controllers that this node's broker is loading its logs, until the returned
    /// tasks are dropped.
    pub fn announce_recovery(&self, runtime: &Handle) -> JoinSet<()> {
        let parts = &self.parts;
        let voter_sets = parts.engine.voters().latest().into_iter();
        let voters = voter_sets
            .chain(&parts.static_voters)
            .flat_map(VoterSet::iter);
        let addresses = voters
            .filter(|voter| voter.key.id != parts.node_id)
            .filter_map(|voter| voter.endpoints.first())
            .map(|endpoint| (endpoint.host.clone(), endpoint.port))
            .chain(parts.bootstrap_servers.iter().cloned());

        let mut tasks = JoinSet::new();
        for address in BTreeSet::from_iter(addresses) {
            let connections = Arc::clone(&self.connections);
            let heartbeats = recovery_heartbeats::run(connections, address, parts.node_id);
            tasks.spawn_on(heartbeats, runtime);
        }
        tasks
    }

    /// Starts the quorum. If this node is the only voter, the first image is published when the
    /// function returns, and if there is a broker, it is registered and unfenced. Any other node
    /// publishes its first image once it has found the leader, and its broker registers itself.
    ///
    /// If called within a tokio runtime, the publishers also run in that runtime's context,
    /// including later on their own thread. Communication with other nodes requires a runtime.
    pub fn start(
        self,
        broker: Option<BrokerOptions>,
        publishers: Vec<Arc<dyn Publisher>>,
    ) -> Result<ControllerHandle, QuorumError> {
        let is_alone = self.is_alone();
        let runtime = Handle::try_current().ok();
        let cluster_runtime = self.cluster_runtime.or(runtime.clone());
        let (sender, receiver) = mpsc::channel();
        let sender = Arc::new(sender);

        let options = PeerOptions {
            cluster_id: self.cluster_id,
            history: Arc::clone(&self.parts.history),
            local: self.parts.engine.local(),
            endpoint: self.parts.endpoint.clone(),
            request_timeout: Duration::from_millis(self.timeouts.request_timeout_ms),
            retry_backoff: Duration::from_millis(self.timeouts.retry_backoff_ms.max(1)),
            fetch_max_bytes: self.timeouts.fetch_max_bytes,
            fetch_snapshot_max_bytes: self.timeouts.fetch_snapshot_max_bytes,
        };

        let peers = cluster_runtime.clone().map(|runtime| {
            Peers::new(
                runtime,
                options,
                Arc::clone(&self.connections),
                Arc::downgrade(&sender),
            )
        });

        let snapshots = self.parts.snapshots.clone();
        let mut thread = QuorumThread::new(self.parts, publishers, peers, Arc::downgrade(&sender));
        thread.begin_bootstrap_wait(self.bootstrap_timeout_ms);
        if is_alone {
            thread.start_as_sole_voter(broker)?;
        }

        let handle = ControllerHandle {
            sender,
            snapshots,
            kraft_version: Arc::clone(&thread.kraft_version),
            clock: Arc::clone(&thread.clock),
            broker_epoch: Arc::clone(&thread.broker_epoch),
            link: ControllerLink::new(
                thread.node_id,
                thread.leader.subscribe(),
                self.connections,
                thread.published_offset.clone(),
                cluster_runtime,
            ),
            failure: thread.failure.subscribe(),
            refused_leaders: Arc::clone(&thread.refused_leaders),
            awaits_voters: Arc::clone(&thread.awaits_voters),
            history: Arc::downgrade(&thread.history),
            measuring: Arc::clone(&thread.measuring),
        };

        let run = move || {
            let _inside = runtime.as_ref().map(|runtime| runtime.enter());
            thread.run(receiver);
        };
        let spawned = std::thread::Builder::new()
            .name("controller".to_owned())
            .spawn(run);
        spawned.map_err(|error| {
            RaftLogError::Failed(format!("cannot start the controller's thread: {error}"))
        })?;
        Ok(handle)
    }
}

/// Returns the supported features that this node advertises when it registers.
fn supported_features() -> impl Iterator<Item = (&'static str, VersionRange)> {
    features::SUPPORTED
        .into_iter()
        .chain(registry::supported_feature())
}

fn controller_registration(
    node_id: i32,
    endpoint: &VoterEndpoint,
    random: &mut Random,
) -> ControllerRegistrationRequest {
    let features =
        supported_features().map(|(name, range)| controller_registration_request::Feature {
            name: name.to_owned(),
            min_supported_version: range.min,
            max_supported_version: range.max,
            ..Default::default()
        });
    ControllerRegistrationRequest {
        controller_id: node_id,
        incarnation_id: Uuid::random(random),
        listeners: vec![controller_listener(endpoint)],
        features: features.collect(),
        ..Default::default()
    }
}

fn controller_listener(endpoint: &VoterEndpoint) -> controller_registration_request::Listener {
    controller_registration_request::Listener {
        name: endpoint.name.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
        security_protocol: 0,
        ..Default::default()
    }
}

#[cfg(test)]
mod golden_tests;
#[cfg(test)]
mod tests;
