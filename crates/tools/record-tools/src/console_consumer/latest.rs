//! `--latest` keeps the last record of each key, as compaction would.
//!
//! Invariant: filters run after deduplication. Otherwise they could show a stale value for a key
//! whose current value does not match. A tombstone deletes its key only in its own partition.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::consumer::ConsumerRecord;
use ottla_wire::common::topic_partition::TopicPartition;

use super::progress::record_count;
use crate::to_print::PrintableRecord;

/// The memory overhead per record and per header, including the map's spare capacity.
const RECORD_OVERHEAD: usize = 350;
const HEADER_OVERHEAD: usize = 80;

#[derive(Default)]
pub(super) struct LatestPerKey {
    /// The latest record per key. Keeps tombstones, to report those in the wrong partition.
    partitions: BTreeMap<TopicPartition, HashMap<Bytes, Box<ConsumerRecord>>>,
    only_key: Option<Vec<u8>>,
    size_bytes: usize,
    limit_bytes: usize,
    without_key: u64,
}

impl LatestPerKey {
    pub(super) fn new(limit_bytes: usize, only_key: Option<Vec<u8>>) -> LatestPerKey {
        LatestPerKey {
            limit_bytes,
            only_key,
            ..LatestPerKey::default()
        }
    }

    pub(super) fn add(
        &mut self,
        partition: &TopicPartition,
        record: &PrintableRecord<'_>,
    ) -> anyhow::Result<()> {
        if self.only_key.is_some() && self.only_key.as_deref() != record.key {
            return Ok(());
        }

        let record = Box::new(record.to_record());
        let Some(key) = record.key.clone() else {
            self.without_key += 1;
            return Ok(());
        };

        let keys = self.partitions.entry(partition.clone()).or_default();
        // Remove first, because `insert` would keep the old key's allocation alive.
        let replaced_size = keys.remove(&key).map_or(0, |old| size(&old));
        self.size_bytes = self.size_bytes + size(&record) - replaced_size;
        keys.insert(key, record);

        if self.size_bytes > self.limit_bytes {
            let failure = Failure::new(format!(
                "--latest needs more than {} MB of memory",
                self.limit_bytes >> 20
            ));
            return Err(failure
                .advise("raise --latest-memory, or read less with --partition or --key")
                .into());
        }
        Ok(())
    }

    /// Returns the current records, ordered by partition and offset.
    pub(super) fn finish(
        self,
        session: &mut Session,
    ) -> impl Iterator<Item = ConsumerRecord> + use<> {
        let mut records: Vec<_> = self
            .partitions
            .into_values()
            .flat_map(HashMap::into_values)
            .collect();

        // If a key is in several partitions of a topic, keep its newest value.
        let newest_first = |record: &ConsumerRecord| Reverse((record.timestamp, record.partition));
        records.sort_unstable_by(|a, b| {
            (&a.key, &a.topic, newest_first(a)).cmp(&(&b.key, &b.topic, newest_first(b)))
        });
        let mut has_several_values = false;
        let mut has_missed_tombstone = false;
        records.dedup_by(|older, kept| {
            let is_same_key = older.key == kept.key && older.topic == kept.topic;
            if is_same_key && older.value.is_some() {
                if kept.value.is_some() {
                    has_several_values = true;
                } else {
                    has_missed_tombstone = true;
                    std::mem::swap(older, kept);
                }
            }
            is_same_key
        });

        if has_several_values && !session.quiet() {
            session.warn(
                "some keys are in several partitions; the value with the newest timestamp counts",
            );
        }
        if has_missed_tombstone && !session.quiet() {
            session.warn(
                "some keys are not deleted, because their tombstones are in other partitions than \
                 their values; send the tombstones again with ottla produce --tombstone",
            );
        }
        if self.without_key > 0 && !session.quiet() {
            session.warn(format_args!(
                "--latest skipped {} without a key; for the newest records, use --tail N",
                record_count(self.without_key)
            ));
        }

        records.retain(|record| record.value.is_some());
        records.sort_unstable_by(|a, b| {
            (&a.topic, a.partition, a.offset).cmp(&(&b.topic, b.partition, b.offset))
        });
        records.into_iter().map(|record| *record)
    }
}

fn size(record: &ConsumerRecord) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers: usize = record
        .headers
        .iter()
        .map(|header| HEADER_OVERHEAD + header.key.len() + length(&header.value))
        .sum();
    RECORD_OVERHEAD + record.topic.len() + length(&record.key) + length(&record.value) + headers
}
