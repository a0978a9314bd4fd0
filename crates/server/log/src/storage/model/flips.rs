//! Flips a bit in a closed file, and checks that it is detected and no read is wrong.
//!
//! `ottla check` names the file and the position. Recovery names both in its warning and truncates
//! the log there. A clean start verifies nothing, as in Apache Kafka, unless an index is damaged
//! too. A read that meets the damage fails.
//!
//! Which check covers which bits:
//! - A batch's checksum covers everything from its attributes on. Reads, recovery and compaction
//!   verify it. Damage to the length, the magic or the checksum itself is noticed as well.
//! - Nothing covers a batch's base offset and leader epoch, because leaders stamp them. Both are
//!   compared with their neighbours. If the base offset of the very last batch became larger, only
//!   a clean start finds that. In the last batch of another segment `ottla check` finds it, but
//!   recovery keeps that batch and rejects the next segment.
//! - The offset and time indexes have no checksums. Each entry is verified against the log when it
//!   is used, so the answers stay right. But a time index entry that moved to another batch with
//!   the same largest timestamp may hide earlier records with exactly that timestamp.
//! - The transaction index has no checksum either. When the log is opened, each entry is compared
//!   with its marker and its first batch, and the index is rebuilt from the log if they disagree.
//!   Batches in earlier segments are not checked.
//! - A producer snapshot has a checksum. The leader epochs are plain text: an unreadable file is
//!   rebuilt from the batches. A digit that became another digit is accepted, as in Apache Kafka,
//!   but `ottla check` finds it. The same holds for the checkpoints of the log directory.

use std::path::{Path, PathBuf};

use ottla_wire::common::histories;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{BatchHeader, BatchView, Batches};

use super::invariants::{check_findings, records};
use super::{Model, SIMULATION_RUNS, assert_injected};
use crate::storage::check::{Checker, Finding};
use crate::storage::checkpoint;
use crate::storage::fs::faults::Fault;
use crate::storage::fs::{self, faults};
use crate::storage::log::tests::bytes_of;
use crate::storage::log::{FetchIsolation, Log};

struct BitFlip {
    path: PathBuf,
    byte: usize,
}

impl BitFlip {
    fn is_in_file_type(&self, extension: &str) -> bool {
        self.path
            .extension()
            .is_some_and(|found| found == extension)
    }

    /// Returns whether a finding reports this file at or before the flipped bit.
    fn is_reported_in(&self, findings: &[Finding]) -> bool {
        findings.iter().any(|finding| {
            finding.path == self.path
                && finding
                    .position
                    .is_none_or(|position| position <= self.byte as u64)
        })
    }
}

impl Model {
    /// Writes, stops cleanly or as after a kill, and flips a bit of some file.
    fn flip(&mut self) -> Option<BitFlip> {
        for _ in 0..12 {
            self.step().expect("done");
        }

        self.flush().expect("flushed");
        let log = self.log.take().expect("open");
        log.close().expect("closed");
        self.expected.checkpointed_start = self.expected.log_start_offset;
        self.reloaded_to = self.expected.log_end_offset;
        drop(log);

        let flippable = |path: &PathBuf| {
            let is_kind = path.extension().is_some_and(|extension| {
                ["log", "index", "timeindex", "txnindex", "snapshot"]
                    .iter()
                    .any(|kind| extension == *kind)
            });
            is_kind || path.ends_with(checkpoint::LEADER_EPOCH_CHECKPOINT)
        };

        let mut paths: Vec<PathBuf> = fs::list(&self.dir())
            .expect("listed")
            .into_iter()
            .filter(flippable)
            .collect();
        paths.retain(|path| fs::size(path).expect("read").is_some_and(|size| size > 0));

        // Half of the flips hit the logs, whose headers matter most.
        if self.random.one_in(2) {
            paths.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
        }

        if paths.is_empty() {
            return None;
        }

        let path = paths.swap_remove(self.random.below(paths.len() as u64) as usize);
        let content = fs::read(&path).expect("read");
        let byte = if path.extension().is_some_and(|extension| extension == "log")
            && self.random.one_in(2)
        {
            let batches: Vec<usize> = LocatedBatch::parse_all(&content)
                .iter()
                .map(|batch| batch.position)
                .collect();
            batches[self.random.below(batches.len() as u64) as usize]
                + self.random.below(61) as usize
        } else {
            self.random.below(content.len() as u64) as usize
        };

        let bit = self.random.below(8) as u32;
        self.event_log.push(format!(
            "bit {bit} of byte {byte} of {}, {} bytes",
            path.display(),
            content.len()
        ));
        faults::flip_bit(&path, byte, bit);
        Some(BitFlip { path, byte })
    }

