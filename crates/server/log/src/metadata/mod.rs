//! The cluster's metadata as every part of a node sees it. It is an immutable
//! [`image::MetadataImage`]. A [`delta::MetadataDelta`] replays records of `__cluster_metadata` to
//! create the next image, which is passed to the [`publisher::Publisher`]s.
//!
//! Invariant: only replayed records change an image. Nothing here writes files except
//! [`mod@format`], when a node is formatted.
//! Invariant: an image and the records that `snapshot` writes for it are equivalent.
//!
//! Source: Kafka's `org.apache.kafka.image` and `org.apache.kafka.metadata`.

pub mod cache;
pub mod config;
pub mod delta;
pub mod features;
pub mod format;
pub mod image;
pub mod loader;
pub mod publisher;
pub mod record;
pub mod replay;
pub mod schema;
pub mod snapshot;
