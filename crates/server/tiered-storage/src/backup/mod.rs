//! Backs up a cluster to the tiered storage bucket, and restores it from backups and segments.
//!
//! | Below `ottla/backup/` | Holds | Written by |
//! |---|---|---|
//! | `clusters/ID/metadata/OFFSET` | The metadata, and the topics that were deleted lately | The first broker that sees a change |
//! | `clusters/ID/positions/BROKER/NUMBER` | That broker's checkpoint: its replicas' offsets, its retention settings, and the newest batches of its compacted partitions | That broker |
//! | `clusters/ID/stopped/BROKER` | That its last checkpoint is that of a clean stop | That broker |
//! | `logs/TOPICID/PARTITION/` | The earlier batches of a compacted partition | Its leader |
//! | `clusters/ID/plan` | The state with which a restored cluster begins | `ottla restore` |
//! | `clusters/ID/plan-settled` | The same, once the old cluster can no longer change the bucket | `ottla restore` |
//!
//! Invariant: a new version gets a new key and is read back, and the version before it stays. A
//! failed or silently corrupted write therefore loses no backup. Invariant: a restored cluster has
//! a new id, so it never writes below the id of the old one.

mod aborted_inputs;
pub mod cluster;
pub mod completeness;
pub mod ends;
mod format;
pub mod groups;
pub mod install;
pub mod logs;
pub mod partial_txns;
pub mod partition;
pub mod plan;
pub mod replicas;
pub mod retention;
mod schemas;
pub mod sources;
mod store;
mod superseded;
pub mod tails;
pub mod topic;
pub mod unknown;

pub use store::{BackupError, Store};

/// Parses bytes as each kind of object and request, for tests and fuzzers.
pub fn parse_all(bytes: &[u8]) {
    let bytes = bytes::Bytes::copy_from_slice(bytes);
    let _ = format::unframe("name", &bytes);
    let _ = format::decode::<plan::RestorePlan>(bytes.clone()).map(|plan| plan.metadata.image());
    let _ =
        format::decode::<cluster::MetadataBackup>(bytes.clone()).map(|metadata| metadata.image());
    let _ = format::decode::<cluster::Checkpoint>(bytes.clone());
    let _ = format::decode::<logs::BackupIndex>(bytes.clone());
    let _ = topic::CommitRestoreRequest::parse(&String::from_utf8_lossy(&bytes));
    let _ = format::decode::<topic::PrepareLogsRequest>(bytes);
}

#[cfg(test)]
mod tests;
