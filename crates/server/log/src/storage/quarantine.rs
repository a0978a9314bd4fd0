//! The quarantine: all data that a broker takes out of use without deleting it.
//!
//! ```text
//!   t-0.<unique>-stray/*.log        a stray: the log of a replica that is not assigned here
//!   t-0.<unique>-stray/cut/         committed records that a follower truncated
//!   t-0.<topic id>-stray/damaged/   corrupt bytes, and whole logs that a repair replaced
//! ```
//!
//! Each entry is a `-stray` directory, because Apache Kafka rejects unknown directory names.
//!
//! Invariant: an entry without a valid [`Marker`] is deleted only on request. That covers entries
//! from Apache Kafka and earlier releases, and those that a crash left incomplete.

use std::path::Path;

use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::uuid::Uuid;
use serde_json::{Value, json};

use super::errors::StorageError;
use super::fs;

pub mod report;

const MARKER_FILE: &str = "quarantine.json";
pub(super) const DAMAGED_DIR: &str = "damaged";

/// The file that allows a broker to delete an entry automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub topic_id: Uuid,
    /// When data was last added to the entry, or when its topic was deleted.
    pub since_ms: i64,
    /// Whether the broker has replayed the deletion of the topic.
    pub is_topic_deleted: bool,
    /// Set if `balancer.delete.strays` applies to the entry.
    pub replaced: Option<ReplacedReplica>,
}

/// The state of a replica that was reassigned to another broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplacedReplica {
    /// No election up to this leader epoch has lost records of the replica.
    pub verified_epoch: i32,
    /// The leader epoch of the last record below the high watermark.
    pub committed_epoch: i32,
    pub high_watermark: i64,
}

impl Marker {
    /// Returns a marker for data that is now taken from the log in `dir`.
    pub(super) fn new(topic_id: Uuid, dir: &Path) -> Marker {
        // A clock that is behind, as after a boot, must not make the entry older than its files.
        let modified = fs::list(dir)
            .into_iter()
            .flatten()
            .filter_map(|file| fs::modified_ms(&file).ok());
        Marker {
            topic_id,
            since_ms: modified.fold(SystemClock::new().now_ms(), i64::max),
            is_topic_deleted: false,
            replaced: None,
        }
    }

    pub fn read(entry: &Path) -> Option<Marker> {
        let content = fs::read(&entry.join(MARKER_FILE)).ok()?;
        let json: Value = serde_json::from_slice(&content).ok()?;

        let epoch = |name: &str| i32::try_from(json[name].as_i64()?).ok();
        let replaced = || {
            Some(ReplacedReplica {
                verified_epoch: epoch("verifiedEpoch")?,
                committed_epoch: epoch("committedEpoch")?,
                high_watermark: json["highWatermark"].as_i64()?,
            })
        };
        let marker = Marker {
            topic_id: json["topicId"].as_str()?.parse().ok()?,
            since_ms: json["sinceMs"].as_i64()?,
            is_topic_deleted: json["topicDeleted"] == true,
            replaced: replaced(),
        };

        // A stray that an operator has put back into use still contains its old marker.
        (json["name"] == entry.file_name()?.to_str()?).then_some(marker)
    }

    /// Writes the marker without syncing it. A torn file is invalid, which keeps the entry.
    pub fn write(&self, entry: &Path) -> Result<(), StorageError> {
        let json = json!({
            "name": entry.file_name().unwrap_or_default().to_string_lossy(),
            "topicId": self.topic_id.to_string(),
            "sinceMs": self.since_ms,
            "topicDeleted": self.is_topic_deleted,
            "verifiedEpoch": self.replaced.map(|replica| replica.verified_epoch),
            "committedEpoch": self.replaced.map(|replica| replica.committed_epoch),
            "highWatermark": self.replaced.map(|replica| replica.high_watermark),
        });
        fs::write(&entry.join(MARKER_FILE), json.to_string().as_bytes())
    }

    /// Writes the marker so that a power loss cannot bring back the previous one.
    pub(super) fn write_synced(&self, entry: &Path) -> Result<(), StorageError> {
        self.write(entry)
            .and_then(|()| fs::sync_path(&entry.join(MARKER_FILE)))
    }
}

/// Starts the retention period of a new entry.
pub(super) fn start_retention(entry: &Path, topic_id: Option<Uuid>) {
    if let Some(topic_id) = topic_id
        && let Err(error) = Marker::new(topic_id, entry).write(entry)
    {
        tracing::warn!(
            "{} will not expire: {error}; delete it with 'ottla cluster quarantine purge'",
            entry.display()
        );
    }
}

/// Returns the size of the files in `dir` and in `depth` levels of subdirectories. Skips indexes,
/// which Apache Kafka leaves in each stray as sparse files of 10 MiB.
pub(super) fn size_bytes(dir: &Path, depth: u32) -> u64 {
    let size = |path: &Path| {
        if fs::is_dir(path) {
            Some(size_bytes(path, depth.checked_sub(1)?))
        } else {
            fs::size(path).ok()?
        }
    };
    let is_index = |path: &Path| {
        path.extension()
            .is_some_and(|extension| extension == "index" || extension == "timeindex")
    };
    fs::list(dir)
        .into_iter()
        .flatten()
        .filter(|path| !is_index(path))
        .filter_map(|path| size(&path))
        .sum()
}
