//! The metadata of the whole cluster at one offset of the metadata log.
//!
//! Invariant: an image never changes. Cloning it only copies a few references, however many topics
//! there are.
//! Source: Kafka's `MetadataImage` and its parts, `PartitionRegistration`, `BrokerRegistration`.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use imbl::{HashMap, OrdMap};
use ottla_wire::common::uuid::Uuid;

/// The value of a partition's `leader` if it has none.
pub const NO_LEADER: i32 = -1;

/// The value of `leader` in a PartitionChangeRecord that keeps the leader.
pub const NO_LEADER_CHANGE: i32 = -2;

/// Directory ids with a special meaning.
pub mod directory {
    use ottla_wire::common::uuid::Uuid;

    /// The replica was assigned before directories had ids.
    pub const MIGRATING: Uuid = Uuid::from_u128(0);
    /// The broker has not reported the replica's directory yet.
    pub const UNASSIGNED: Uuid = Uuid::from_u128(1);
    /// The directory is offline.
    pub const LOST: Uuid = Uuid::from_u128(2);

    /// Returns whether `id` is one of the first hundred values, which no directory may have.
    pub fn is_reserved(id: Uuid) -> bool {
        u128::from_be_bytes(id.0) < 100
    }
}

/// The position of an image in the metadata log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Provenance {
    /// The offset of the last record in the image, or -1 if it is empty.
    pub offset: i64,
    /// The epoch of the image's last record, or -1 if the image is empty.
    pub epoch: i32,
    /// The timestamp of the image's last batch, or -1 if the image is empty.
    pub timestamp_ms: i64,
}

impl Default for Provenance {
    fn default() -> Provenance {
        Provenance {
            offset: -1,
            epoch: -1,
            timestamp_ms: -1,
        }
    }
}

/// The cluster's metadata at one offset.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MetadataImage {
    pub provenance: Provenance,
    pub features: FeaturesImage,
    pub cluster: ClusterImage,
    pub topics: TopicsImage,
    pub configs: ConfigsImage,
    pub client_quotas: ClientQuotasImage,
    pub producer_ids: ProducerIdsImage,
    pub acls: AclsImage,
    pub scram: ScramImage,
    pub delegation_tokens: DelegationTokensImage,
}

impl MetadataImage {
    /// Returns whether the images are equal, ignoring their log positions. Two nodes at the same
    /// offset must have the same state.
    pub fn same_state(&self, other: &MetadataImage) -> bool {
        let mut moved = other.clone();
        moved.provenance = self.provenance;
        *self == moved
    }
}

/// The feature levels of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FeaturesImage {
    /// The level of `metadata.version`, or `None` before its first FeatureLevelRecord.
    pub metadata_version: Option<i16>,
    /// The levels of all other features that are not 0, by name. Never contains `kraft.version`,
    /// whose level is kept in control records.
    pub finalized: BTreeMap<String, i16>,
    /// The state of the migration from ZooKeeper, if Kafka 3 created the cluster. Snapshots no
    /// longer contain it.
    pub zk_migration_state: i8,
}

impl FeaturesImage {
    /// Returns the level of a feature, or 0 if it has none.
    pub fn level(&self, name: &str) -> i16 {
        if name == super::features::METADATA_VERSION {
            self.metadata_version.unwrap_or(0)
        } else {
            self.finalized.get(name).copied().unwrap_or(0)
        }
    }

    /// Returns whether `eligible.leader.replicas.version` is enabled (KIP-966).
    pub fn elr_enabled(&self) -> bool {
        self.level(super::features::ELIGIBLE_LEADER_REPLICAS_VERSION) > 0
    }
}

/// One listener of a broker or controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name, such as `PLAINTEXT`.
    pub name: String,
    pub host: String,
    pub port: u16,
    /// 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
    pub security_protocol: i16,
}

/// A broker's last registration.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BrokerRegistration {
    pub id: i32,
    /// The offset at which the registration was written.
    pub epoch: i64,
    /// A unique id for each run of the broker process.
    pub incarnation_id: Uuid,
    pub listeners: Vec<Endpoint>,
    /// The lowest and highest level of each feature that the broker supports.
    pub supported_features: BTreeMap<String, (i16, i16)>,
    pub rack: Option<String>,
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    /// The ids of the broker's log directories, sorted.
    pub directories: Vec<Uuid>,
    /// The directories that take no new replicas (KIP-1066), or `None` until the broker has
    /// reported them in a heartbeat.
    pub cordoned_directories: Option<Vec<Uuid>>,
}

