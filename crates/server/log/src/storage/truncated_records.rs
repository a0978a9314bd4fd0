//! Committed records that a follower truncated because the leader lacks them. Kafka discards them.
//! Here they are kept in the quarantine, so that an operator can restore them:
//!
//! ```text
//!   t-0.<unique>-stray/cut/<base offset>.log   the batches from the cut on, in their segments
//!   t-0.<unique>-stray/cut/offsets.json        written last; without it the log was not cut
//! ```
//!
//! The segments are nested in a stray directory because Apache Kafka rejects other directory names
//! and may delete a stray's own segments, but ignores its subdirectories.

use std::path::{Path, PathBuf};

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use serde_json::{Value, json};

use super::dir_names::parse_stray_name;
use super::errors::StorageError;
use super::fs;

const RECORDS_DIR: &str = "cut";
const OFFSETS_FILE: &str = "offsets.json";

/// Describes the committed records that were truncated from a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TruncatedRecords {
    pub(super) topic_id: Option<Uuid>,
    pub(super) first_offset: i64,
    /// The leader epoch of the record before `first_offset`, or -1 if the log had none.
    pub(super) previous_epoch: i32,
    pub(super) high_watermark: i64,
}

impl TruncatedRecords {
    pub(super) fn segments_dir(stray: &Path) -> PathBuf {
        stray.join(RECORDS_DIR)
    }

    /// Returns the partition of a stray directory, or `None` if it does not hold truncated records.
    pub(super) fn partition_of(stray: &Path) -> Option<TopicPartition> {
        parse_stray_name(stray)
            .filter(|_| fs::exists(&TruncatedRecords::segments_dir(stray).join(OFFSETS_FILE)))
    }

    pub(super) fn read(stray: &Path) -> Result<TruncatedRecords, StorageError> {
        let path = TruncatedRecords::segments_dir(stray).join(OFFSETS_FILE);
        let parse = |json: Value| {
            Some(TruncatedRecords {
                topic_id: json.get("topicId")?.as_str().and_then(|id| id.parse().ok()),
                first_offset: json
                    .get("firstOffset")?
                    .as_i64()
                    .filter(|&offset| offset >= 0)?,
                previous_epoch: i32::try_from(json.get("previousEpoch")?.as_i64()?).ok()?,
                high_watermark: json
                    .get("highWatermark")?
                    .as_i64()
                    .filter(|&offset| offset > 0)?,
            })
        };

        let parsed = serde_json::from_slice(&fs::read(&path)?)
            .ok()
            .and_then(parse);
        parsed.ok_or_else(|| {
            StorageError::new(
                path,
                std::io::Error::new(std::io::ErrorKind::InvalidData, "the file is malformed"),
            )
        })
    }

    /// Writes and syncs the description file and the segments' directory entries.
    pub(super) fn write(&self, stray: &Path) -> Result<(), StorageError> {
        let json = json!({
            "topicId": self.topic_id.map(|id| id.to_string()),
            "firstOffset": self.first_offset,
            "previousEpoch": self.previous_epoch,
            "highWatermark": self.high_watermark,
        });
        fs::write_atomically(
            &TruncatedRecords::segments_dir(stray).join(OFFSETS_FILE),
            json.to_string().as_bytes(),
        )
    }
}
