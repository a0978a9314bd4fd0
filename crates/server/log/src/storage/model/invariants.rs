//! The invariants that must hold for a log at all times.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{BatchHeader, BatchView, Batches, ControlRecordType, Record};

use super::written::{FoundRecord, RecordKind, Transactions};
use super::{ExpectedBounds, Model};
use crate::storage::check::{Checker, Finding};
use crate::storage::checkpoint::LEADER_EPOCH_CHECKPOINT;
use crate::storage::cleaner::tests::committed;
use crate::storage::fs;
use crate::storage::log::tests::bytes_of;
use crate::storage::log::{FetchIsolation, Log};
use crate::storage::padding::ALIGNMENT_BYTES;
use crate::storage::partition_metadata::PARTITION_METADATA;

#[derive(Default)]
pub(super) struct LogContent {
    pub(super) batches: Vec<BatchHeader>,
    pub(super) records: Vec<FoundRecord>,
}

impl LogContent {
    fn read(log: &Log, max_bytes: usize) -> LogContent {
        let mut found = LogContent::default();
        let start = log.log_start_offset();
        let end = log.log_end_offset();
        let mut offset = start;
        while offset < end {
            let bytes = bytes_of(
                &log.read(offset, max_bytes, true, FetchIsolation::LogEnd)
                    .expect("read")
                    .records,
            );
            let before = offset;

            for batch in Batches::new(&bytes).map_while(Result::ok) {
                batch.verify_crc().expect("whole");
                let header = *batch.header();
                assert!(
                    header.last_offset() >= offset,
                    "duplicate or out-of-order batch"
                );
                found
                    .records
                    .extend(records(&batch).filter(|record| record.offset >= start));
                found.batches.push(header);
                offset = header.next_offset();
            }

            assert!(
                offset > before,
                "nothing can be read from offset {offset} on, but the log ends at {end}"
            );
        }

        found
    }

    /// Returns where a read of committed records ends. A power cut can bring back a truncated batch
    /// that spans the last stable offset, and no part of that batch is readable.
    fn committed_end(&self, log: &Log) -> i64 {
        let stable = log.last_stable_offset();
        self.batches
            .iter()
            .find(|batch| batch.last_offset() >= stable)
            .map_or(stable, |batch| batch.base_offset.min(stable))
    }

    fn has(&self, offset: i64) -> bool {
        self.records
            .binary_search_by_key(&offset, |record| record.offset)
            .is_ok()
    }
}

pub(super) fn records(batch: &BatchView<'_>) -> impl Iterator<Item = FoundRecord> {
    let header = *batch.header();
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
    let what = move |record: &Record| match &record.key {
        Some(key) if header.is_control() => RecordKind::Marker {
            commit: ControlRecordType::parse(key) == Some(ControlRecordType::Commit),
        },
        key => RecordKind::Data {
            key: key.as_deref().map(text).expect("a key"),
            value: record.value.as_deref().map(text),
        },
    };

    let records: Vec<Record> = batch
        .records()
        .map(|record| record.expect("readable"))
        .collect();
    records.into_iter().map(move |record| FoundRecord {
        offset: record.offset,
        timestamp: record.timestamp,
        producer_id: header.producer_id,
        transactional: header.is_transactional(),
        what: what(&record),
    })
}

impl Model {
    /// Checks the log against all invariants. Returns its content.
    pub(super) fn check(&mut self, log: &Log, expected: ExpectedBounds) -> LogContent {
        offsets_are_between_what_was_synced_and_what_was_written(&expected, log);
        let found = LogContent::read(log, if self.random.one_in(4) { 700 } else { 4000 });
        assert_no_phantom_records(self, &found);
        nothing_synced_is_lost(self, &expected, &found);

        if self.is_compacted() {
            offsets_grow(&found);
            removed_records_stay_removed(self, log, &found);
        } else {
            offsets_are_dense(log, &found);
        }

        // The remaining checks use the records that the log still has.
        found
            .records
            .iter()
            .for_each(|record| self.written.settle(record));

        let transactions = self.written.transactions(log.log_end_offset());
        indexes_agree_with_the_log(self, log, &found);
        segments_are_whole_and_in_order(log);
        epochs_agree_with_the_log(self, log, &found);
        producers_are_remembered(self, log, &found);
        last_stable_offset_precedes_open_transactions(self, log, &transactions);

        let read_committed = committed(log, 1 + self.random.below(2000) as usize);
        only_what_was_committed_is_read_committed(
            self,
            log,
            &found,
            &transactions,
            &read_committed,
        );

        if self.is_compacted() {
            the_latest_value_of_each_key_is_there(self, log, &found, &transactions);
            a_deleted_key_stays_deleted(self, log, &found, &transactions, &read_committed);
            assert_recent_tombstones_retained(self, log, &found, &transactions);
            assert_open_transactions_intact(log, &found, &transactions);
        }

        found
    }
}

