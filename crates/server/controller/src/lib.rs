//! The active controller, which turns requests into records of the metadata log.
//!
//! An [`Operation`](operation::Operation) reads the controller's image, decides, and returns a
//! [`ControllerResult`]: the response and the records that implement it. It changes nothing itself.
//! The driver (the control plane's `quorum/thread.rs`) appends the records and replays them here
//! ([`Controller::replay`]). It sends the response when the records are committed, which means that
//! a majority of the voters has synced them to disk.
//!
//! Invariant: only `replay` changes the image. Invariant: there is no I/O and no clock here. The
//! driver supplies the time ([`Controller::set_time`]) and the offset of the next record. Sources:
//! Kafka's `QuorumController` and the control managers below it (KIP-631), and `ControllerApis` for
//! what is checked before an operation.

pub mod acls;
pub mod activation;
pub mod alter_partition;
pub mod api_error;
pub mod balancer;
pub mod brokers;
pub mod config_names;
mod config_policy;
pub mod config_source;
pub mod configs;
pub mod decision;
pub mod directories;
pub mod elections;
pub mod features;
pub mod operation;
pub mod partition_change;
pub use ottla_wire::common::placement;
pub mod producer_ids;
pub mod quotas;
pub mod reassignments;
pub mod refusal;
pub mod replica_reports;
mod restored_topic;
pub mod schema_validation;
pub mod scram;
pub mod sessions;
pub mod tiering_default;
pub mod tokens;
pub mod topic_policy;
pub mod topics;
mod user_store;
pub mod validation_backup;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::features::{LATEST_METADATA_VERSION, MetadataVersion};
use ottla_log::metadata::image::{BrokerRegistration, ConfigResource, MetadataImage};
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};
use ottla_log::metadata::replay::ReplayError;
use ottla_log::metadata::schema::ConfigSchema;
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_name;
use ottla_wire::protocol::error_code::ErrorCode;

/// The maximum number of records per request (`QuorumController.MAX_RECORDS_PER_USER_OP`).
pub const MAX_RECORDS_PER_OPERATION: usize = 10_000;

/// An operation's response, and the records to commit before sending it.
#[derive(Debug, Clone, PartialEq)]
pub struct ControllerResult<R> {
    /// The records form one atomic batch. There are none if nothing changes.
    pub records: Vec<VersionedRecord>,
    pub response: R,
}

impl<R> ControllerResult<R> {
    /// Returns a response that changes nothing.
    pub fn without_records(response: R) -> ControllerResult<R> {
        ControllerResult {
            records: Vec::new(),
            response,
        }
    }

    /// Maps the response and keeps the records.
    pub fn map<S>(self, convert: impl FnOnce(R) -> S) -> ControllerResult<S> {
        ControllerResult {
            records: self.records,
            response: convert(self.response),
        }
    }
}

/// A client's quota for changes of partitions (KIP-599). The function receives the number of
/// partitions that an operation creates or deletes, and returns whether the client's quota allows
/// it.
pub type PartitionChangeQuota = Box<dyn FnMut(usize) -> bool + Send>;

/// The quota of a client that may change any number of partitions.
pub fn unlimited(_partitions: usize) -> bool {
    true
}

/// Charges created or deleted partitions to the client's quota. Fails if it is exceeded.
fn apply_quota(
    quota: &mut dyn FnMut(usize) -> bool,
    partitions: usize,
) -> Result<(), api_error::ApiError> {
    if quota(partitions) {
        Ok(())
    } else {
        Err(api_error::ApiError::generic(
            ErrorCode::ThrottlingQuotaExceeded,
        ))
    }
}

/// The fixed parameters of a controller.
pub struct ControllerOptions {
    pub node_id: i32,
    pub cluster_id: String,
    pub schema: Arc<dyn ConfigSchema>,
    /// The random source for topic ids and replica placement.
    pub random: Random,
    /// `broker.session.timeout.ms`.
    pub session_timeout_ms: u64,
}