impl BrokerRegistration {
    /// Returns the listener with this name.
    pub fn listener(&self, name: &str) -> Option<&Endpoint> {
        self.listeners.iter().find(|endpoint| endpoint.name == name)
    }

    /// Returns whether the broker may lead partitions.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Returns whether a replica in `directory` is reachable. Also true if the directory is not
    /// known.
    pub fn has_online_directory(&self, directory: Uuid) -> bool {
        if self.directories.is_empty()
            || directory == directory::MIGRATING
            || directory == directory::UNASSIGNED
        {
            return true;
        }
        directory != directory::LOST && self.directories.contains(&directory)
    }
}

/// A controller's last registration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerRegistration {
    pub id: i32,
    pub incarnation_id: Uuid,
    pub zk_migration_ready: bool,
    pub listeners: Vec<Endpoint>,
    pub supported_features: BTreeMap<String, (i16, i16)>,
}

/// The registered brokers and controllers.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ClusterImage {
    pub brokers: OrdMap<i32, Arc<BrokerRegistration>>,
    pub controllers: OrdMap<i32, Arc<ControllerRegistration>>,
}

impl ClusterImage {
    pub fn broker(&self, id: i32) -> Option<&Arc<BrokerRegistration>> {
        self.brokers.get(&id)
    }

    /// Returns whether the broker is registered, unfenced and not shutting down.
    pub fn is_active(&self, id: i32) -> bool {
        self.brokers
            .get(&id)
            .is_some_and(|broker| broker.is_active())
    }
}

/// Whether a leader that was elected uncleanly has finished its recovery.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LeaderRecoveryState {
    #[default]
    Recovered,
    Recovering,
}

impl LeaderRecoveryState {
    /// Returns the state's code in records and requests.
    pub fn code(self) -> i8 {
        match self {
            LeaderRecoveryState::Recovered => 0,
            LeaderRecoveryState::Recovering => 1,
        }
    }

    pub fn from_code(code: i8) -> Option<LeaderRecoveryState> {
        match code {
            0 => Some(LeaderRecoveryState::Recovered),
            1 => Some(LeaderRecoveryState::Recovering),
            _ => None,
        }
    }
}

/// One partition's replicas and leadership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionRegistration {
    pub replicas: Vec<i32>,
    /// The directory of each replica, in the order of `replicas`.
    pub directories: Vec<Uuid>,
    pub isr: Vec<i32>,
    pub removing_replicas: Vec<i32>,
    pub adding_replicas: Vec<i32>,
    /// Eligible leader replicas (KIP-966).
    pub elr: Vec<i32>,
    pub last_known_elr: Vec<i32>,
    /// [`NO_LEADER`] if there is none.
    pub leader: i32,
    pub leader_recovery_state: LeaderRecoveryState,
    /// Increases with every election.
    pub leader_epoch: i32,
    /// Increases with every change.
    pub partition_epoch: i32,
}

impl PartitionRegistration {
    pub fn has_leader(&self) -> bool {
        self.leader != NO_LEADER
    }

    /// Returns the first replica, which is the leader under normal conditions.
    pub fn preferred_replica(&self) -> i32 {
        self.replicas.first().copied().unwrap_or(NO_LEADER)
    }

    /// Returns the directory of this broker's replica, or `None` if it has no replica.
    pub fn directory(&self, broker_id: i32) -> Option<Uuid> {
        let index = self
            .replicas
            .iter()
            .position(|&replica| replica == broker_id)?;
        self.directories.get(index).copied()
    }

    /// Returns the replicas whose directory is offline or whose broker is not `is_available`.
    pub fn offline_replicas(
        &self,
        cluster: &ClusterImage,
        is_available: impl Fn(&BrokerRegistration) -> bool,
    ) -> Vec<i32> {
        let is_offline = |index: usize, replica: i32| {
            cluster.broker(replica).is_none_or(|broker| {
                !is_available(broker)
                    || self
                        .directories
                        .get(index)
                        .is_some_and(|&directory| !broker.has_online_directory(directory))
            })
        };
        let offline = self
            .replicas
            .iter()
            .enumerate()
            .filter(|&(index, &replica)| is_offline(index, replica));
        offline.map(|(_, &replica)| replica).collect()
    }

    /// Returns whether the partition is being reassigned.
    pub fn is_reassigning(&self) -> bool {
        !self.removing_replicas.is_empty() || !self.adding_replicas.is_empty()
    }
}

/// A topic and its partitions.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicImage {
    pub name: String,
    pub id: Uuid,
    /// The partitions by index, which is normally contiguous. The map is copy-on-write.
    pub partitions: BTreeMap<i32, Arc<PartitionRegistration>>,
}

