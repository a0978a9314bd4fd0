//! The Kafka client. `ottla-client` exports the part of it that programs use.
//!
//! The command-line tools use this client, and so do brokers when they fetch from a leader or call
//! the controller.
//!
//! From the outside in: [`admin`], [`producer`] and [`consumer`] are the clients that a program
//! uses; [`cluster`] caches metadata and chooses the broker for each request; [`pool`] keeps the
//! connections; [`conn`] is one connection. [`retry`] decides for all of them what an error means,
//! and [`config`] holds the properties.
//!
//! Invariant: async functions never block, and never hold a `std` lock across an `await`.

mod address_map;
pub mod admin;
mod boxed;
pub mod cluster;
mod committed;
mod compacted;
pub mod config;
pub mod conn;
pub mod consumer;
mod credentials;
mod dns;
pub mod error;
mod fetch_order;
mod group;
mod guard;
pub mod lag;
mod liveness;
pub mod lost_brokers;
pub mod metadata;
pub mod nodes;
pub mod outage_log;
pub mod pool;
pub mod producer;
mod reachability;
pub mod retry;
mod service_replicas;
mod service_topics;
pub mod share_consumer;
mod stop_signal;

pub use admin::Admin;
pub use cluster::Cluster;
pub use config::ProfileChooser;
pub use config::{ClientConfig, ClientConfigBuilder, ClientKind, ConfigError, Profile};
pub use consumer::{Consumer, ConsumerError, ConsumerRecord};
pub use error::{ApiError, ClientError, TransactionError};
pub use guard::ChangeGuard;
pub use producer::{Producer, ProducerRecord};

pub use bytes::Bytes;
pub use ottla_wire::common::topic_partition::TopicPartition;
pub use ottla_wire::protocol::batch::RecordHeader;
pub use ottla_wire::protocol::error_code::ErrorCode;

// For the tools, the services and the broker. `ottla-client` does not export these.
pub use address_map::AddressMap;
pub use admin::acls::matches_networks;
pub use admin::cluster::pin_to_cluster;
pub use admin::group_offsets::offsets_of_groups;
pub use admin::reassignments::replication_factor;
pub use cluster::identity::ADVERTISED_LISTENERS_ADVICE;
pub use cluster::probes::{connect_to_node, prefer_broker, reachability, with_latency_allowance};
pub use committed::offset_commit_topics_by_id;
pub use compacted::{CompactedTopic, ReadError, ReadPosition};
pub use config::bootstrap::{host_and_port, with_default_port};
pub use config::choices::properties;
pub use config::connect_to::{CONNECT_TO, CONNECT_TO_OVERRIDES};
pub use config::logging::{
    IGNORED_KEYS_WARNING, UNKNOWN_KEYS_WARNING, disable_config_logging, log_config_warnings,
};
pub use config::{Source as PropertySource, is_property_of};
pub use conn::login::prefetch_credentials;
pub use consumer::aborted::{AbortedFilter, control_type};
pub use consumer::observer::observe_fetches;
pub use consumer::offsets::fetch_committed;
pub use consumer::partition_reader::{Batches, PartitionPoll, PartitionReader};
pub use consumer::peek::{PeekRequest, PeekedBatches, fetch_existing, peek};
pub use fetch_order::FetchOrder;
pub use group::WakeReason;
pub use group::classic::{
    BoxFuture, Group, GroupProtocol, GroupSettings, JoinInterruption, NextStep,
};
pub use group::heartbeat::{
    HeartbeatOutcome, HeartbeatProtocol, Heartbeats, MemberAction, classify_heartbeat_error,
};
pub use producer::discard::discard_on_drop;
pub use producer::partitioner::{KeyHash, KeyPartitioner};
pub use reachability::{Reachability, UnreachableListeners};
pub use service_replicas::service_replicas;
pub use service_topics::{create_synced_topic, sync_topic, topic_config};
pub use stop_signal::until_stopped;