fn offsets_are_between_what_was_synced_and_what_was_written(expected: &ExpectedBounds, log: &Log) {
    let start = log.log_start_offset();
    let end = log.log_end_offset();
    assert!(start <= end);
    // A later log start is allowed only if no synced record precedes it.
    let starts = (expected.checkpointed_start..=expected.log_start_offset).contains(&start)
        || start > expected.synced_end;
    assert!(starts, "starts at {start}: {expected:?}");
    let at_least = expected.synced_end.max(expected.checkpointed_start);
    assert!(
        (at_least..=expected.log_end_offset.max(start)).contains(&end),
        "ends at {end}: {expected:?}"
    );
    assert!((start..=end).contains(&log.high_watermark()) && log.recovery_point() <= end);
}

fn assert_no_phantom_records(model: &Model, found: &LogContent) {
    for record in &found.records {
        assert!(
            model.written.was_ever_written(record),
            "{record:?} was never written"
        );
    }
}

fn nothing_synced_is_lost(model: &Model, expected: &ExpectedBounds, found: &LogContent) {
    for record in found
        .records
        .iter()
        .filter(|record| record.offset < expected.synced_end)
    {
        let last = model.written.last(record.offset).expect("written");
        assert!(
            record.is(last),
            "offset {}: expected synced record {last:?}, found {record:?}",
            record.offset
        );
    }
}

fn offsets_are_dense(log: &Log, found: &LogContent) {
    assert!(
        found
            .records
            .iter()
            .map(|record| record.offset)
            .eq(log.log_start_offset()..log.log_end_offset())
    );
}

fn offsets_grow(found: &LogContent) {
    assert!(found.records.is_sorted_by(|a, b| a.offset < b.offset));
}

fn removed_records_stay_removed(model: &mut Model, log: &Log, found: &LogContent) {
    let start = log.log_start_offset();
    let end = log.log_end_offset();
    let gone: BTreeSet<i64> = model
        .written
        .range(start, end)
        .map(|(offset, _)| offset)
        .filter(|offset| !found.has(*offset))
        .collect();
    let back: Vec<&i64> = model
        .gone
        .range(start..end)
        .filter(|offset| found.has(**offset))
        .collect();
    assert!(back.is_empty(), "came back: {back:?}");
    model.gone = gone;
}

/// Checks that index lookups of random offsets and timestamps match a full scan.
fn indexes_agree_with_the_log(model: &mut Model, log: &Log, found: &LogContent) {
    for _ in 0..found.records.len().min(3) {
        let record = &found.records[model.random.below(found.records.len() as u64) as usize];
        let read = log
            .read(record.offset, 1, true, FetchIsolation::LogEnd)
            .expect("read");
        let header = BatchHeader::parse(&bytes_of(&read.records)).expect("a batch");
        assert!((header.base_offset..=header.last_offset()).contains(&record.offset));
        let target = record.timestamp + model.random.below(2) as i64;
        let first = found
            .records
            .iter()
            .find(|record| record.timestamp >= target)
            .map(|record| record.offset);
        let searched = log
            .offset_for_timestamp(target)
            .expect("searched")
            .map(|found| found.offset);
        assert_eq!(searched, first, "timestamp {target}");
    }
}