    fn run_bit_flip(&mut self) {
        let Some(flip) = self.flip() else { return };
        if flip.is_in_file_type("log") {
            let flipped = fs::read(&flip.path).expect("read");
            let original = self.batches_before_flip(&flip, &flipped);
            self.check_flip_in_segment(&flip, &original);
        } else {
            self.check_flip_in_other_file(&flip);
        }
    }

    /// Returns the batches before the flip, found by comparing the log with the list of written
    /// records.
    fn batches_before_flip(&self, flip: &BitFlip, flipped: &[u8]) -> Vec<LocatedBatch> {
        for bit in 0..8 {
            let mut content = flipped.to_vec();
            content[flip.byte] ^= 1 << bit;
            let batches = LocatedBatch::parse_all(&content);
            let is_whole = batches
                .last()
                .is_some_and(|last| last.position + last.header.size_bytes() == content.len());
            let is_written = |batch: &LocatedBatch| {
                let view = BatchView::parse(&content[batch.position..]).expect("a batch");
                view.verify_crc().is_ok()
                    && records(&view).all(|record| self.written.was_ever_written(&record))
            };
            let epochs_grow = batches.is_sorted_by_key(|batch| batch.header.partition_leader_epoch);
            let are_known = batches
                .iter()
                .all(|batch| batch.header.partition_leader_epoch <= self.leader_epoch);
            if is_whole && epochs_grow && are_known && batches.iter().all(is_written) {
                return batches;
            }
        }

        panic!("the file differed from the written data even before the bit flip");
    }

    /// Checks how `ottla check` and recovery treat a bit flip in one of a segment's `batches`.
    fn check_flip_in_segment(&mut self, flip: &BitFlip, batches: &[LocatedBatch]) {
        let at = batches
            .iter()
            .rposition(|batch| batch.position <= flip.byte)
            .expect("a batch");
        let batch = &batches[at];
        let field = flip.byte - batch.position;
        let base_offset = batch.header.base_offset;

        let found = check_findings(self);
        // The checksum covers neither the base offset (0..8) nor the leader epoch (12..16).
        match field {
            0..8 => {
                let is_last = batch.header.next_offset() == self.expected.log_end_offset;
                assert!(
                    !found.is_empty() || is_last || self.is_compacted(),
                    "{found:?}"
                );
            }
            12..16 => {
                let is_deleted = batch.header.next_offset() <= self.expected.log_start_offset;
                assert!(!found.is_empty() || is_deleted, "the leader epoch");
            }
            _ => {
                let cut = found.iter().any(|finding| {
                    finding.path == flip.path && finding.position == Some(batch.position as u64)
                });
                assert!(
                    cut,
                    "byte {field} of the batch at {}: {found:#?}",
                    batch.position
                );

                // A clean startup may truncate this segment during reindexing, but keep later
                // segments.
                if self.random.one_in(2) {
                    let log = self
                        .open(self.expected.log_end_offset, true)
                        .expect("opened");
                    return assert_only_this_batch_is_corrupt(self, &log, field, &batch.header);
                }
            }
        }

        if field >= 8 && !(12..16).contains(&field) {
            // Recovery keeps the batches before this one.
            self.expected.synced_end = base_offset;
            self.expected.checkpointed_start = self.expected.checkpointed_start.min(base_offset);
            let log = self.open(0, false).expect("opened");
            let end = log.log_end_offset();
            assert!(
                end <= base_offset || end == self.expected.checkpointed_start,
                "flipped byte {field} of the batch at {base_offset}; the log ends at {end}"
            );

            self.high_watermark = self.high_watermark.clamp(log.log_start_offset(), end);
            log.update_high_watermark(self.high_watermark);
            self.reloaded_to = end;
            self.expected.log_start_offset =
                log.log_start_offset().max(self.expected.log_start_offset);

            // Compaction may have removed records whose newer values have now been truncated.
            if !self.is_compacted() {
                self.check(&log, self.expected);
            }
        } else if field < 8 && !self.is_compacted() {
            let log = self.open(0, false).expect("opened");
            let is_cut = log.log_end_offset() <= base_offset.max(self.expected.checkpointed_start);
            assert!(
                is_cut || at + 1 == batches.len(),
                "ends at {}",
                log.log_end_offset()
            );
        }
    }

