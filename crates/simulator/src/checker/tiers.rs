//! Tiered storage invariants: every retained committed record is local or in a complete remote
//! segment and is served at its offset, aborted records are never read, and the bucket ends up with
//! nothing else.
//!
//! The checks use only files, objects and topic configs, and do not trust remote log metadata.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use anyhow::Result;
use bytes::Bytes;
use ottla_log::metadata::image::ConfigResource;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::Batches;
use ottla_wire::protocol::codec::Message;
use ottla_wire::protocol::messages::RemoteLogSegmentMetadataUpdateRecord;

use super::ledger::ReferenceLog;
use super::retention::Limits;
use super::segments::{self, RecordKind, Records, first_marker};
use super::{InvariantChecker, Node, PartitionKey, objects};
use crate::load::{REMOTE_METADATA, TABLE_TOPIC};
use crate::violation::{Violation, require};

/// The bucket prefixes for a cluster's ownership marker and its backups.
const RESERVED_PREFIXES: [&str; 2] = ["ottla/", "ottla-backup/"];

const COPY_FINISHED: i8 = 1;

/// A fetch response's aborted transactions, as (producer id, first offset).
type AbortedTransactions = [(i64, i64)];

impl ReferenceLog {
    /// Applies the configs of a topic that is or was tiered. A reverted config applies until the
    /// cluster converges, because a broker may lag.
    pub(super) fn apply_tier_configs(&mut self, is_tiered: bool, limits: Limits, is_calm: bool) {
        let known = self.retention.limits;
        let lower = |one: Option<i64>, other: Option<i64>| one.into_iter().chain(other).min();
        let lowest = Limits {
            ms: lower(limits.ms, known.ms),
            bytes: lower(limits.bytes, known.bytes),
        };
        self.retention.limits = if is_calm { limits } else { lowest };
        self.drops_remote = !is_tiered || (self.drops_remote && !is_calm);
    }

    /// Marks the records that are past retention as deletable.
    fn expire(&mut self, now_ms: i64) {
        let dropped_below = if self.drops_remote {
            self.objects.uploaded_below
        } else {
            0
        };
        self.deletable_below = self
            .retention
            .first_retained(self.deletable_below.max(dropped_below), now_ms);
    }

    /// Returns the remote records in a range that match a replica's leader epochs or, where it has
    /// none, the committed records.
    pub(super) fn remote_records(
        &self,
        offsets: Range<i64>,
        epochs: &BTreeMap<i64, i32>,
    ) -> Records {
        let own = self
            .objects
            .records(offsets)
            .filter(
                |&(offset, epoch, record)| match epochs.range(..=offset).next_back() {
                    Some((_, &own_epoch)) => epoch == own_epoch,
                    None => self.records.get(&offset) == Some(record),
                },
            );
        own.map(|(offset, _, record)| (offset, record.clone()))
            .collect()
    }

    /// Returns the first retained offset in a range that is missing from remote storage.
    pub(super) fn first_missing_remote_offset(&self, offsets: Range<i64>) -> Option<i64> {
        self.find_mismatch(
            &self.remote_records(offsets.clone(), &BTreeMap::new()),
            offsets.start,
            offsets.end,
        )
        .map(|mismatch| mismatch.0)
    }

    /// Notes that a node no longer has these offsets on its disk.
    fn offloaded(&mut self, node: i32, offsets: Range<i64>) {
        self.offloaded_below = self.offloaded_below.max(offsets.end);
        if let Some(offset) = self.first_missing_remote_offset(offsets) {
            self.suspect_violation(
                "records_are_on_disk_or_in_the_store",
                format!("node {node} gives up {offset}, which is not whole in the store"),
            );
        }
    }

