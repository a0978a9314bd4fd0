//! Tells apart two metadata logs that were begun separately under one cluster id. Raft compares
//! only offsets and epochs, which such logs have in common. Not in Kafka.
//!
//! A history is identified by the timestamp of its first committed batch. Nodes send it in a tagged
//! field of Vote, BeginQuorumEpoch, EndQuorumEpoch and Fetch. A peer that sends none is accepted.
//!
//! A log that Kafka or an earlier release wrote may no longer have that batch. Its node sends the
//! last record of its oldest snapshot instead, which cannot belong to a history that began later.

use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use ottla_log::raft::control::read_batches;
use ottla_log::storage::errors::StorageError;
use ottla_log::storage::fs;
use ottla_wire::protocol::codec::{TaggedField, TaggedFields};
use parking_lot::Mutex;

use super::metadata_log::MetadataLogReader;
use super::snapshot_files::SnapshotFiles;

/// The file that keeps the id after the first batch is deleted. Apache Kafka ignores it.
const HISTORY_ID_FILE: &str = "history-id";
/// The field with the sender's [`OldestRecord`]. It is empty if nothing is committed there.
const OLDEST_RECORD_TAG: u32 = 10_050;
/// The empty field in the response to a request from another history.
const REJECTED_TAG: u32 = 10_051;

/// The oldest committed record that a node knows of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct OldestRecord {
    offset: i64,
    timestamp_ms: i64,
}

impl OldestRecord {
    fn from_fields(fields: &TaggedFields) -> Option<OldestRecord> {
        let mut data = find_field(fields, OLDEST_RECORD_TAG).filter(|data| data.len() >= 16)?;
        Some(OldestRecord {
            offset: data.get_i64(),
            timestamp_ms: data.get_i64(),
        })
    }

    fn from_id(id: i64) -> OldestRecord {
        OldestRecord {
            offset: 0,
            timestamp_ms: id,
        }
    }

    fn id(self) -> Option<i64> {
        (self.offset == 0).then_some(self.timestamp_ms)
    }
}

/// The history that this node's metadata log belongs to. Only the quorum thread changes it.
pub(super) struct History {
    path: PathBuf,
    log: MetadataLogReader,
    oldest: Mutex<Option<OldestRecord>>,
    stored_id: Mutex<Option<i64>>,
    /// When the last rejection was logged, in monotonic milliseconds.
    warned_ms: Mutex<Option<u64>>,
}

impl History {
    /// Reads the file in `dir`. An empty log belongs to no history, so its file is deleted.
    pub(super) fn open(
        dir: &Path,
        log: MetadataLogReader,
        is_empty: bool,
    ) -> Result<History, StorageError> {
        let path = dir.join(HISTORY_ID_FILE);
        if is_empty {
            fs::remove_file(&path)?;
        }

        // The id is stored twice, so that a damaged file does not read as another history.
        let content = fs::read_if_exists(&path)?.unwrap_or_default();
        let text = String::from_utf8_lossy(&content);
        let copies = text
            .trim_end()
            .split_once(' ')
            .filter(|(first, second)| first == second);
        let id = copies.and_then(|(first, _)| first.parse().ok());

        let oldest = Mutex::new(id.map(OldestRecord::from_id));
        Ok(History {
            path,
            log,
            oldest,
            stored_id: Mutex::new(id),
            warned_ms: Mutex::new(None),
        })
    }

    pub(super) fn is_known(&self) -> bool {
        self.oldest.lock().is_some()
    }

    fn id(&self) -> Option<i64> {
        self.oldest.lock().and_then(OldestRecord::id)
    }

    /// Identifies the history from the local files, once the log's first batch is committed.
    pub(super) fn identify(&self, snapshots: &SnapshotFiles) {
        if self.is_known() {
            return;
        }
        let oldest = self.timestamp_at(0).map(OldestRecord::from_id).or_else(|| {
            let (snapshot, _) = snapshots
                .list()
                .ok()?
                .into_iter()
                .find(|(id, _)| id.end_offset > 1)?;
            let timestamp_ms = snapshots.last_contained_log_timestamp_ms(snapshot).ok()?;
            (timestamp_ms > 0).then_some(OldestRecord {
                offset: snapshot.end_offset - 1,
                timestamp_ms,
            })
        });
        *self.oldest.lock() = oldest;
    }

    /// Takes the id of the leader whose log this node copies, unless it has one.
    pub(super) fn adopt(&self, id: i64) -> Result<(), StorageError> {
        if self.id().is_some() {
            return Ok(());
        }
        *self.oldest.lock() = Some(OldestRecord::from_id(id));
        self.store()
    }

