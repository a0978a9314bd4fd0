//! A snapshot of the cluster state for the health checks, including what could not be read.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::UnreachableListeners;
use ottla_log::storage::damage::report::DamageReport;
use ottla_log::storage::quarantine::report::ReportedEntry;
use ottla_security::tls::CertificateInfo;
use ottla_tiered_storage::report::TierReport;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::messages::describe_log_dirs_response::DescribeLogDirsTopic;
use ottla_wire::protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use ottla_wire::protocol::messages::metadata_response::MetadataResponsePartition;
use ottla_wire::protocol::notices::Notice;
use ottla_wire::protocol::service_report::ServiceReport;
use serde_json::Value;

pub const DAY_MS: i64 = 86_400_000;

/// How long a voter may go without fetching before it counts as dead: the default
/// `controller.quorum.fetch.timeout.ms`. A live voter fetches at least every 500 ms.
pub const VOTER_TIMEOUT_MS: i64 = 2_000;
/// A voter is lagging if it is missing committed records and has not caught up for this long.
const MAX_VOTER_LAG_MS: i64 = 5_000;

pub struct Snapshot {
    pub now_ms: i64,
    pub cluster_id: Option<String>,
    /// The registered brokers, plus unregistered brokers that have replicas assigned.
    pub brokers: BTreeMap<i32, Broker>,
    pub racks: BTreeMap<i32, String>,
    /// Set if fenced brokers could not be listed, so `brokers` may omit any without replicas.
    pub unlisted_brokers: Option<DataGap>,
    /// The corruption that each broker has detected. Apache Kafka does not track it.
    pub damage: BTreeMap<i32, DamageReport>,
    pub quarantine: BTreeMap<i32, Vec<ReportedEntry>>,
    /// The services started by `ottla serve --with`, deduplicated across `--nodes`.
    pub services: BTreeSet<ServiceReport>,
    /// What the brokers have found themselves. Apache Kafka reports nothing.
    pub notices: BTreeSet<Notice>,
    pub quorum: Quorum,
    pub topics: Vec<Topic>,
    /// The brokers' `min.insync.replicas`, or 0 if it is unknown or no topic inherits it.
    pub default_min_isr: usize,
    /// Why `topics` may be incomplete.
    pub unlisted_topics: Option<DataGap>,
    /// The adding replicas of ongoing reassignments, by topic and partition.
    pub adding: Fetched<AddingReplicas>,
    /// The status of the controller's balancer, or null.
    pub balancer: Value,
    /// The partition of each hanging transaction.
    pub hanging: Vec<TopicPartition>,
    /// Why `hanging` may be incomplete.
    pub unlisted_hanging: Option<DataGap>,
    /// The transactional ids whose last transaction does not get its markers.
    pub incomplete: Vec<String>,
    /// The tiered storage report of each broker that has or needs a bucket. Apache Kafka has none.
    pub tiers: BTreeMap<i32, TierReport>,
    pub uploads: Vec<Upload>,
    /// Why `uploads` may be incomplete.
    pub unlisted_uploads: Option<DataGap>,
}

/// The upload state of a tiered partition on its leader.
pub struct Upload {
    pub partition: TopicPartition,
    pub leader: i32,
    pub segment_bytes: i64,
    pub local_bytes: i64,
    /// The number of offsets on local disk, followed by the number not yet uploaded.
    pub local: i64,
    pub pending: i64,
}

pub type AddingReplicas = BTreeMap<String, BTreeMap<i32, Vec<i32>>>;

impl Snapshot {
    pub fn partitions(&self) -> impl Iterator<Item = (&Topic, &MetadataResponsePartition)> {
        self.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(move |partition| (topic, partition))
        })
    }

    pub fn is_responding(&self, broker: i32) -> bool {
        matches!(self.brokers.get(&broker), Some(Broker::Running { .. }))
    }

    pub fn is_down(&self, broker: i32) -> bool {
        self.brokers.contains_key(&broker) && !self.is_responding(broker)
    }

    pub fn is_damaged(&self, broker: i32, partition: &str) -> bool {
        self.damage.get(&broker).is_some_and(|damage| {
            damage
                .damaged
                .iter()
                .any(|entry| entry.partition == partition)
        })
    }

    /// Returns the ISR members that are reachable. A dead broker stays in the ISR for several
    /// seconds, or indefinitely if the quorum has no leader.
    pub fn in_sync<'a>(
        &'a self,
        partition: &'a MetadataResponsePartition,
    ) -> impl Iterator<Item = i32> {
        partition
            .isr_nodes
            .iter()
            .copied()
            .filter(move |id| self.is_responding(*id) && !partition.offline_replicas.contains(id))
    }
}

