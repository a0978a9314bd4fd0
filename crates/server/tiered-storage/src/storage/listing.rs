//! Finds segments, partitions and transactions in a bucket without the metadata topic.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, StreamExt};
use ottla_log::storage::inspect::snapshot_producers;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::Batches;

use super::RemoteStorage;
use crate::error::RemoteError;
use crate::history::{History, OpenTxn};
use crate::indexes;
use crate::layout::{LOG_SUFFIX, Layout, MANIFEST_SUFFIX};
use crate::log_starts::{LogStartBatches, LogStarts};
use crate::segment::{AbortedTxn, IndexType, ListedSegment, SegmentMetadata};

const CONCURRENT_REQUESTS: usize = 64;

impl RemoteStorage {
    /// Lists the segments of `topic`, or of all topics, sorted by topic, partition and offset.
    pub async fn list(&self, topic: Option<&str>) -> Result<Vec<ListedSegment>, RemoteError> {
        self.list_from(
            &topic.map(|topic| format!("{topic}-")).unwrap_or_default(),
            topic,
        )
        .await
    }

    /// Lists the segments of one partition by offset.
    pub async fn list_partition(
        &self,
        topic: &str,
        topic_id: Uuid,
        partition: i32,
    ) -> Result<Vec<ListedSegment>, RemoteError> {
        self.list_from(
            &self.0.layout.folder(topic, topic_id, partition),
            Some(topic),
        )
        .await
    }

    /// Returns the partitions that have a folder, without listing their objects.
    pub(crate) async fn list_folders(&self) -> Result<Vec<(String, Uuid, i32)>, RemoteError> {
        let prefix = self.0.config.prefix.as_str();
        let layout = self.0.layout;
        let folders_below = |start: String| async move {
            self.0
                .bucket
                .folders(&start)
                .await
                .map_err(|error| RemoteError::Unavailable(self.mask(error.to_string())))
        };

        let mut folders = folders_below(prefix.to_owned()).await?;
        // This layout has a folder for each topic, with one for each partition in it.
        if layout == Layout::Aiven {
            folders.retain(|topic| {
                topic
                    .strip_prefix(prefix)
                    .is_some_and(|topic| layout.parse_folder(&format!("{topic}/0")).is_some())
            });
            let partitions = run_concurrently(folders.len(), |n| {
                Box::pin(folders_below(format!("{}/", folders[n])))
            })
            .await?;
            folders = partitions.concat();
        }

        let named = folders
            .iter()
            .filter_map(|folder| layout.parse_folder(folder.strip_prefix(prefix)?));
        Ok(named
            .map(|(topic, topic_id, partition)| (topic.to_owned(), topic_id, partition))
            .collect())
    }

    /// Groups the objects whose keys begin with `start` into segments, optionally of only one
    /// topic.
    async fn list_from(
        &self,
        start: &str,
        topic: Option<&str>,
    ) -> Result<Vec<ListedSegment>, RemoteError> {
        let prefix = &self.0.config.prefix;
        let layout = self.0.layout;
        let start = format!("{prefix}{start}");
        let objects = self
            .0
            .bucket
            .list(&start)
            .await
            .map_err(|error| RemoteError::Unavailable(self.mask(error.to_string())))?;
        let prefix = prefix.clone();
        let wanted = topic.map(str::to_owned);

        self.decode(move || {
            let is_required = |suffix: &str| {
                layout == Layout::Aiven || suffix != layout.suffix_of(IndexType::Transaction)
            };
            let mut segments = BTreeMap::new();
            for object in objects {
                let Some((name, suffix)) = object
                    .key
                    .strip_prefix(prefix.as_str())
                    .and_then(|key| layout.parse(key))
                else {
                    continue;
                };

                let SegmentMetadata {
                    topic,
                    topic_id,
                    partition,
                    start_offset,
                    id,
                    ..
                } = name;
                if wanted.as_ref().is_some_and(|wanted| *wanted != topic) {
                    continue;
                }

                let entry = segments.entry((topic.clone(), topic_id, partition, start_offset, id));
                let listed = entry.or_insert(ListedSegment {
                    topic,
                    topic_id,
                    partition,
                    start_offset,
                    id,
                    is_whole: false,
                    missing_objects: layout
                        .suffixes()
                        .iter()
                        .filter(|suffix| is_required(suffix))
                        .count(),
                    stored_bytes: 0,
                    data_bytes: 0,
                    modified_ms: 0,
                });
                listed.missing_objects -= usize::from(is_required(suffix));

                // The object with the first suffix is uploaded last.
                listed.is_whole |= suffix == layout.suffixes()[0];
                listed.stored_bytes = listed.stored_bytes.saturating_add(object.size);

                if suffix != MANIFEST_SUFFIX {
                    listed.data_bytes = listed.data_bytes.saturating_add(object.size);
                }
                listed.modified_ms = listed.modified_ms.max(object.modified_ms);
            }

            segments.into_values().collect()
        })
        .await
    }