    /// Writes the id to its file if it is not there yet. A full disk leaves that to the next call.
    pub(super) fn store(&self) -> Result<(), StorageError> {
        let stored_id = *self.stored_id.lock();
        let Some(id) = self.id().filter(|&id| stored_id != Some(id)) else {
            return Ok(());
        };
        match fs::write_atomically(&self.path, format!("{id} {id}\n").as_bytes()) {
            Ok(()) => *self.stored_id.lock() = Some(id),
            Err(error) if error.is_full() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Returns the tagged fields of a request.
    pub(super) fn fields(&self) -> TaggedFields {
        let oldest = *self.oldest.lock();
        let data = oldest.map(|record| {
            [
                record.offset.to_be_bytes(),
                record.timestamp_ms.to_be_bytes(),
            ]
            .concat()
        });
        single_field(OLDEST_RECORD_TAG, data.unwrap_or_default().into())
    }

    /// Returns the tagged fields of a response, which only a peer that sent its own gets.
    pub(super) fn response_fields(&self, request: &TaggedFields) -> TaggedFields {
        find_field(request, OLDEST_RECORD_TAG)
            .map(|_| self.fields())
            .unwrap_or_default()
    }

    /// Returns the tagged fields that reject a request of `node_id`, if it is of another history.
    pub(super) fn reject(
        &self,
        node_id: i32,
        request: &TaggedFields,
        now_ms: u64,
    ) -> Option<TaggedFields> {
        const WARNING_INTERVAL_MS: u64 = 60_000;
        if !self.differs_from(request) {
            return None;
        }

        let warned_ms = *self.warned_ms.lock();
        if warned_ms.is_none_or(|warned_ms| now_ms >= warned_ms + WARNING_INTERVAL_MS) {
            *self.warned_ms.lock() = Some(now_ms);
            tracing::warn!(
                "rejecting node {node_id}, which has another metadata history under the same \
                 cluster ID; keep the directories of both nodes until you know which one has your \
                 topics"
            );
        }
        Some(single_field(REJECTED_TAG, Bytes::new()))
    }

    /// Returns whether the tagged fields of a request or response show another history.
    pub(super) fn differs_from(&self, fields: &TaggedFields) -> bool {
        if find_field(fields, REJECTED_TAG).is_some() {
            return true;
        }
        // A history's id is the timestamp of its first record.
        let (Some(began_ms), Some(theirs)) = (self.id(), OldestRecord::from_fields(fields)) else {
            return false;
        };
        if let Some(id) = theirs.id() {
            return id != began_ms;
        }

        // If a clock was set back, the local record at that offset is older than the first one too.
        theirs.timestamp_ms < began_ms
            && self
                .timestamp_at(theirs.offset)
                .is_none_or(|own_ms| own_ms >= began_ms)
    }

    /// Returns the timestamp of the batch with `offset`, if the log has it.
    fn timestamp_at(&self, offset: i64) -> Option<i64> {
        if offset < self.log.start_offset() {
            return None;
        }
        let bytes = self.log.read(offset, 1).ok()?;
        let batch = read_batches(&bytes).next()?.ok()?;
        (batch.base_offset <= offset).then_some(batch.timestamp_ms)
    }
}

/// Returns the history id in the tagged fields of a response.
pub(super) fn id_in(fields: &TaggedFields) -> Option<i64> {
    OldestRecord::from_fields(fields)?.id()
}

fn find_field(fields: &TaggedFields, tag: u32) -> Option<&[u8]> {
    fields
        .as_slice()
        .iter()
        .find(|field| field.tag == tag)
        .map(|field| &field.data[..])
}

fn single_field(tag: u32, data: Bytes) -> TaggedFields {
    let mut fields = TaggedFields::default();
    fields.push(TaggedField { tag, data });
    fields
}

#[cfg(test)]
mod tests {
    use ottla_log::raft::control::data_batch;
    use ottla_log::raft::log::RaftLog;
    use ottla_wire::common::clock::SystemClock;

    use super::*;
    use crate::quorum::metadata_log::{METADATA_DIR, MetadataLog, MetadataLogConfig};

    fn history(dir: &Path, timestamps: &[i64]) -> History {
        let mut log =
            MetadataLog::open(dir, 0, &MetadataLogConfig::default(), SystemClock::shared())
                .expect("opened");
        for (&timestamp_ms, offset) in timestamps.iter().zip(0..) {
            log.append_as_follower(
                &data_batch(offset, 1, timestamp_ms, [Bytes::new()]).expect("a batch"),
            )
            .expect("appended");
        }
        let history = History::open(dir, log.reader(), false).expect("opened");
        history.identify(&SnapshotFiles::new(dir.join(METADATA_DIR)));
        history
    }

    #[test]
    fn a_record_from_before_the_first_is_of_another_history_unless_the_clock_was_set_back() {
        let dir = tempfile::tempdir().expect("a directory");
        let history = history(dir.path(), &[1000, 1100, 500]);
        for (offset, timestamp_ms, differs) in [
            (0, 1000, false),
            (0, 1001, true),
            (1, 1100, false),
            (1, 900, true),
            (2, 500, false),
            (9, 900, true),
            (9, 2000, false),
        ] {
            let data = [offset, timestamp_ms].map(i64::to_be_bytes).concat();
            assert_eq!(
                history.differs_from(&single_field(OLDEST_RECORD_TAG, data.into())),
                differs,
                "{offset}, {timestamp_ms}"
            );
        }

        assert!(!history.differs_from(&TaggedFields::default()));
        assert!(!history.differs_from(&single_field(
            OLDEST_RECORD_TAG,
            Bytes::from_static(b"short")
        )));
        assert!(history.response_fields(&TaggedFields::default()).is_empty());
    }

    #[test]
    fn the_file_does_not_count_if_it_is_damaged_or_the_log_is_empty() {
        let dir = tempfile::tempdir().expect("a directory");
        let history = history(dir.path(), &[1000]);
        let reopened = |is_empty| {
            History::open(dir.path(), history.log.clone(), is_empty)
                .expect("opened")
                .id()
        };
        history.store().expect("stored");
        assert_eq!([false, true, false].map(reopened), [Some(1000), None, None]);
        std::fs::write(&history.path, "1008 1000\n").expect("written");
        assert_eq!(reopened(false), None);
    }
}