fn segments_are_whole_and_in_order(log: &Log) {
    let paths = log.segment_paths();
    assert!(paths.is_sorted() && log.first_segment_base_offset() <= log.log_start_offset());

    let mut all_bytes = 0;
    for (n, path) in paths.iter().enumerate() {
        // The first segment may have no files yet.
        let mut content = fs::read_if_exists(path).expect("read").unwrap_or_default();
        if n + 1 == paths.len() {
            let padding = content.split_off((log.size_bytes() - all_bytes) as usize);
            assert!(
                padding.len() as u64 <= ALIGNMENT_BYTES && padding.iter().all(|&byte| byte == 0),
                "{}",
                path.display()
            );
        }

        let mut bytes = 0;
        for batch in Batches::new(&content) {
            let batch = batch.expect("a batch");
            batch.verify_crc().expect("whole");
            bytes += batch.header().size_bytes();
        }

        assert_eq!(bytes, content.len(), "{}", path.display());
        all_bytes += bytes as u64;
    }

    assert_eq!(log.size_bytes(), all_bytes);
}

fn epochs_agree_with_the_log(model: &Model, log: &Log, found: &LogContent) {
    for header in found
        .batches
        .iter()
        .filter(|header| header.last_offset() >= model.began_at)
    {
        let offset = header
            .base_offset
            .max(log.log_start_offset())
            .max(model.began_at);
        assert_eq!(
            log.epoch_of(offset),
            Some(header.partition_leader_epoch),
            "offset {offset}"
        );
    }

    // No epoch may start in the truncated range.
    if let Some(last) = found
        .batches
        .last()
        .filter(|header| header.last_offset() >= model.began_at)
    {
        let epoch = last.partition_leader_epoch;
        assert_eq!(
            log.end_offset_for_epoch(epoch),
            Some((epoch, log.log_end_offset())),
            "wrong end offset for the last leader epoch"
        );
    }
}

/// Every producer with a batch in the log continues with the sequence number after its last one.
fn producers_are_remembered(model: &Model, log: &Log, found: &LogContent) {
    let start = log.log_start_offset();
    let end = log.log_end_offset();
    let active: BTreeMap<i64, i32> = log
        .active_producers()
        .iter()
        .map(|producer| (producer.producer_id, producer.last_sequence))
        .collect();

    let mut last: BTreeMap<i64, (i64, i32)> = BTreeMap::new();
    for (offset, record) in model
        .written
        .range(0, end)
        .filter(|(_, record)| record.sequence >= 0)
    {
        last.insert(record.producer_id, (offset, record.sequence));
    }

    for (producer_id, sequence) in active.iter().filter(|(_, sequence)| **sequence >= 0) {
        if let Some((offset, expected)) =
            last.get(producer_id).filter(|(offset, _)| *offset >= start)
        {
            // Compaction always keeps a producer's newest batch, as in Kafka. If that batch is
            // truncated, recovery sees only the earlier batches that survived compaction.
            let is_in_log = found
                .batches
                .iter()
                .any(|header| (header.base_offset..=header.last_offset()).contains(offset));
            let left = found
                .batches
                .iter()
                .rfind(|header| header.producer_id == *producer_id && !header.is_control());
            let has_lost_newest =
                model.is_compacted() && model.written.ever_wrote_after(*producer_id, *offset);
            let is_replayed = has_lost_newest
                && !is_in_log
                && left.is_some_and(|header| header.last_sequence() == *sequence);
            assert!(
                sequence == expected || is_replayed,
                "producer {producer_id} has sequence {sequence}, expected {expected}"
            );
        }
    }

    // The producer state may omit deleted batches that reappeared after a crash.
    let data = found
        .batches
        .iter()
        .filter(|header| !header.is_control() && header.base_offset >= model.began_at);
    let last_batches: BTreeMap<i64, i32> = data
        .map(|header| (header.producer_id, header.last_sequence()))
        .collect();

    for (producer_id, sequence) in last_batches {
        assert_eq!(
            active.get(&producer_id),
            Some(&sequence),
            "producer {producer_id}"
        );
    }
}