impl TopicImage {
    pub fn partition(&self, index: i32) -> Option<&Arc<PartitionRegistration>> {
        self.partitions.get(&index)
    }

    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }
}

/// All topics, by identifier and by name.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TopicsImage {
    pub(super) by_id: HashMap<Uuid, Arc<TopicImage>>,
    pub(super) by_name: OrdMap<String, Arc<TopicImage>>,
}

impl TopicsImage {
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.by_name.get(name)
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<TopicImage>> {
        self.by_id.get(&id)
    }

    pub fn partition(&self, topic: &str, partition: i32) -> Option<&Arc<PartitionRegistration>> {
        self.topic(topic)?.partition(partition)
    }

    /// Returns all topics, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.by_name.values()
    }

    /// Returns the topics from `name` on, sorted by name.
    pub fn iter_from(&self, name: &str) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.by_name
            .range::<_, str>((std::ops::Bound::Included(name), std::ops::Bound::Unbounded))
            .map(|(_, topic)| topic)
    }

    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    pub(super) fn insert(&mut self, topic: TopicImage) {
        let topic = Arc::new(topic);
        self.by_id.insert(topic.id, Arc::clone(&topic));
        self.by_name.insert(topic.name.clone(), topic);
    }

    /// Adds or replaces a partition of a topic. The topic is copied only if an older image shares
    /// it.
    pub(super) fn put_partition(&mut self, id: Uuid, index: i32, partition: PartitionRegistration) {
        let Some(by_id) = self.by_id.remove(&id) else {
            return;
        };
        let Some(topic) = self.by_name.get_mut(&by_id.name) else {
            return;
        };

        // With this second reference, `make_mut` would always copy the topic.
        drop(by_id);
        Arc::make_mut(topic)
            .partitions
            .insert(index, Arc::new(partition));
        self.by_id.insert(id, Arc::clone(topic));
    }

    pub(super) fn remove(&mut self, id: Uuid) -> Option<Arc<TopicImage>> {
        let topic = self.by_id.remove(&id)?;
        self.by_name.remove(&topic.name);
        Some(topic)
    }
}

/// The kind of a resource that has configs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConfigResourceType {
    Topic,
    Broker,
    BrokerLogger,
    ClientMetrics,
    Group,
}

impl ConfigResourceType {
    /// Returns the kind's code in records and requests.
    pub fn code(self) -> i8 {
        match self {
            ConfigResourceType::Topic => 2,
            ConfigResourceType::Broker => 4,
            ConfigResourceType::BrokerLogger => 8,
            ConfigResourceType::ClientMetrics => 16,
            ConfigResourceType::Group => 32,
        }
    }

    pub fn from_code(code: i8) -> Option<ConfigResourceType> {
        match code {
            2 => Some(ConfigResourceType::Topic),
            4 => Some(ConfigResourceType::Broker),
            8 => Some(ConfigResourceType::BrokerLogger),
            16 => Some(ConfigResourceType::ClientMetrics),
            32 => Some(ConfigResourceType::Group),
            _ => None,
        }
    }

    /// Returns Kafka's name, such as `BROKER_LOGGER`.
    pub fn name(self) -> &'static str {
        match self {
            ConfigResourceType::Topic => "TOPIC",
            ConfigResourceType::Broker => "BROKER",
            ConfigResourceType::BrokerLogger => "BROKER_LOGGER",
            ConfigResourceType::ClientMetrics => "CLIENT_METRICS",
            ConfigResourceType::Group => "GROUP",
        }
    }
}

/// A resource that has configs. A broker with an empty name stands for the cluster's default for
/// brokers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    pub type_: ConfigResourceType,
    pub name: String,
}

impl ConfigResource {
    pub fn topic(name: impl Into<String>) -> ConfigResource {
        ConfigResource {
            type_: ConfigResourceType::Topic,
            name: name.into(),
        }
    }

    pub fn broker(id: i32) -> ConfigResource {
        ConfigResource {
            type_: ConfigResourceType::Broker,
            name: id.to_string(),
        }
    }

    /// Returns the resource for the cluster-wide default broker configs.
    pub fn broker_default() -> ConfigResource {
        ConfigResource {
            type_: ConfigResourceType::Broker,
            name: String::new(),
        }
    }

    pub fn group(name: impl Into<String>) -> ConfigResource {
        ConfigResource {
            type_: ConfigResourceType::Group,
            name: name.into(),
        }
    }
}

/// The dynamic configs that are set, by resource.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ConfigsImage {
    pub(super) by_resource: OrdMap<ConfigResource, Arc<BTreeMap<String, String>>>,
}