    /// Checks that a bit flip in a rebuildable file never causes a wrong result.
    fn check_flip_in_other_file(&mut self, flip: &BitFlip) {
        let found = check_findings(self);
        let is_epochs = flip.path.ends_with(checkpoint::LEADER_EPOCH_CHECKPOINT);
        let is_named = flip.is_reported_in(&found);
        let is_clean = self.random.one_in(2);
        let end = self.expected.log_end_offset;
        self.expected.synced_end = end;

        let recovery_point = if is_clean {
            end
        } else {
            self.random.below(end as u64 + 1) as i64
        };
        self.event_log
            .push(format!("clean: {is_clean}, from {recovery_point}"));

        let log = self.open(recovery_point, is_clean).expect("opened");
        self.high_watermark = self.high_watermark.clamp(log.log_start_offset(), end);
        log.update_high_watermark(self.high_watermark);
        self.reloaded_to = end;

        if is_epochs {
            // The flip may concern only deleted records.
            let agrees = (log.log_start_offset()..end).all(|offset| {
                self.epoch_of(offset)
                    .is_none_or(|epoch| log.epoch_of(offset) == Some(epoch))
            });
            assert!(is_named || agrees, "{found:?}");
            return;
        }

        let may_be_harmless = flip.is_in_file_type("timeindex") && flip.byte % 12 >= 8
            || flip.is_in_file_type("txnindex")
                && (self.is_compacted() || !log_holds_offset(&log, 0));
        assert!(is_named || may_be_harmless, "{found:?}");

        // If a transaction begins in an earlier segment, its first offset is not verified.
        let is_believed = flip.is_in_file_type("txnindex") && (10..18).contains(&(flip.byte % 34));
        if !is_believed {
            self.check(&log, self.expected);
        }
    }

    /// Returns the epoch of an offset according to the batches in the files.
    fn epoch_of(&self, offset: i64) -> Option<i32> {
        let logs = fs::list(&self.dir())
            .expect("listed")
            .into_iter()
            .filter(|path| path.extension().is_some_and(|extension| extension == "log"));
        logs.filter_map(|path| {
            let content = fs::read(&path).expect("read");
            let found = LocatedBatch::parse_all(&content).into_iter().find(|batch| {
                (batch.header.base_offset..batch.header.next_offset()).contains(&offset)
            });
            found.map(|batch| batch.header.partition_leader_epoch)
        })
        .next()
    }
}

fn log_holds_offset(log: &Log, offset: i64) -> bool {
    log.first_segment_base_offset() <= offset
}

struct LocatedBatch {
    position: usize,
    header: BatchHeader,
}

impl LocatedBatch {
    fn parse_all(content: &[u8]) -> Vec<LocatedBatch> {
        let mut position = 0;
        let batches = Batches::new(content).map_while(Result::ok);
        batches
            .map(|batch| {
                let at = position;
                position += batch.header().size_bytes();
                LocatedBatch {
                    position: at,
                    header: *batch.header(),
                }
            })
            .collect()
    }
}