fn last_stable_offset_precedes_open_transactions(
    model: &Model,
    log: &Log,
    transactions: &Transactions,
) {
    let start = log.log_start_offset();
    let high_watermark = log.high_watermark();
    assert_eq!(high_watermark, model.high_watermark.max(start));

    let mut lowest = high_watermark;
    let mut highest = high_watermark;
    for transaction in &transactions.all {
        let ends = transaction.marker.map_or(i64::MAX, |(offset, _)| offset);
        if ends >= high_watermark {
            lowest = lowest.min(transaction.offsets[0].max(start));
        }
        // A transaction with only deleted records may be unknown, even if a crash restores them.
        if let Some(first) = transaction
            .offsets
            .iter()
            .find(|offset| **offset >= start.max(model.began_at))
            && ends >= high_watermark.max(model.reloaded_to)
        {
            highest = highest.min(*first);
        }
    }

    let stable = log.last_stable_offset();
    assert!(
        (lowest..=highest).contains(&stable),
        "last stable offset {stable} is outside {lowest}..={highest}"
    );
    assert!(
        log.cleaning()
            .cleaned_to()
            .is_none_or(|cleaned_to| cleaned_to <= highest),
        "records of an open transaction were compacted"
    );
}

type ReadCommitted = [(i64, String, Option<String>)];

/// Checks offsets that were never below the log start offset. If a crash brings deleted records
/// back, the end of their transaction may be forgotten.
fn only_what_was_committed_is_read_committed(
    model: &Model,
    log: &Log,
    found: &LogContent,
    transactions: &Transactions,
    read: &ReadCommitted,
) {
    let began_at = model.began_at;
    let stable = found.committed_end(log);
    let expected = found
        .records
        .iter()
        .filter_map(|record| match &record.what {
            RecordKind::Data { key, value }
                if record.offset < stable && transactions.is_committed(record.offset) =>
            {
                Some((record.offset, key.clone(), value.clone()))
            }
            _ => None,
        });

    let read = read
        .iter()
        .filter(|(offset, ..)| *offset >= began_at)
        .cloned();
    assert_eq!(
        read.collect::<Vec<_>>(),
        expected
            .filter(|(offset, ..)| *offset >= began_at)
            .collect::<Vec<_>>()
    );
}

/// Returns the last valid record of each key in `[log start, end)`.
fn latest_value_by_key<'a>(
    model: &'a Model,
    log: &Log,
    end: i64,
    transactions: &Transactions,
) -> BTreeMap<&'a str, (i64, Option<&'a str>, i64)> {
    let counting = model
        .written
        .range(log.log_start_offset(), end)
        .filter(|(offset, _)| transactions.is_committed(*offset));
    counting
        .filter_map(|(offset, record)| {
            record
                .key_and_value()
                .map(|(key, value)| (key, (offset, value, record.at_ms)))
        })
        .collect()
}

fn the_latest_value_of_each_key_is_there(
    model: &Model,
    log: &Log,
    found: &LogContent,
    transactions: &Transactions,
) {
    for (key, (offset, value, _)) in
        latest_value_by_key(model, log, log.log_end_offset(), transactions)
    {
        assert!(
            value.is_none() || found.has(offset),
            "the last value of {key}, at {offset}, is gone"
        );
    }
}