impl ConfigsImage {
    /// Returns the configs that are set on `resource`, or `None` if there are none.
    pub fn resource(&self, resource: &ConfigResource) -> Option<&Arc<BTreeMap<String, String>>> {
        self.by_resource.get(resource)
    }

    /// Returns the value that is set on `resource` under `name`.
    pub fn value(&self, resource: &ConfigResource, name: &str) -> Option<&str> {
        self.by_resource
            .get(resource)?
            .get(name)
            .map(String::as_str)
    }

    /// Returns all resources with configs, sorted by type and name.
    pub fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<BTreeMap<String, String>>)> {
        self.by_resource.iter()
    }
}

/// The clients that a quota applies to: entity type (`user`, `client-id`, `ip`) to name, `None` for
/// the default.
pub type ClientQuotaEntity = BTreeMap<String, Option<String>>;

/// The client quotas: entity to quota name to value.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ClientQuotasImage {
    pub entities: OrdMap<ClientQuotaEntity, Arc<BTreeMap<String, f64>>>,
}

/// The producer ids that have been assigned.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ProducerIdsImage {
    /// The first id of the next block, or `None` before the first block.
    pub next_producer_id: Option<i64>,
}

/// One access control entry. Its numbers are the protocol's codes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessControlEntry {
    pub id: Uuid,
    pub resource_type: i8,
    pub resource_name: String,
    pub pattern_type: i8,
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission_type: i8,
}

/// The access control entries by id.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct AclsImage {
    pub entries: OrdMap<Uuid, Arc<AccessControlEntry>>,
}

impl AclsImage {
    /// Returns the ids whose entries differ from those in `older`. Skips the parts of the map that
    /// both images share.
    pub fn changed_ids(&self, older: &AclsImage) -> Vec<Uuid> {
        let changes = older.entries.diff(&self.entries);
        Vec::from_iter(changes.map(|change| match change {
            DiffItem::Add(id, _)
            | DiffItem::Remove(id, _)
            | DiffItem::Update { new: (id, _), .. } => *id,
        }))
    }
}

/// The server-side part of a SCRAM credential.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    pub salt: bytes::Bytes,
    pub stored_key: bytes::Bytes,
    pub server_key: bytes::Bytes,
    pub iterations: i32,
}

impl std::fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Keys must not appear in logs.
        f.debug_struct("ScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

/// The SCRAM credentials by mechanism (1 SCRAM-SHA-256, 2 SCRAM-SHA-512) and user.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ScramImage {
    pub credentials: OrdMap<(i8, String), Arc<ScramCredential>>,
}

impl ScramImage {
    /// Returns whether `user` has a credential for any mechanism.
    pub fn has_user(&self, user: &str) -> bool {
        (1..=2).any(|mechanism: i8| self.credentials.contains_key(&(mechanism, user.to_owned())))
    }
}

/// A delegation token without its secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelegationToken {
    pub token_id: String,
    pub owner: String,
    pub requester: String,
    pub renewers: Vec<String>,
    pub issue_timestamp_ms: i64,
    pub max_timestamp_ms: i64,
    pub expiration_timestamp_ms: i64,
}

/// The delegation tokens by id.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DelegationTokensImage {
    pub tokens: OrdMap<String, Arc<DelegationToken>>,
}

#[cfg(test)]
mod tests {
    use ottla_wire::common::random::Random;

    use super::*;

    #[test]
    fn the_changed_acls_are_those_that_a_full_comparison_finds() {
        const IDS: u64 = 3000;
        let mut random = Random::new(1);
        let mut image = AclsImage::default();
        for round in 0..300 {
            let older = image.clone();
            for _ in 0..1 + random.below(if round % 10 == 0 { 500 } else { 3 }) {
                let id = Uuid::from_u128(random.below(IDS).into());
                let entry = AccessControlEntry {
                    id,
                    resource_type: 2,
                    resource_name: round.to_string(),
                    pattern_type: 3,
                    principal: "User:a".to_owned(),
                    host: "*".to_owned(),
                    operation: 3,
                    permission_type: 3,
                };
                match random.below(3) {
                    0 => image.entries.remove(&id),
                    _ => image.entries.insert(id, Arc::new(entry)),
                };
            }

            let ids = (0..IDS).map(|id| Uuid::from_u128(id.into()));
            let expected = ids.filter(|id| older.entries.get(id) != image.entries.get(id));
            assert_eq!(
                image.changed_ids(&older),
                Vec::from_iter(expected),
                "round {round}"
            );
        }
    }
}