/// The active controller.
pub struct Controller {
    node_id: i32,
    cluster_id: String,
    schema: Arc<dyn ConfigSchema>,
    random: Random,
    image: Arc<MetadataImage>,
    /// The open metadata transaction, with the state to restore if it aborts.
    transaction: Option<OpenTransaction>,
    /// The topics whose names contain '.' or '_', by their names with every '.' replaced by '_'.
    /// Two names must not differ only in these characters.
    collisions: BTreeMap<String, BTreeSet<String>>,
    /// Whether topic names that differ only in case collide.
    ignores_case: bool,
    /// Whether topics cannot have the names of Windows' devices.
    reserves_device_names: bool,
    topic_policy: Arc<topic_policy::TopicPolicy>,
    user_store: Option<Arc<ottla_security::sasl::UserStore>>,
    /// The offset of each broker's last registration.
    registration_offsets: BTreeMap<i32, i64>,
    sessions: sessions::Sessions,
    replica_reports: replica_reports::ReplicaReports,
    /// Until when elections wait for the reports of each broker that is starting.
    report_deadlines: BTreeMap<i32, u64>,
    /// The finalized kraft.version. The Raft layer knows it, and the image does not contain it.
    kraft_version: i16,
    /// Whether the Raft layer can upgrade kraft.version now, or why not.
    kraft_upgrade: Result<(), String>,
    /// The other voters' ids, refreshed before each config or feature change.
    other_voters: Vec<i32>,
    /// Where each periodic election resumes, so that passes do not rescan partitions.
    next_to_balance: (String, i32),
    next_to_elect_uncleanly: (String, i32),
    now_ms: u64,
    next_offset: i64,
}

struct OpenTransaction {
    start_offset: i64,
    image: Arc<MetadataImage>,
    registration_offsets: BTreeMap<i32, i64>,
}

impl std::fmt::Debug for Controller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Controller")
            .field("node_id", &self.node_id)
            .field("next_offset", &self.next_offset)
            .finish_non_exhaustive()
    }
}

impl Controller {
    /// Returns an empty controller. Replay the log or call [`Controller::load_snapshot`] next.
    pub fn new(options: ControllerOptions) -> Controller {
        Controller {
            node_id: options.node_id,
            cluster_id: options.cluster_id,
            schema: options.schema,
            random: options.random,
            image: Arc::default(),
            transaction: None,
            collisions: BTreeMap::new(),
            ignores_case: false,
            reserves_device_names: cfg!(windows),
            topic_policy: Arc::default(),
            user_store: None,
            registration_offsets: BTreeMap::new(),
            sessions: sessions::Sessions::new(options.node_id, options.session_timeout_ms),
            replica_reports: BTreeMap::new(),
            report_deadlines: BTreeMap::new(),
            kraft_version: 0,
            kraft_upgrade: Err(
                "This controller cannot upgrade the version of this feature.".to_owned(),
            ),
            other_voters: Vec::new(),
            next_to_balance: Default::default(),
            next_to_elect_uncleanly: Default::default(),
            now_ms: 0,
            next_offset: 0,
        }
    }

    /// Rejects new topic names that differ from an existing name only in case. Enabled if this
    /// node's file system is case-insensitive, since the brokers' file systems probably are too.
    pub fn set_ignores_case(&mut self, ignores_case: bool) {
        self.ignores_case = ignores_case;
    }

    pub fn set_topic_policy(&mut self, policy: Arc<topic_policy::TopicPolicy>) {
        self.topic_policy = policy;
    }

    /// Resets the state to a snapshot's image. `next_offset` is the snapshot's end offset.
    pub fn load_snapshot(&mut self, image: Arc<MetadataImage>, next_offset: i64) {
        self.collisions.clear();
        for topic in image.topics.iter() {
            self.index_topic_name(&topic.name);
        }

        // A broker that has read the whole snapshot has also read its own registration.
        self.registration_offsets = image
            .cluster
            .brokers
            .keys()
            .map(|&id| (id, next_offset - 1))
            .collect::<BTreeMap<_, _>>();

        self.sessions.clear();
        for broker in image.cluster.brokers.values() {
            self.sessions.register(
                broker.id,
                broker.fenced,
                broker.in_controlled_shutdown,
                self.now_ms,
            );
            if !broker.fenced {
                self.expect_reports(broker.id);
            }
        }

        self.image = image;
        self.transaction = None;
        self.next_offset = next_offset;
    }

    /// Records that the previous controller left an open transaction that the image lacks.
    pub fn resume_transaction(&mut self) {
        self.begin_transaction(self.next_offset);
    }

    /// Saves the state to restore if the transaction aborts.
    fn begin_transaction(&mut self, start_offset: i64) {
        self.transaction = Some(OpenTransaction {
            start_offset,
            image: Arc::clone(&self.image),
            registration_offsets: self.registration_offsets.clone(),
        });
    }

    /// Returns the monotonic time (ms) at which the next broker session expires.
    pub fn next_session_expiry_ms(&self) -> Option<u64> {
        self.sessions.next_expiry_ms()
    }