    /// Records that an object was written or deleted. Returns the coverage counter to increment.
    fn object_changed(
        &mut self,
        id: Uuid,
        suffix_index: usize,
        content: Option<Bytes>,
    ) -> Option<&'static str> {
        // The segment if it was complete before the change, and whether it is complete now.
        match (
            self.objects.set(id, suffix_index, content),
            self.objects.whole.contains_key(&id),
        ) {
            (None, true) => Some("uploads"),
            (Some(gone), false) => {
                if let Some(offset) = self.first_missing_remote_offset(
                    gone.offsets.start..gone.offsets.end.min(self.offloaded_below),
                ) {
                    self.suspect_violation(
                        "records_are_on_disk_or_in_the_store",
                        format!("the segment {id} is deleted, but {offset} has left a disk"),
                    );
                }
                (gone.offsets.end <= self.deletable_below).then_some("expiries")
            }
            _ => None,
        }
    }

    pub(super) fn check_log_start(&mut self, node: i32, log_start_offset: i64) {
        if let Some((offset, ..)) = self
            .find_mismatch(&Records::new(), 0, log_start_offset)
            .filter(|_| self.was_tiered)
        {
            self.suspect_violation(
                "the_log_start_obeys_retention",
                format!("node {node} starts at {log_start_offset}, but {offset} is retained"),
            );
        }
    }

    /// Checks remotely read batches against the reference log. `aborted` is set for
    /// `read_committed`.
    fn check_remote_read(
        &mut self,
        node: i32,
        batches: &Bytes,
        aborted: Option<&AbortedTransactions>,
    ) {
        let mut read = Records::new();
        for batch in Batches::new(batches).map_while(Result::ok) {
            if batch.verify_crc().is_err() {
                return self.suspect_violation(
                    "remote_reads_are_true",
                    format!(
                        "node {node} serves a damaged batch at {}",
                        batch.header().base_offset
                    ),
                );
            }
            read.extend(segments::decode_records(&batches.slice_ref(batch.bytes())));
        }

        for (&offset, record) in &read {
            if self
                .records
                .get(&offset)
                .is_some_and(|committed| committed != record)
            {
                return self.suspect_violation(
                    "remote_reads_are_true",
                    format!("node {node} serves {record:?} at {offset}"),
                );
            }
        }

        if let Some(aborted) = aborted {
            self.check_aborted_transactions(node, &read, aborted);
        }
    }

    /// Checks that a `read_committed` consumer drops exactly the aborted records of a response.
    fn check_aborted_transactions(
        &mut self,
        node: i32,
        read: &Records,
        aborted: &AbortedTransactions,
    ) {
        // Only compaction makes the records before a loss uncertain.
        let from = if self.compactable_below > 0 {
            self.exact_from
        } else {
            0
        };

        for (&offset, record) in read.range(from..) {
            let RecordKind::Transactional(producer_id) = record.kind else {
                continue;
            };

            // A consumer skips an aborted transaction from its first offset up to the abort marker.
            let abort = RecordKind::Marker {
                producer_id,
                commits: false,
            };
            let reaches_offset = |first: i64| {
                first <= offset
                    && read
                        .range(first..offset)
                        .all(|(_, between)| between.kind != abort)
            };
            let is_dropped = aborted.iter().any(|&(aborted_producer, first)| {
                aborted_producer == producer_id && reaches_offset(first)
            });
            let marker = first_marker(self.records.range(offset..), producer_id);

            if marker.is_some_and(|(_, commits)| commits == is_dropped) {
                return self.suspect_violation(
                    "aborted_records_stay_hidden",
                    format!("node {node} names {aborted:?}, which is wrong for {offset}"),
                );
            }
        }
    }

    /// Returns a remote segment that should be gone once the partition is idle, and why.
    fn find_orphan_segment(
        &self,
        is_listed: impl Fn(&Uuid) -> bool,
    ) -> Option<(Uuid, &'static str)> {
        self.objects.all.keys().find_map(|id| {
            let Some(whole) = self.objects.whole.get(id) else {
                return Some((*id, "is not whole"));
            };

            // As in Kafka, segments of a divergent log remain until the log start passes them.
            let is_foreign = whole
                .records
                .iter()
                .any(|(offset, (_, record))| self.records.get(offset) != Some(record));
            let has_expired =
                self.retention.limits.ms.is_some() && whole.offsets.end <= self.deletable_below;

            let reasons = [
                (
                    whole.offsets.end <= self.log_start_offset,
                    "lies below the log start",
                ),
                (
                    is_foreign && !self.may_have_lost,
                    "has records that were never committed",
                ),
                (has_expired && !is_foreign, "has expired"),
                (!is_listed(id), "is not listed as finished"),
            ];

            reasons
                .into_iter()
                .find(|(holds, _)| *holds)
                .map(|(_, reason)| (*id, reason))
        })
    }
}

impl InvariantChecker {
    pub(crate) fn advance_time(&mut self, now_ms: i64) {
        let has_limits = |ledger: &&mut ReferenceLog| {
            ledger.drops_remote || ledger.retention.limits != Limits::default()
        };
        self.ledgers
            .values_mut()
            .filter(has_limits)
            .for_each(|ledger| ledger.expire(now_ms));
    }

    pub(crate) fn was_tiered(&self, key: PartitionKey) -> bool {
        self.ledgers
            .get(&key)
            .is_some_and(|ledger| ledger.was_tiered)
    }

    /// Returns, per partition, the retained offsets that some replica has only in remote storage.
    pub(crate) fn offloaded(&self) -> BTreeMap<PartitionKey, Range<i64>> {
        let ranges = self
            .ledgers
            .iter()
            .filter(|(key, _)| self.exists(**key))
            .filter_map(|(&key, ledger)| {
                Some((
                    key,
                    *ledger.records.range(ledger.deletable_below..).next()?.0
                        ..ledger.offloaded_below.min(ledger.end()),
                ))
            });
        ranges.filter(|(_, offsets)| !offsets.is_empty()).collect()
    }

