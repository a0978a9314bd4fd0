//! Persists the log start offsets of tiered partitions in the bucket. Segments do not record later
//! deletions, and a partition with no segments left would otherwise restart at offset 0.
//!
//! Each offset is encoded in an object name under `ottla/log-starts/`, which Apache Kafka ignores.
//! Names are unique, so a delayed write cannot undo a newer one, even without conditional writes.
//! Offsets that change together share one object instead; see [`LogStartBatches`].

mod batches;

use std::collections::BTreeSet;

use ottla_wire::common::uuid::Uuid;

pub use self::batches::LogStartBatches;
use crate::error::RemoteError;
use crate::segment::SegmentMetadata;
use crate::storage::RemoteStorage;

const FOLDER: &str = "log-starts/";

/// Marks the records before `offset` as deleted, unless their epoch is above `epoch`. After an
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
        format!(
            "{numbers}-{:08x}",
            crc32c::crc32c(format!("{topic_id}/{partition}/{numbers}").as_bytes())
        )
    }

    fn parse(name: &str) -> Option<LogStart> {
        let (epoch, rest) = name.split_once('-')?;
        let (offset, _) = rest.split_once('-').filter(|(_, crc)| crc.len() == 8)?;
        Some(LogStart {
            epoch: epoch.parse().ok()?,
            offset: offset.parse().ok()?,
        })
    }
}

/// The log start offsets stored in the bucket for one partition.
#[derive(Debug, Default)]
pub struct LogStarts {
    topic_id: Uuid,
    partition: i32,
    starts: Vec<LogStart>,
    batched: Vec<LogStart>,
}

fn topic_folder(storage: &RemoteStorage, topic_id: Uuid) -> String {
    storage.auxiliary_object_key(&format!("{FOLDER}{topic_id}/"))
}

impl LogStarts {
    pub async fn read(
        storage: &RemoteStorage,
        topic_id: Uuid,
        partition: i32,
    ) -> Result<LogStarts, RemoteError> {
        LogStarts::read_with(
            storage,
            &LogStartBatches::read(storage).await?,
            topic_id,
            partition,
        )
        .await
    }

    /// Reads the partition's own objects, and adds its entries in `batches`.
    pub async fn read_with(
        storage: &RemoteStorage,
        batches: &LogStartBatches,
        topic_id: Uuid,
        partition: i32,
    ) -> Result<LogStarts, RemoteError> {
        let folder = format!("{}{partition}/", topic_folder(storage, topic_id));
        let mut starts = Vec::new();
        for object in storage.bucket().list(&folder).await? {
            let name = object.key.strip_prefix(&folder).unwrap_or_default();
            // Skip unrelated files such as `.DS_Store`.
            let Some(start) = LogStart::parse(name) else {
                continue;
            };
            if start.name(topic_id, partition) != name {
                let reason = "the checksum in its name is wrong".to_owned();
                return Err(RemoteError::Damaged {
                    object: storage.bucket().url_of(&object.key),
                    reason,
                });
            }
            starts.push(start);
        }

        Ok(LogStarts {
            topic_id,
            partition,
            starts,
            batched: batches
                .starts
                .get(&(topic_id, partition))
                .cloned()
                .unwrap_or_default(),
        })
    }

    fn all(&self) -> impl Iterator<Item = &LogStart> {
        self.starts.iter().chain(&self.batched)
    }

    /// Returns the minimum log start offset for a log with these epochs. It may exceed the log end.
    pub fn of(&self, epochs: &[(i32, i64)]) -> i64 {
        let within = |start: &LogStart| {
            epochs
                .iter()
                .find(|entry| entry.0 > start.epoch)
                .map_or(start.offset, |entry| entry.1.min(start.offset))
        };
        self.all().map(within).max().unwrap_or(0)
    }

    /// Returns whether the bucket already records the log start `offset` for `epoch`.
    pub fn has(&self, epoch: i32, offset: i64) -> bool {
        self.all()
            .any(|known| known.supersedes(LogStart { epoch, offset }))
    }

