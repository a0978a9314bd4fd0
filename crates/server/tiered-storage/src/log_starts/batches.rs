//! Stores the log start offsets of many partitions in one object,
//! `ottla/log-start-batches/NUMBER-CRC`, with lines of the form `TOPICID PARTITION EPOCH OFFSET`.
//!
//! Invariant: a writer deletes only objects that it has merged into its own. So brokers can write
//! concurrently, and a reader merges whatever it finds.

use std::collections::BTreeMap;

use ottla_wire::common::uuid::Uuid;

use super::LogStart;
use crate::error::RemoteError;
use crate::storage::RemoteStorage;

const MAX_OBJECT_BYTES: u64 = 256 << 20;
/// Only a replica of the bucket that ignores deletions has more objects. The older ones are merged.
const MAX_OBJECTS: usize = 256;
const MAX_LISTINGS: usize = 20;

pub(super) fn folder(storage: &RemoteStorage) -> String {
    storage.auxiliary_object_key("log-start-batches/")
}

/// Returns the number and the checksum in an object's key.
fn parse_key(key: &str) -> Option<(u64, u32)> {
    let (number, crc) = key.rsplit('/').next()?.split_once('-')?;
    Some((number.parse().ok()?, u32::from_str_radix(crc, 16).ok()?))
}

fn damaged(storage: &RemoteStorage, key: &str) -> RemoteError {
    RemoteError::Damaged {
        object: storage.bucket().url_of(key),
        reason: "its checksum is wrong".to_owned(),
    }
}

/// The merged content of the shared objects.
#[derive(Default)]
pub struct LogStartBatches {
    keys: Vec<String>,
    pub(super) starts: BTreeMap<(Uuid, i32), Vec<LogStart>>,
}

impl LogStartBatches {
    /// Reads and merges the newest objects. Lists them again if one is deleted meanwhile.
    pub async fn read(storage: &RemoteStorage) -> Result<LogStartBatches, RemoteError> {
        'listing: for _ in 0..MAX_LISTINGS {
            let mut batches = LogStartBatches::default();
            for object in storage
                .bucket()
                .list(&folder(storage))
                .await?
                .into_iter()
                .rev()
                .take(MAX_OBJECTS)
            {
                let Some((_, crc)) = parse_key(&object.key) else {
                    continue;
                };

                let bytes = match storage.bucket().get(&object.key, MAX_OBJECT_BYTES).await {
                    Err(error) if error.is_not_found() => continue 'listing,
                    bytes => bytes?,
                };
                if crc32c::crc32c(&bytes) != crc
                    || !String::from_utf8_lossy(&bytes)
                        .lines()
                        .all(|line| batches.add_line(line).is_some())
                {
                    return Err(damaged(storage, &object.key));
                }
                batches.keys.push(object.key);
            }

            return Ok(batches);
        }

        Err(RemoteError::Unavailable(format!(
            "{} keeps changing; try again",
            storage.bucket().url_of(&folder(storage))
        )))
    }

    fn add_line(&mut self, line: &str) -> Option<()> {
        let mut words = line.split(' ');
        self.add(
            (words.next()?.parse().ok()?, words.next()?.parse().ok()?),
            words.next()?.parse().ok()?,
            words.next()?.parse().ok()?,
        );
        Some(())
    }

    pub fn add(&mut self, partition: (Uuid, i32), epoch: i32, offset: i64) {
        let new = LogStart { epoch, offset };
        let known = self.starts.entry(partition).or_default();
        if !known.iter().any(|old| old.supersedes(new)) {
            known.retain(|old| !new.supersedes(*old));
            known.push(new);
        }
    }

    /// Replaces the objects that were read with one. The caller must own the bucket.
    pub async fn save(self, storage: &RemoteStorage) -> Result<(), RemoteError> {
        let mut text = String::new();
        for ((topic_id, partition), starts) in &self.starts {
            text.extend(
                starts.iter().map(|start| {
                    format!("{topic_id} {partition} {} {}\n", start.epoch, start.offset)
                }),
            );
        }

        // The keys are ordered newest first.
        let number = self
            .keys
            .first()
            .and_then(|key| parse_key(key))
            .map_or(0, |(number, _)| number.wrapping_add(1));
        let bucket = storage.bucket();
        let key = format!(
            "{}{number:020}-{:08x}",
            folder(storage),
            crc32c::crc32c(text.as_bytes())
        );
        bucket.put(&key, text.clone().into()).await?;
        // Read the object back before deleting those that it replaces.
        if bucket.get(&key, MAX_OBJECT_BYTES).await? != text {
            bucket.delete(&key).await?;
            return Err(damaged(storage, &key));
        }

        // A leftover object is harmless, and the next writer deletes it.
        let _ = self.delete(storage).await;
        Ok(())
    }

    /// Deletes the objects that were read.
    pub async fn delete(self, storage: &RemoteStorage) -> Result<(), RemoteError> {
        for key in &self.keys {
            storage.bucket().delete(key).await?;
        }
        Ok(())
    }

    pub(super) fn has_topic(&self, topic_id: Uuid) -> bool {
        self.starts.keys().any(|(id, _)| *id == topic_id)
    }

    pub(super) async fn delete_topic(
        mut self,
        storage: &RemoteStorage,
        topic_id: Uuid,
    ) -> Result<(), RemoteError> {
        if !self.has_topic(topic_id) {
            return Ok(());
        }
        self.starts.retain(|(id, _), _| *id != topic_id);
        self.save(storage).await
    }
}