    /// Checks an object after a request that may have changed it.
    pub(crate) fn object_changed(&mut self, name: &str, content: Option<Bytes>) {
        if let Some((key, id, suffix_index)) = objects::parse_object_key(name)
            && let Some(ledger) = self.ledgers.get_mut(&key)
        {
            ledger
                .object_changed(id, suffix_index, content)
                .into_iter()
                .for_each(|event| self.record_coverage(event));
        } else if content.is_none() {
            self.unknown_objects.remove(name);
        } else if !RESERVED_PREFIXES
            .iter()
            .any(|folder| name.starts_with(folder))
        {
            self.unknown_objects.insert(name.to_owned());
        }
    }

    fn reference_log_for_dir(&mut self, directory: &Path) -> Option<&mut ReferenceLog> {
        let (topic, index) = directory
            .file_name()?
            .to_str()?
            .rsplit_once('-')
            .filter(|(topic, _)| !topic.starts_with("__"))?;
        let topic_id = Some(self.metadata.image().topics.topic(topic)?.id)
            .filter(|id| segments::matches_topic_id(directory, *id))?;
        self.ledgers.get_mut(&(topic_id, index.parse().ok()?))
    }

    /// Records batch timestamps and sizes after a node appends to a segment.
    pub(crate) fn record_segment_stats(&mut self, segment: &Path) {
        let Some(ledger) = segment
            .parent()
            .and_then(|directory| self.reference_log_for_dir(directory))
        else {
            return;
        };
        let content = std::fs::read(segment).unwrap_or_default();
        for batch in Batches::new(&content)
            .map_while(Result::ok)
            .take_while(|batch| batch.verify_crc().is_ok())
        {
            let header = batch.header();
            ledger.retention.appended(
                header.base_offset,
                header.last_offset(),
                header.max_timestamp,
                batch.bytes().len(),
            );
        }
    }

    /// Checks a log after a node has removed one of its segments.
    pub(crate) fn segment_removed(&mut self, node: &Node, segment: &Path) {
        if let Some((directory, base_offset)) = segment.parent().zip(segments::base_offset(segment))
            && let Some(ledger) = self
                .reference_log_for_dir(directory)
                .filter(|ledger| ledger.was_tiered)
            && let Some(&local_start) = segments::base_offsets(directory)
                .first()
                .filter(|first| **first > base_offset)
        {
            ledger.offloaded(node.id, base_offset..local_start);
        }
    }

    /// Checks a new segment. A log's only segment, if preceded by earlier leader epochs, marks the
    /// end of a rebuild from remote storage.
    pub(crate) fn segment_created(&mut self, node: &Node, segment: &Path) {
        if let Some(directory) = segment.parent()
            && let Some(ledger) = self
                .reference_log_for_dir(directory)
                .filter(|ledger| ledger.was_tiered)
            && let [local_start] = segments::base_offsets(directory)[..]
            && let Some(start) = segments::read_leader_epochs(directory, &node.damage)
                .into_keys()
                .next()
                .filter(|start| *start < local_start)
        {
            ledger.offloaded(node.id, start..local_start);
            self.record_coverage("rebuilds");
        }
    }

    fn base_offsets(&self, node: &Node, key: PartitionKey) -> Vec<i64> {
        let directories =
            segments::directories(&node.log_dirs, &self.ledgers[&key].topic, key.0, key.1);
        directories
            .iter()
            .map(|directory| segments::base_offsets(directory))
            .max()
            .unwrap_or_default()
    }

    /// Returns whether the node must read `offset` from remote storage.
    pub(super) fn is_remote(&self, node: &Node, key: PartitionKey, offset: i64) -> bool {
        self.ledgers
            .get(&key)
            .is_some_and(|ledger| offset < ledger.objects.uploaded_below)
            && self
                .base_offsets(node, key)
                .first()
                .is_some_and(|&local_start| offset < local_start)
    }