    /// Returns whether the segment's tail has diverged: a later epoch resumed within or before it.
    pub fn is_segment_superseded(&self, segment: &SegmentMetadata) -> bool {
        let last_epoch = segment
            .leader_epochs
            .last()
            .map_or(i32::MAX, |(epoch, _)| *epoch);
        self.all()
            .any(|start| start.epoch > last_epoch && start.offset <= segment.end_offset)
    }

    fn key(&self, storage: &RemoteStorage, start: LogStart) -> String {
        format!(
            "{}{}/{}",
            topic_folder(storage, self.topic_id),
            self.partition,
            start.name(self.topic_id, self.partition)
        )
    }

    async fn put(&self, storage: &RemoteStorage, start: LogStart) -> Result<(), RemoteError> {
        let key = self.key(storage, start);
        storage
            .bucket()
            .put(&key, format!("{}\n", start.offset).into())
            .await?;
        storage.bucket().head(&key).await?;
        Ok(())
    }

    /// Stores a log start offset and deletes superseded entries. The caller must own the bucket.
    pub async fn add(
        self,
        storage: &RemoteStorage,
        epoch: i32,
        offset: i64,
    ) -> Result<(), RemoteError> {
        let new = LogStart { epoch, offset };
        self.put(storage, new).await?;
        for &old in self
            .starts
            .iter()
            .filter(|old| **old != new && new.supersedes(**old))
        {
            // A leftover object is harmless, and is deleted with the next log start.
            if storage
                .bucket()
                .delete(&self.key(storage, old))
                .await
                .is_err()
            {
                break;
            }
        }
        Ok(())
    }

    /// Replaces the partition's own objects, for a cluster that takes over the bucket.
    pub async fn replace(
        self,
        storage: &RemoteStorage,
        epoch: i32,
        offset: i64,
    ) -> Result<(), RemoteError> {
        let new = LogStart { epoch, offset };
        if offset > 0 && !self.starts.contains(&new) {
            self.put(storage, new).await?;
        }
        for &old in self.starts.iter().filter(|old| **old != new) {
            storage.bucket().delete(&self.key(storage, old)).await?;
        }
        Ok(())
    }

    /// Returns the URL of the folder with the log start offsets, for messages.
    pub fn url(&self, storage: &RemoteStorage) -> String {
        let own = format!(
            "{}{}/",
            topic_folder(storage, self.topic_id),
            self.partition
        );
        storage.bucket().url_of(&if self.starts.is_empty() {
            batches::folder(storage)
        } else {
            own
        })
    }

    /// Returns the (topic id, partition) pairs that have a stored log start offset.
    pub async fn partitions(
        storage: &RemoteStorage,
        batches: &LogStartBatches,
    ) -> Result<BTreeSet<(Uuid, i32)>, RemoteError> {
        let root = storage.auxiliary_object_key(FOLDER);
        let partition_in = |key: &str| {
            let mut parts = key.strip_prefix(&root)?.split('/');
            Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
        };
        Ok(storage
            .bucket()
            .list(&root)
            .await?
            .iter()
            .filter_map(|object| partition_in(&object.key))
            .chain(batches.starts.keys().copied())
            .collect())
    }

    /// Returns whether any partition of a topic has a stored log start offset.
    pub async fn exist_for_topic(
        storage: &RemoteStorage,
        topic_id: Uuid,
    ) -> Result<bool, RemoteError> {
        Ok(LogStartBatches::read(storage).await?.has_topic(topic_id)
            || !storage
                .bucket()
                .list(&topic_folder(storage, topic_id))
                .await?
                .is_empty())
    }

    /// Deletes all stored log start offsets of a deleted topic.
    pub async fn delete_topic(storage: &RemoteStorage, topic_id: Uuid) -> Result<(), RemoteError> {
        for object in storage
            .bucket()
            .list(&topic_folder(storage, topic_id))
            .await?
        {
            storage.bucket().delete(&object.key).await?;
        }
        LogStartBatches::read(storage)
            .await?
            .delete_topic(storage, topic_id)
            .await
    }
}