    /// Reads the metadata of a completely uploaded segment.
    pub async fn describe(&self, listed: &ListedSegment) -> Result<SegmentMetadata, RemoteError> {
        let name = metadata_from_listing(listed);
        if self.0.layout == Layout::LocalTieredStorage {
            return self.describe_files(name, listed.modified_ms).await;
        }
        let key = self.key(&name, MANIFEST_SUFFIX)?;
        let manifest = self.download_manifest(&name).await?;
        // An Aiven manifest has no CRC, so verify it by downloading it twice.
        if manifest.additions.is_none() && manifest != self.download_manifest(&name).await? {
            return Err(self.damaged(&key, "the store has returned two different contents"));
        }
        // Check the topic name, because a prefix without a trailing slash makes keys ambiguous.
        if manifest.segment.topic != listed.topic {
            let name = self.name(&key);
            let topic = manifest.segment.topic.escape_debug().to_string();
            return Err(RemoteError::Config(format!(
                "{name} is of the topic '{topic:.249}', so it was written with another \
                 rsm.config.key.prefix"
            )));
        }
        Ok(manifest.segment)
    }

    /// Reads a segment's metadata, and fails unless all its objects exist with the right sizes.
    pub async fn describe_complete(
        &self,
        listed: &ListedSegment,
    ) -> Result<SegmentMetadata, RemoteError> {
        // Save requests if ottla wrote the manifest, and the listed size matches it.
        if self.0.layout == Layout::Aiven {
            let manifest = self
                .download_manifest(&metadata_from_listing(listed))
                .await?;
            let has_all = manifest
                .chunks
                .stored_size()
                .checked_add(manifest.indexes_size())
                == Some(listed.data_bytes);
            if has_all && manifest.additions.is_some() && manifest.segment.topic == listed.topic {
                return Ok(manifest.segment);
            }
        }
        let segment = self.describe(listed).await?;
        self.confirm(&segment).await?;
        Ok(segment)
    }

    /// Derives the metadata from the indexes and the last batches.
    async fn describe_files(
        &self,
        name: SegmentMetadata,
        modified_ms: i64,
    ) -> Result<SegmentMetadata, RemoteError> {
        let start = name.start_offset;
        let size_bytes = self.size_of(&self.key(&name, LOG_SUFFIX)?).await?;
        let mut segment = SegmentMetadata {
            size_bytes,
            end_offset: i64::MAX - 1,
            broker_id: -1,
            event_timestamp_ms: modified_ms,
            ..name
        };

        segment.txn_index_empty = match self
            .size_of(&self.index_key(&segment, IndexType::Transaction)?)
            .await
        {
            Err(RemoteError::Missing { .. }) => true,
            size => size? == 0,
        };

        let offsets = self.index(&segment, IndexType::Offset).await?;
        let times = self.index(&segment, IndexType::Timestamp).await?;
        segment.max_timestamp_ms =
            indexes::time_entry_before(&times, start, i64::MAX).map_or(-1, |entry| entry.timestamp);

        // Read from the last index entry on, to find the end offset and any later timestamp.
        let mut offset =
            indexes::position_before(&offsets, start, i64::MAX).map_or(start, |entry| entry.offset);
        let mut end = start;
        while let Some(read) = self.read(&segment, offset, i64::MAX, 1 << 20, true).await? {
            let timestamps = Batches::new(&read.records)
                .flatten()
                .map(|batch| batch.header().max_timestamp);
            segment.max_timestamp_ms = timestamps.fold(segment.max_timestamp_ms, i64::max);
            offset = read.next_offset;
            end = read.next_offset - 1;
        }

        segment.end_offset = end;
        let epochs = self.leader_epochs(&segment).await?;
        let epoch_at_start = epochs
            .partition_point(|(_, offset)| *offset <= start)
            .saturating_sub(1);
        let within = &epochs[epoch_at_start..];
        segment.leader_epochs = within
            .iter()
            .filter(|(_, offset)| *offset <= end)
            .map(|(epoch, offset)| (*epoch, start.max(*offset)))
            .collect();
        Ok(segment)
    }