fn a_deleted_key_stays_deleted(
    model: &Model,
    log: &Log,
    found: &LogContent,
    transactions: &Transactions,
    read: &ReadCommitted,
) {
    let mut values: BTreeMap<&str, Option<&str>> = BTreeMap::new();
    for (_, key, value) in read {
        values.insert(key, value.as_deref());
    }
    let expected = latest_value_by_key(model, log, found.committed_end(log), transactions);
    let expected = expected
        .into_iter()
        .filter_map(|(key, (_, value, _))| Some((key, value?)));
    let values = values
        .into_iter()
        .filter_map(|(key, value)| Some((key, value?)));
    assert_eq!(values.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
}

/// Checks that tombstones are retained for `delete.retention.ms`.
fn assert_recent_tombstones_retained(
    model: &Model,
    log: &Log,
    found: &LogContent,
    transactions: &Transactions,
) {
    let since_ms = model.now_ms() - model.config.delete_retention_ms;
    for (key, (offset, value, at_ms)) in
        latest_value_by_key(model, log, log.log_end_offset(), transactions)
    {
        if value.is_none() && at_ms > since_ms {
            assert!(
                found.has(offset),
                "the tombstone of {key}, at {offset}, is gone too soon"
            );
        }
    }
}

fn assert_open_transactions_intact(log: &Log, found: &LogContent, transactions: &Transactions) {
    for transaction in transactions
        .all
        .iter()
        .filter(|transaction| transaction.marker.is_none())
    {
        for offset in transaction
            .offsets
            .iter()
            .filter(|offset| **offset >= log.log_start_offset())
        {
            assert!(
                found.has(*offset),
                "offset {offset} of an open transaction is missing"
            );
        }
    }
}

/// Checks a round of retention that began at `start` with a log of `size_bytes`.
pub(super) fn check_retention(model: &Model, start: i64, size_bytes: u64) {
    let (log, config) = (model.log(), &model.config);
    let new_start = log.log_start_offset();
    let high_watermark = log.high_watermark();
    assert!((start..=high_watermark.max(start)).contains(&new_start));

    let is_too_large =
        |bytes: u64| u64::try_from(config.retention_bytes).is_ok_and(|limit| bytes > limit);
    if new_start > start && !is_too_large(size_bytes) {
        let taken = model
            .written
            .range(start, new_start)
            .filter(|(offset, _)| !model.gone.contains(offset));
        let oldest = taken
            .map(|(_, record)| record.timestamp)
            .min()
            .unwrap_or(i64::MIN);
        assert!(
            config.retention_ms >= 0 && model.now_ms() - oldest > config.retention_ms,
            "nothing was old"
        );
    }

    // The remaining segments must be young enough, small enough, not replicated yet, or in use.
    let bases: Vec<i64> = log
        .all_segments()
        .iter()
        .map(|segment| segment.base_offset())
        .collect();

    if let [first, next, ..] = bases[..]
        && next <= high_watermark
        && config.cleanup_policy.delete
    {
        let size = fs::size(&log.segment_paths()[0])
            .expect("read")
            .unwrap_or(0);
        assert!(
            !is_too_large(log.size_bytes().saturating_sub(size).max(1)),
            "the log exceeds retention.bytes"
        );

        let left = model
            .written
            .range(first, next)
            .filter(|(offset, _)| !model.gone.contains(offset));
        let newest = left.map(|(_, record)| record.timestamp).max();
        let is_old = config.retention_ms >= 0
            && newest.is_some_and(|newest| model.now_ms() - newest > config.retention_ms);
        assert!(!is_old, "the log has segments older than retention.ms");
    }
}

pub(super) fn assert_no_leftover_files(log: &Log) {
    for path in fs::list(&log.dir()).expect("listed") {
        let is_left_over = path.extension().is_some_and(|extension| {
            extension == "swap" || extension == "cleaned" || extension == "deleted"
        });
        assert!(
            !is_left_over || path.to_string_lossy().contains(".unsynced."),
            "{}",
            path.display()
        );
    }
}

/// Returns what `ottla check` reports for the log's directory. The model's log has no topic id.
pub(super) fn check_findings(model: &Model) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut report = |finding: Finding| {
        if !finding.path.ends_with(PARTITION_METADATA) {
            found.push(finding);
        }
    };
    let mut checker = Checker::new(&mut report, &|_| {});
    // The log is closed, so all of it is synced.
    checker.recovery_points = [(TopicPartition::new("t", 0), i64::MAX)].into();
    checker
        .check_log(
            &model.dir(),
            TopicPartition::new("t", 0),
            model.expected.checkpointed_start,
        )
        .expect("read");
    found
}

pub(super) fn assert_closed_log_passes_check(model: &Model) {
    let mut found = check_findings(model);
    // If a crash brings deleted records back, their epochs are unknown.
    let knows_all_epochs = model.expected.log_start_offset >= model.began_at;
    found.retain(|finding| knows_all_epochs || !finding.path.ends_with(LEADER_EPOCH_CHECKPOINT));
    assert!(found.is_empty(), "{found:#?}");
}
