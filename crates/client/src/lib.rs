//! The client side of Kafka's protocol. The command-line tools use it, and so do brokers when they
//! fetch from a leader or call the controller.
//!
//! From the outside in: [`admin`], [`producer`] and [`consumer`] are the clients that a program
//! uses; [`cluster`] caches metadata and chooses the broker for each request; [`pool`] keeps the
//! connections; [`conn`] is one connection. [`retry`] decides for all of them what an error means,
//! and [`config`] holds the properties.
//!
//! Programs use this crate as `ottla::client`.
//!
//! Invariant: no async function here blocks its thread, or holds a lock of the standard library
//! over an `await`.

pub mod admin;
mod boxed;
pub mod cluster;
mod committed;
pub mod config;
pub mod conn;
pub mod consumer;
mod credentials;
mod dns;
pub mod error;
mod group;
mod guard;
#[doc(hidden)]
pub mod internal;
pub mod lost_brokers;
pub mod metadata;
pub mod nodes;
pub mod pool;
pub mod producer;
pub mod retry;
pub mod share_consumer;
#[doc(hidden)]
pub mod troubles;

pub use admin::Admin;
pub use cluster::Cluster;
#[doc(hidden)]
pub use config::ProfileChooser;
pub use config::{ClientConfig, ClientConfigBuilder, ClientKind, ConfigError, Profile};
pub use error::{ApiError, ClientError, TransactionError};
pub use guard::ChangeGuard;
pub use producer::{Producer, ProducerRecord};

use ottla_security as security;
use ottla_wire::{common, protocol};