    /// Checks batches that a node has returned to a consumer. A remote read increments the coverage
    /// counter `counts_as`.
    pub(super) fn served(
        &mut self,
        node: &Node,
        key: PartitionKey,
        batches: &Bytes,
        aborted: Option<&AbortedTransactions>,
        counts_as: &'static str,
    ) {
        // The first eight bytes of a batch are its base offset.
        if batches
            .first_chunk()
            .is_some_and(|first| self.is_remote(node, key, i64::from_be_bytes(*first)))
        {
            self.ledgers
                .entry(key)
                .and_modify(|ledger| ledger.check_remote_read(node.id, batches, aborted));
            self.record_coverage(counts_as);
            if aborted.is_some_and(|aborted| !aborted.is_empty()) {
                self.record_coverage("remote reads with aborted transactions");
            }
        } else if let Some(aborted) = aborted
            && let Some(ledger) = self.ledgers.get_mut(&key)
            && ledger.topic == TABLE_TOPIC
        {
            let read = Batches::new(batches)
                .map_while(Result::ok)
                .flat_map(|batch| segments::decode_records(&batches.slice_ref(batch.bytes())))
                .collect();
            ledger.check_aborted_transactions(node.id, &read, aborted);
        }
    }

    /// Checks for a gap between a converged leader's remote and local log. A permitted data loss
    /// only affects the end of a log, so it cannot explain one.
    pub(super) fn check_no_tier_gap(
        &mut self,
        leader: &Node,
        key: PartitionKey,
        records: &Records,
    ) -> Result<()> {
        let local_start = self.base_offsets(leader, key).first().copied().unwrap_or(0);
        let Some(ledger) = self
            .ledgers
            .get_mut(&key)
            .filter(|ledger| ledger.was_tiered)
        else {
            return Ok(());
        };

        ledger.offloaded_below = if ledger.may_lose {
            local_start
        } else {
            ledger.offloaded_below.max(local_start)
        };

        let retained = records
            .range(
                ledger
                    .deletable_below
                    .max(ledger.compactable_below)
                    .max(ledger.log_start_offset)..,
            )
            .next();

        let hole = retained.and_then(|(&first, _)| {
            (first..local_start).find(|offset| !records.contains_key(offset))
        });
        require!(
            hole.is_none(),
            "records_are_on_disk_or_in_the_store",
            "{}-{}: the leader {} lacks {hole:?}",
            ledger.topic,
            key.1,
            leader.id
        );

        Ok(())
    }

    /// Returns the most advanced lifecycle state published for each remote segment.
    fn remote_segment_states(&self) -> BTreeMap<Uuid, i8> {
        // The frame version, record type and record version of a segment update.
        const UPDATE: [u8; 3] = [1, 1, 0];
        let records = self
            .ledgers
            .values()
            .filter(|ledger| ledger.topic == REMOTE_METADATA)
            .flat_map(|ledger| ledger.records.values());
        let values = records
            .filter_map(|record| record.value.as_ref())
            .filter(|value| value.starts_with(&UPDATE));
        let mut states = BTreeMap::new();
        for update in values.filter_map(|value| {
            RemoteLogSegmentMetadataUpdateRecord::from_bytes(value.slice(UPDATE.len()..), 0).ok()
        }) {
            let state = states.entry(update.remote_log_segment_id.id).or_insert(0);
            *state = update.remote_log_segment_state.max(*state);
        }
        states
    }

    /// Returns a violation if an idle cluster's bucket has missing or orphaned objects.
    pub(crate) fn unfinished_tiering(&self, nodes: &[Node]) -> Option<Violation> {
        let surplus = |detail: String| Violation {
            invariant: "the_bucket_holds_nothing_else",
            detail,
        };
        let image = self.image();
        let states = self.remote_segment_states();

        for (&key, ledger) in &self.ledgers {
            let topic = &ledger.topic;
            let index = key.1;
            let Some(partition) = image
                .topics
                .topic_by_id(key.0)
                .and_then(|topic| topic.partition(index))
                .filter(|_| ledger.is_tiered())
            else {
                match ledger.objects.all.keys().next() {
                    Some(id) => {
                        return Some(surplus(format!(
                            "{topic}-{index} of {} is deleted or not tiered, but has {id}",
                            key.0
                        )));
                    }
                    None => continue,
                }
            };

            if let Some((id, reason)) =
                ledger.find_orphan_segment(|id| states.get(id) == Some(&COPY_FINISHED))
            {
                return Some(surplus(format!(
                    "{topic}-{index}: the segment {id} {reason}"
                )));
            }

            let is_copy_enabled = image
                .configs
                .value(&ConfigResource::topic(&**topic), "remote.log.copy.disable")
                != Some("true");
            let leader = nodes
                .iter()
                .find(|node| node.id == partition.leader && is_copy_enabled);

            if let Some(offset) = leader.and_then(|leader| {
                ledger.first_missing_remote_offset(0..self.base_offsets(leader, key).pop()?)
            }) {
                return Some(Violation {
                    invariant: "closed_segments_are_uploaded",
                    detail: format!("{topic}-{index} lacks {offset}"),
                });
            }
        }

        self.unknown_objects
            .first()
            .map(|name| surplus(format!("{name} belongs to no partition")))
    }
}

#[cfg(test)]
mod tests;