/// Why something could not be checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataGap {
    /// The explanation, printed after the word "because".
    pub reason: String,
    /// Whether a retry may succeed. False for a missing permission or an unsupported version.
    pub may_pass: bool,
    /// Whether the cluster tells it to nobody, because of its version or its provider.
    pub is_unserved: bool,
}

pub type Fetched<T> = Result<T, DataGap>;

impl DataGap {
    pub fn permanent(reason: impl Into<String>) -> DataGap {
        DataGap {
            reason: reason.into(),
            may_pass: false,
            is_unserved: false,
        }
    }

    pub fn unserved(reason: impl Into<String>) -> DataGap {
        DataGap {
            is_unserved: true,
            ..DataGap::permanent(reason)
        }
    }

    pub fn transient(reason: impl Into<String>) -> DataGap {
        DataGap {
            may_pass: true,
            ..DataGap::permanent(reason)
        }
    }
}

pub enum Broker {
    Running {
        disks: Fetched<Vec<Disk>>,
        /// `None` on a listener without TLS.
        certificates: Option<Fetched<Vec<CertificateInfo>>>,
    },
    /// The broker is unfenced, but does not respond or has no address on this listener.
    Unreachable(Unreachable),
    /// The broker is fenced, or is unregistered but still has replicas.
    Fenced,
}

#[derive(Default)]
pub struct Unreachable {
    pub reason: String,
    /// Whether the TLS handshake has failed because a certificate has expired.
    pub has_expired: bool,
    /// Set if the cluster is up, but advertises addresses that cannot be reached.
    pub listeners: Option<UnreachableListeners>,
}

pub struct Disk {
    pub path: String,
    pub is_offline: bool,
    /// The volume size. Like `usable_bytes`, negative if the broker does not report it.
    pub total_bytes: i64,
    pub usable_bytes: i64,
    pub is_cordoned: bool,
    /// The replicas in this log directory, by topic.
    pub topics: Vec<DescribeLogDirsTopic>,
}

pub struct Topic {
    pub name: String,
    pub min_isr: Fetched<usize>,
    pub partitions: Vec<MetadataResponsePartition>,
}

impl Topic {
    /// Returns the effective minimum ISR, which as in Kafka is capped at the number of replicas.
    pub fn effective_min_isr(
        &self,
        partition: &MetadataResponsePartition,
    ) -> Result<usize, &DataGap> {
        self.min_isr
            .as_ref()
            .map(|min_isr| partition.replica_nodes.len().min(*min_isr))
    }
}

pub enum Quorum {
    Led(LeaderView),
    /// No quorum leader responded. Holds the reason.
    Leaderless(String),
    Unknown(DataGap),
}

/// The quorum as its leader sees it.
pub struct LeaderView {
    /// The current time on the leader's clock, which the voters' timestamps also use.
    pub now_ms: i64,
    pub log: PartitionData,
}

impl Quorum {
    pub fn from_response(log: PartitionData) -> Quorum {
        // A non-leader's response may name the leader, but lacks its log end offset.
        let leader = log
            .current_voters
            .iter()
            .find(|voter| voter.replica_id == log.leader_id && voter.log_end_offset >= 0);
        match leader.map(|leader| leader.last_fetch_timestamp) {
            None => Quorum::Leaderless("none is elected".to_owned()),
            Some(now_ms) if now_ms < 0 => Quorum::Unknown(DataGap::unserved(
                "Kafka before 3.3 does not tell when a voter has fetched",
            )),
            Some(now_ms) => Quorum::Led(LeaderView { now_ms, log }),
        }
    }
}

impl LeaderView {
    pub fn majority(&self) -> usize {
        self.log.current_voters.len() / 2 + 1
    }

    /// Returns whether the other voters are a majority if one stops.
    pub fn has_spare_voter(&self) -> bool {
        self.log.current_voters.len() > self.majority()
    }

    pub fn is_silent(&self, voter: &ReplicaState) -> bool {
        self.now_ms.saturating_sub(voter.last_fetch_timestamp) > VOTER_TIMEOUT_MS
    }

    pub fn lags(&self, voter: &ReplicaState) -> bool {
        voter.log_end_offset < self.log.high_watermark
            && self.now_ms.saturating_sub(voter.last_caught_up_timestamp) > MAX_VOTER_LAG_MS
    }

    /// Returns a node's metadata log end offset, if it is a voter or observer.
    pub fn log_end_offset(&self, node: i32) -> Option<i64> {
        let replicas = self.log.current_voters.iter().chain(&self.log.observers);
        replicas
            .filter(|replica| replica.replica_id == node)
            .map(|replica| replica.log_end_offset)
            .max()
    }
}
