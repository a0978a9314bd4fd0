//! Keeps the log starts of tiered partitions in the store. A segment does not say which of its records
//! were deleted after its upload, and a partition whose segments have all gone would begin again at 0.
//!
//! Each start is the name of an object below `ottla/log-starts/`, where Apache Kafka does not look. No
//! name is used for two starts, so a late write cannot undo a newer one, and none needs a condition.

use std::collections::BTreeSet;

use ottla_wire::common::uuid::Uuid;

use crate::error::RemoteError;
use crate::segment::SegmentMetadata;
use crate::storage::RemoteStorage;

const FOLDER: &str = "log-starts/";

/// Says that the records before `offset` are deleted, unless their epoch is above `epoch`. After an
/// unclean election, a later leader may have given the same offsets to new records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LogStart {
    epoch: i32,
    offset: i64,
}

impl LogStart {
    fn supersedes(self, other: LogStart) -> bool {
        self.epoch >= other.epoch && self.offset >= other.offset
    }

    /// Returns the object name, with a checksum because a wrong digit would delete records.
    fn name(self, topic_id: Uuid, partition: i32) -> String {
        let numbers = format!("{:010}-{:020}", self.epoch, self.offset);
        format!("{numbers}-{:08x}", crc32c::crc32c(format!("{topic_id}/{partition}/{numbers}").as_bytes()))
    }

    fn parse(name: &str) -> Option<LogStart> {
        let (epoch, rest) = name.split_once('-')?;
        let (offset, _) = rest.split_once('-').filter(|(_, crc)| crc.len() == 8)?;
        Some(LogStart { epoch: epoch.parse().ok()?, offset: offset.parse().ok()? })
    }
}

/// The starts that the store has of one partition.
#[derive(Debug, Default)]
pub struct LogStarts {
    topic_id: Uuid,
    partition: i32,
    starts: Vec<LogStart>,
}

fn topic_folder(storage: &RemoteStorage, topic_id: Uuid) -> String {
    storage.auxiliary_object_key(&format!("{FOLDER}{topic_id}/"))
}

impl LogStarts {
    pub async fn read(storage: &RemoteStorage, topic_id: Uuid, partition: i32) -> Result<LogStarts, RemoteError> {
        let (folder, mut starts) = (format!("{}{partition}/", topic_folder(storage, topic_id)), Vec::new());
        for object in storage.bucket().list(&folder).await? {
            let name = object.key.strip_prefix(&folder).unwrap_or_default();
            // A directory may also have files such as `.DS_Store`.
            let Some(start) = LogStart::parse(name) else { continue };
            if start.name(topic_id, partition) != name {
                let reason = "the checksum in the object name is wrong".to_owned();
                return Err(RemoteError::Damaged { object: storage.bucket().url_of(&object.key), reason });
            }
            starts.push(start);
        }
        Ok(LogStarts { topic_id, partition, starts })
    }

    /// Returns the lowest start of a log with these epochs. That can lie beyond its end.
    pub fn of(&self, epochs: &[(i32, i64)]) -> i64 {
        let within = |start: &LogStart| epochs.iter().find(|it| it.0 > start.epoch).map_or(start.offset, |it| it.1.min(start.offset));
        self.starts.iter().map(within).max().unwrap_or(0)
    }

    /// Returns whether the store knows that a log starts at `offset`, which lies in `epoch`.
    pub fn has(&self, epoch: i32, offset: i64) -> bool {
        self.starts.iter().any(|known| known.supersedes(LogStart { epoch, offset }))
    }

    /// Returns whether the log has gone on in a later epoch from an offset within or before this segment,
    /// whose end is then of a lost history.
    pub fn is_segment_superseded(&self, segment: &SegmentMetadata) -> bool {
        let last_epoch = segment.leader_epochs.last().map_or(i32::MAX, |(epoch, _)| *epoch);
        self.starts.iter().any(|start| start.epoch > last_epoch && start.offset <= segment.end_offset)
    }

    fn key(&self, storage: &RemoteStorage, start: LogStart) -> String {
        format!("{}{}/{}", topic_folder(storage, self.topic_id), self.partition, start.name(self.topic_id, self.partition))
    }

    async fn put(&self, storage: &RemoteStorage, start: LogStart) -> Result<(), RemoteError> {
        let key = self.key(storage, start);
        storage.bucket().put(&key, format!("{}\n", start.offset).into()).await?;
        storage.bucket().head(&key).await?;
        Ok(())
    }

    /// Stores a start, and deletes those that it makes needless. The caller must own the store.
    pub async fn add(self, storage: &RemoteStorage, epoch: i32, offset: i64) -> Result<(), RemoteError> {
        let new = LogStart { epoch, offset };
        self.put(storage, new).await?;
        for &old in self.starts.iter().filter(|old| **old != new && new.supersedes(**old)) {
            // A leftover object is harmless, and is deleted with the next log start.
            if storage.bucket().delete(&self.key(storage, old)).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    /// Makes a start the only one, for a cluster that takes the store over.
    pub async fn replace(self, storage: &RemoteStorage, epoch: i32, offset: i64) -> Result<(), RemoteError> {
        let new = LogStart { epoch, offset };
        if offset > 0 && !self.starts.contains(&new) {
            self.put(storage, new).await?;
        }
        for &old in self.starts.iter().filter(|old| **old != new) {
            storage.bucket().delete(&self.key(storage, old)).await?;
        }
        Ok(())
    }

    /// Returns the address of their folder, for messages.
    pub fn url(&self, storage: &RemoteStorage) -> String {
        storage.bucket().url_of(&format!("{}{}/", topic_folder(storage, self.topic_id), self.partition))
    }

    /// Returns the topic's id and the number of each partition that has a start.
    pub async fn partitions(storage: &RemoteStorage) -> Result<BTreeSet<(Uuid, i32)>, RemoteError> {
        let root = storage.auxiliary_object_key(FOLDER);
        let partition_in = |key: &str| {
            let mut parts = key.strip_prefix(&root)?.split('/');
            Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
        };
        Ok(storage.bucket().list(&root).await?.iter().filter_map(|object| partition_in(&object.key)).collect())
    }

    /// Returns whether any partition of a topic has a start.
    pub async fn exist_for_topic(storage: &RemoteStorage, topic_id: Uuid) -> Result<bool, RemoteError> {
        Ok(!storage.bucket().list(&topic_folder(storage, topic_id)).await?.is_empty())
    }

    /// Deletes the starts of all partitions of a deleted topic.
    pub async fn delete_topic(storage: &RemoteStorage, topic_id: Uuid) -> Result<(), RemoteError> {
        for object in storage.bucket().list(&topic_folder(storage, topic_id)).await? {
            storage.bucket().delete(&object.key).await?;
        }
        Ok(())
    }
}