/// Checks a client's view before anything is repaired: every other batch is unchanged, and the
/// damaged one has a wrong checksum or, if its length or magic is wrong, is missing.
fn assert_only_this_batch_is_corrupt(
    model: &Model,
    log: &Log,
    field: usize,
    corrupt: &BatchHeader,
) {
    log.update_high_watermark(log.log_end_offset());
    let mut offset = log.log_start_offset();
    while offset < log.log_end_offset() {
        let Ok(read) = log.read(offset, 4000, true, FetchIsolation::HighWatermark) else {
            break;
        };

        let before = offset;
        for batch in Batches::new(&bytes_of(&read.records)).map_while(Result::ok) {
            if batch.verify_crc().is_err() {
                assert!(
                    field < 21 || batch.header().base_offset == corrupt.base_offset,
                    "a batch other than the flipped one is corrupt"
                );
                // A consumer stops here, or seeks beyond the batch.
                offset = offset.max(corrupt.next_offset());
                break;
            }
            let written = records(&batch).all(|record| model.written.was_ever_written(&record));
            assert!(written, "a read returned data that was never written");
            offset = batch.header().next_offset();
        }

        if offset == before {
            break;
        }
    }
}

#[test]
#[ignore = "slow"]
fn histories_with_a_flipped_bit() {
    let is_usual = histories::play(
        "histories_with_a_flipped_bit",
        SIMULATION_RUNS / 2,
        |seed| Model::new(seed, seed % 4 == 0).run_bit_flip(),
    );
    if is_usual {
        assert_injected(&[Fault::FlippedBit]);
    }
}

/// Flips bits in a log directory's checkpoints, which have no checksum.
#[test]
fn histories_of_a_flipped_checkpoint() {
    histories::play(
        "histories_of_a_flipped_checkpoint",
        SIMULATION_RUNS / 20,
        |seed| {
            let mut model = Model::new(seed, false);
            for _ in 0..4 {
                model.append(false).expect("appended");
            }

            model.stop_cleanly();
            let dir = model.disk.dir();
            let end = model.expected.log_end_offset;
            let tp = TopicPartition::new("t", 0);
            let write = |name: &str, offset| {
                fs::write(
                    &dir.join(name),
                    checkpoint::offsets_text([(&tp, offset)]).as_bytes(),
                )
                .expect("written")
            };

            let names = [
                checkpoint::RECOVERY_POINT_CHECKPOINT,
                checkpoint::HIGH_WATERMARK_CHECKPOINT,
                checkpoint::LOG_START_OFFSET_CHECKPOINT,
            ];
            names
                .iter()
                .zip([end, end, 0])
                .for_each(|(name, offset)| write(name, offset));

            let path = dir.join(names[model.random.below(3) as usize]);
            let size = fs::size(&path).expect("read").expect("there") as usize;
            let byte = model.random.below(size as u64) as usize;
            let bit = model.random.below(8) as u32;
            faults::flip_bit(&path, byte, bit);
            model
                .event_log
                .push(format!("bit {bit} of byte {byte} of {}", path.display()));

            let found = check_dir(&dir);

            // A flip that produces another plausible number goes undetected.
            let is_possible = checkpoint::read_offsets(&path).is_ok_and(|offsets| {
                offsets
                    .get(&tp)
                    .is_some_and(|offset| (0..=end).contains(offset))
            });
            assert!(
                is_possible
                    || found
                        .iter()
                        .any(|finding| finding.path == path || finding.path == model.dir()),
                "{found:?}"
            );
        },
    );
}

fn check_dir(dir: &Path) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut report = |finding: Finding| found.push(finding);
    let mut checker = Checker::new(&mut report, &|_| {});
    checker.check_dir(dir).expect("read");
    // Without a metadata log, the checker cannot tell whether the topic ever existed.
    let unknown: Vec<Finding> = checker
        .without_log
        .iter()
        .map(|(path, partition)| Finding::without_log(path, partition))
        .collect();
    found.extend(unknown);
    found
}