    /// Returns the image of the whole log, including records that are not committed yet.
    pub fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }

    /// Returns the offset that the next record of an operation will have.
    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// Sets the offset of the next record, to account for control records.
    pub fn set_next_offset(&mut self, offset: i64) {
        self.next_offset = offset;
    }

    /// Sets the monotonic time in milliseconds.
    pub fn set_time(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
    }

    /// Sets the finalized kraft.version.
    pub fn set_kraft_version(&mut self, kraft_version: i16) {
        self.kraft_version = kraft_version;
    }

    /// Returns the first offset of the open metadata transaction, if there is one.
    pub fn open_transaction(&self) -> Option<i64> {
        self.transaction
            .as_ref()
            .map(|transaction| transaction.start_offset)
    }

    /// Applies a batch of records that was appended to the log at `base_offset`.
    pub fn replay<'a>(
        &mut self,
        base_offset: i64,
        records: impl IntoIterator<Item = &'a MetadataRecord>,
    ) -> Result<(), ReplayError> {
        let mut delta = MetadataDelta::new(Arc::clone(&self.image));
        let mut offset = base_offset;
        for record in records {
            match record {
                MetadataRecord::BeginTransaction(_) => {
                    self.install_delta(&delta);
                    let was_open = self.transaction.is_some();
                    self.begin_transaction(offset);
                    if was_open {
                        return Err(ReplayError::Transaction("BeginTransactionRecord"));
                    }
                    delta = MetadataDelta::new(Arc::clone(&self.image));
                }
                MetadataRecord::EndTransaction(_) => {
                    self.transaction
                        .take()
                        .ok_or(ReplayError::Transaction("EndTransactionRecord"))?;
                }
                MetadataRecord::AbortTransaction(_) => {
                    let open = self
                        .transaction
                        .take()
                        .ok_or(ReplayError::Transaction("AbortTransactionRecord"))?;
                    self.load_snapshot(Arc::clone(&open.image), offset);
                    self.registration_offsets = open.registration_offsets;
                    delta = MetadataDelta::new(open.image);
                }
                record => {
                    delta.replay(record)?;
                    if let MetadataRecord::RegisterBroker(registration) = record {
                        self.registration_offsets
                            .insert(registration.broker_id, offset);
                    }
                }
            }

            offset += 1;
        }

        self.install_delta(&delta);
        self.next_offset = offset;
        Ok(())
    }

    /// Makes the result of `delta` the image, and updates the state that is derived from it.
    fn install_delta(&mut self, delta: &MetadataDelta) {
        self.update_collisions(delta);
        self.update_sessions(delta);
        self.image = Arc::new(delta.apply(delta.image().provenance));
    }

    fn update_collisions(&mut self, delta: &MetadataDelta) {
        for topic in delta.deleted_topics() {
            let normalized = topic_name::without_dots(&topic.name);
            if let Some(names) = self.collisions.get_mut(&normalized) {
                names.remove(&topic.name);
                if names.is_empty() {
                    self.collisions.remove(&normalized);
                }
            }
        }

        for (topic, changes) in delta.changed_topics() {
            if changes.created {
                self.index_topic_name(&topic.name);
            }
        }
    }

    fn update_sessions(&mut self, delta: &MetadataDelta) {
        for &id in delta.changed_brokers() {
            let after = delta.next().cluster.broker(id);
            match after {
                Some(broker) => self.sessions.register(
                    id,
                    broker.fenced,
                    broker.in_controlled_shutdown,
                    self.now_ms,
                ),
                None => self.sessions.remove(id),
            }
            self.expect_reports(id);
        }
    }

    fn index_topic_name(&mut self, name: &str) {
        if topic_name::has_collision_characters(name) {
            self.collisions
                .entry(topic_name::without_dots(name))
                .or_default()
                .insert(name.to_owned());
        }
    }

    fn metadata_version(&self) -> MetadataVersion {
        self.image
            .features
            .metadata_version
            .map_or(LATEST_METADATA_VERSION, MetadataVersion)
    }

    fn elr_enabled(&self) -> bool {
        self.image.features.elr_enabled()
    }

    /// Returns a broker's registration, unless `epoch` is not its current broker epoch.
    fn broker_with_epoch(&self, id: i32, epoch: i64) -> Option<&Arc<BrokerRegistration>> {
        self.image
            .cluster
            .broker(id)
            .filter(|broker| broker.epoch == epoch)
    }

    fn configs_of(&self, resource: &ConfigResource) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        self.image
            .configs
            .resource(resource)
            .map_or(&NONE, |configs| configs)
    }

    /// Returns the effective value of a topic config, using this node's defaults.
    fn topic_config(&self, topic: &str, name: &str) -> Option<String> {
        let topic = self.configs_of(&ConfigResource::topic(topic));
        let broker = self.configs_of(&ConfigResource::broker(self.node_id));
        let cluster = self.configs_of(&ConfigResource::broker_default());
        let value = self
            .schema
            .effective_topic_value(name, topic, broker, cluster)?;
        Some(ottla_wire::common::java::trim(&value).to_owned())
    }
}

#[cfg(test)]
mod tests;