    /// Deletes a listed segment, unless its manifest shows that it belongs to another prefix.
    pub async fn delete_listed(&self, listed: &ListedSegment) -> Result<(), RemoteError> {
        if listed.is_whole && self.0.layout == Layout::Aiven {
            match self.describe(listed).await {
                Ok(_) | Err(RemoteError::Missing { .. } | RemoteError::Damaged { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        self.delete(&metadata_from_listing(listed)).await
    }

    /// Builds each partition's history from its complete segments. Fails on unreadable metadata.
    pub async fn histories(&self, listed: &[ListedSegment]) -> Result<Vec<History>, RemoteError> {
        let whole: Vec<&ListedSegment> = listed.iter().filter(|listed| listed.is_whole).collect();
        let mut partitions: BTreeMap<(String, Uuid, i32), Vec<SegmentMetadata>> = BTreeMap::new();
        for segment in run_concurrently(whole.len(), |n| Box::pin(self.describe(whole[n]))).await? {
            partitions
                .entry((segment.topic.clone(), segment.topic_id, segment.partition))
                .or_default()
                .push(segment);
        }
        let mut partitions: Vec<Vec<SegmentMetadata>> = partitions.into_values().collect();
        let histories = run_concurrently(partitions.len(), |n| {
            Box::pin(self.history(std::mem::take(&mut partitions[n])))
        })
        .await?;
        Ok(histories.into_iter().flatten().collect())
    }

    /// Removes deleted and replaced records from `histories`, and drops the empty ones.
    pub async fn without_deleted_records(
        &self,
        histories: Vec<History>,
    ) -> Result<Vec<History>, RemoteError> {
        let batches = &LogStartBatches::read(self).await?;
        let read = |n: usize| -> BoxFuture<'_, _> {
            Box::pin(LogStarts::read_with(
                self,
                batches,
                histories[n].topic_id,
                histories[n].partition,
            ))
        };
        let starts = run_concurrently(histories.len(), read).await?;
        let cut = |(history, starts): (History, LogStarts)| {
            history
                .segments
                .last()
                .filter(|last| !starts.is_segment_superseded(last))?;
            let offset = starts.of(&history.leader_epochs);
            history.starting_at(offset)
        };
        Ok(histories.into_iter().zip(starts).filter_map(cut).collect())
    }

    /// Returns the history of one partition's segments, or `None` if there are none.
    pub async fn history(
        &self,
        segments: Vec<SegmentMetadata>,
    ) -> Result<Option<History>, RemoteError> {
        let Some(newest) = History::newest_segment(&segments).cloned() else {
            return Ok(None);
        };
        let key = self.index_key(&newest, IndexType::LeaderEpoch)?;
        let epochs = self.leader_epochs(&newest).await?;
        let history = self
            .decode(move || History::new(&newest, epochs, segments))
            .await?;
        history.map(Some).ok_or_else(|| {
            self.damaged(&key, "its leader epochs differ from those in the manifest")
        })
    }

    /// Returns the transactions that have no marker at the history's end, oldest first.
    pub async fn open_txns(&self, history: &History) -> Result<Vec<OpenTxn>, RemoteError> {
        let Some(last) = history.segments.last() else {
            return Ok(Vec::new());
        };
        self.open_txns_after(last).await
    }

    /// Returns the transactions that are still open at the end of segment `last`.
    pub async fn open_txns_after(
        &self,
        last: &SegmentMetadata,
    ) -> Result<Vec<OpenTxn>, RemoteError> {
        let snapshot = self.index(last, IndexType::ProducerSnapshot).await?;
        let aborted = self.aborted_txns(last).await?;
        let mut open = Vec::new();
        for producer in
            snapshot_producers(&snapshot).expect("the download has checked the snapshot")
        {
            let Some(first_offset) = producer.current_txn_first_offset else {
                continue;
            };

            // The outcome is unknown if the manifest does not have the aborted transactions.
            let is_aborted = aborted.as_ref().map(|txns| {
                txns.iter()
                    .rev()
                    .take_while(|txn| txn.last_offset > last.end_offset)
                    .any(|txn| txn.producer_id == producer.producer_id)
            });
            let producer_id = producer.producer_id;
            let producer_epoch = producer.producer_epoch;
            open.push(OpenTxn {
                producer_id,
                producer_epoch,
                coordinator_epoch: producer.coordinator_epoch,
                first_offset,
                is_aborted,
            });
        }

        open.sort_by_key(|txn| txn.first_offset);
        Ok(open)
    }

    /// Returns the aborted transactions that overlap segment `n` of a history without holes, except
    /// the [open ones](RemoteStorage::open_txns) whose end is unknown. They are sorted by producer.
    pub async fn aborted_txns_in(
        &self,
        history: &History,
        n: usize,
    ) -> Result<Vec<AbortedTxn>, RemoteError> {
        let wanted = history.offsets_of(&history.segments[n]);
        let mut found = Vec::new();
        for at in n..history.segments.len() {
            let segment = &history.segments[at];
            let end = history.offsets_of(segment).end;

            // A partly diverged segment's manifest has transaction outcomes from the diverged log.
            if end > segment.end_offset
                && let Some(all) = self.aborted_txns(segment).await?
            {
                found.extend_from_slice(&all);
                break;
            }

            // Without a manifest, only the batches show whether a missing index was empty or is
            // lost.
            let txn_index_empty = segment.txn_index_empty && self.0.layout == Layout::Aiven;
            let index = self
                .txn_index(&SegmentMetadata {
                    txn_index_empty,
                    ..segment.clone()
                })
                .await?;
            let index = &index[..index.partition_point(|txn| txn.last_offset < end)];
            found.extend_from_slice(index);

            // Stop once every transaction that began before `wanted.end` has ended.
            if index
                .last()
                .is_some_and(|txn| txn.last_stable_offset >= wanted.end)
                || (end > segment.end_offset
                    && self
                        .open_txns_after(segment)
                        .await?
                        .iter()
                        .all(|txn| txn.first_offset >= wanted.end))
            {
                break;
            }
        }

        found.retain(|txn| txn.first_offset < wanted.end && txn.last_offset >= wanted.start);
        found.sort();
        found.dedup();
        Ok(found)
    }
}

fn metadata_from_listing(listed: &ListedSegment) -> SegmentMetadata {
    let ListedSegment {
        topic_id,
        partition,
        start_offset,
        id,
        ..
    } = *listed;
    SegmentMetadata {
        topic: listed.topic.clone(),
        topic_id,
        partition,
        start_offset,
        id,
        ..SegmentMetadata::default()
    }
}

/// Runs `count` requests, several at a time, and returns their results in order.
async fn run_concurrently<'a, T>(
    count: usize,
    mut request: impl FnMut(usize) -> BoxFuture<'a, Result<T, RemoteError>>,
) -> Result<Vec<T>, RemoteError> {
    let mut running = FuturesOrdered::new();
    let mut results = Vec::with_capacity(count);
    loop {
        while running.len() < CONCURRENT_REQUESTS && results.len() + running.len() < count {
            running.push_back(request(results.len() + running.len()));
        }
        match running.next().await {
            Some(result) => results.push(result?),
            None => return Ok(results),
        }
    }
}
