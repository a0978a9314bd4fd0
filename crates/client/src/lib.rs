//! An asynchronous Kafka client on tokio, with the properties and method names of Kafka's Java
//! clients. A program depends on `ottla-client` alone, or uses it as `ottla::client`.
//!
//! | To | Use |
//! |---|---|
//! | set addresses, TLS, a login and other properties | [`ClientConfig::builder`] |
//! | write records, also in transactions | [`Producer`] |
//! | read records, alone or in a group | [`Consumer`] |
//! | read records in a share group | [`share_consumer::ShareConsumer`] |
//! | manage topics, configs, groups and ACLs | [`Admin`] |
//! | send any other request | [`Cluster::send_to_any`] |
//!
//! ```no_run
//! use ottla_client::{ClientConfig, ClientError, ClientKind, Producer, ProducerRecord};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), ClientError> {
//!     let config = ClientConfig::with_servers(ClientKind::Producer, "localhost:9092")?;
//!     let producer = Producer::connect(&config).await?;
//!     let record = ProducerRecord { topic: "orders", value: Some(b"tea"), ..Default::default() };
//!     let stored = producer.send(record).await?.await?;
//!     println!("stored in {}", stored.topic_partition);
//!     Ok(())
//! }
//! ```
//!
//! `src/guide/client.md` has examples, the equivalents of rdkafka's calls, and the supported paths.
//!
//! # Inside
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
#[doc(hidden)]
pub mod internal;
mod lag;
mod liveness;
pub mod lost_brokers;
pub mod metadata;
pub mod nodes;
#[doc(hidden)]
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
#[doc(hidden)]
pub use config::ProfileChooser;
pub use config::{ClientConfig, ClientConfigBuilder, ClientKind, ConfigError, Profile};
pub use consumer::{Consumer, ConsumerError, ConsumerRecord};
pub use error::{ApiError, ClientError, TransactionError};
pub use guard::ChangeGuard;
pub use producer::{Producer, ProducerRecord};

// Re-exported so that programs need no second dependency for the types in this crate's API.
pub use bytes::Bytes;
pub use common::topic_partition::TopicPartition;
pub use ottla_security as security;
pub use ottla_wire::{common, protocol};
pub use protocol::batch::RecordHeader;
pub use protocol::error_code::ErrorCode;
