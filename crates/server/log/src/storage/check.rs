//! Checks log directories for corruption (`ottla check`). Only repairs and restores write.
//!
//! Every batch of every segment is read once, and everything else in the directory is compared with
//! the batches: offset, time and transaction indexes, leader epochs, producer snapshots,
//! checkpoints and topic ids. A finding says what recovery would do about it, and what that would
//! lose.
//!
//! Base offsets and leader epochs are not covered by the CRC, so they are checked for monotonicity
//! and against the epoch checkpoint. A corrupted, too high base offset in the last batch is
//! therefore detected only if an index entry refers to that batch.
//!
//! Invariant: memory is limited to the largest batch, the open transactions, and the aborted
//! transactions of one segment.

pub(crate) mod accept_loss;
mod indexes;
mod repair;
pub mod replicas;
mod restore;

use std::collections::{BTreeMap, HashMap};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{BatchError, BatchHeader, BatchView, DecompressionLimits};

use super::checkpoint::{
    self, CLEANER_OFFSET_CHECKPOINT, HIGH_WATERMARK_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
};
use super::errors::StorageError;
use super::inspect::{InspectError, LogBatch, LogBatches, LogFile, snapshot_producers};
use super::log::parse_topic_partition_name;
use super::log_dirs::CLUSTER_METADATA_DIR;
use super::meta_properties::{META_PROPERTIES, MetaProperties};
use super::partition_metadata::{self, PARTITION_METADATA};
use super::segment::{
    INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, end_txn_marker, segment_path,
};
use super::truncated_records::TruncatedRecords;
use super::unsynced_tail::UnsyncedTail;
use super::{bad_blocks, fs};
use indexes::{IndexChecker, TimeIndexChecker, txn_index_problem};
pub use repair::{repair, repair_checkpoints, set_aside};
pub use restore::restore;

/// One problem that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub path: PathBuf,
    /// The byte position in the file, if there is one.
    pub position: Option<u64>,
    pub problem: String,
    pub repair: Repair,
}

impl Finding {
    /// Returns a finding for a checkpoint that names a partition without a directory.
    pub fn without_log(checkpoint: &Path, partition: &TopicPartition) -> Finding {
        Finding {
            path: checkpoint.to_owned(),
            position: None,
            problem: format!("{partition} has no directory"),
            repair: Repair::None,
        }
    }
}

/// What recovery does about a finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Repair {
    /// Recovery repairs the file without losing a record; the text says how.
    Lossless(&'static str),
    /// Recovery truncates the log at the finding and loses everything from there on.
    Cut {
        /// The first offset that is lost.
        first_offset: i64,
        /// The last offset that still has a readable header.
        last_offset: Option<i64>,
        bytes: u64,
    },
    /// The replica is not in the cluster metadata, so a broker renames its directory to `…-stray`.
    SetAside,
    /// Recovery does not detect this problem or cannot fix it.
    None,
}

const REBUILD: Repair = Repair::Lossless("it is rebuilt from the log");
const REMOVE: Repair = Repair::Lossless("it is removed");

/// Counters for the amount of data checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub logs: u64,
    pub segments: u64,
    pub batches: u64,
    pub records: u64,
    pub bytes: u64,
}

/// A log that was checked.
#[derive(Clone, Debug)]
pub struct CheckedLog {
    pub dir: PathBuf,
    pub topic_partition: TopicPartition,
    /// The first offset on the disk. A tiered log can start earlier.
    pub log_start_offset: i64,
    /// The offset after the last whole and valid batch.
    pub end_offset: i64,
    /// The number of findings that recovery can repair.
    pub repairable: usize,
    /// The first gap in the offsets, and the number of gaps.
    pub gap: Option<(Gap, u64)>,
    /// The node's high watermark, or in the metadata log the end of its newest snapshot.
    pub high_watermark: i64,
    /// The log was compacted, so offsets may be missing.
    pub was_compacted: bool,
    /// The upper bound of the offsets that may have been compacted.
    pub compacted_to: i64,
    /// The leader epoch file must be rewritten.
    bad_epochs: bool,
    /// The epochs before the first local segment, which cannot be rebuilt from batches.
    remote_epochs: Vec<(i32, i64)>,
    /// The log start offset for a repair, so that a tiered log keeps its remote state.
    checkpointed_start: i64,
    /// Recovery would truncate the log at `end_offset`.
    is_damaged: bool,
    /// The batches at `end_offset` are unreadable, so the true log end is unknown.
    is_unreadable: bool,
}

/// A range of offsets that no batch covers, between two batches.
#[derive(Clone, Debug)]
pub struct Gap {
    pub path: PathBuf,
    /// The position of the batch after the gap.
    pub position: u64,
    pub first_offset: i64,
    pub last_offset: i64,
}

/// Checks log directories and reports each finding at once.
pub struct Checker<'a> {
    report: &'a mut dyn FnMut(Finding),
    /// Called with the number of bytes read since its last call.
    progress: &'a dyn Fn(u64),
    pub counts: Counts,
    /// The repairable findings of the current log.
    repairable: usize,
    pub logs: Vec<CheckedLog>,
    /// Checkpoint entries whose partition has no directory, which is normal for a deleted topic.
    pub without_log: Vec<(PathBuf, TopicPartition)>,
    topic_ids: BTreeMap<String, (Uuid, PathBuf)>,
    /// The recovery points in the log directory that is being checked.
    pub(super) recovery_points: BTreeMap<TopicPartition, i64>,
}

/// The state accumulated while scanning one log.
#[derive(Default)]
struct LogScan {
    first_base: i64,
    log_start_offset: i64,
    next_offset: i64,
    /// Runs of adjacent batches with the same epoch.
    epochs: Vec<EpochRun>,
    /// The first offset of each open transaction, by producer.
    open: HashMap<i64, i64>,
    /// The log was compacted: batches may lack records, and markers may be gone.
    is_compacted: bool,
    gap: Option<Gap>,
    gaps: u64,
    unsynced_tail: UnsyncedTail,
    /// The log uses an unsupported format, so it cannot be checked or repaired.
    is_foreign: bool,
    /// Recovery would truncate the log at `next_offset`.
    is_damaged: bool,
    /// The batches at `next_offset` are unreadable.
    is_unreadable: bool,
}

/// The files in the directory of one log.
#[derive(Default)]
struct LogFiles {
    /// The base offsets of the segments, in order.
    bases: Vec<i64>,
    producer_snapshots: Vec<(i64, PathBuf)>,
    /// The end offsets of the metadata log's snapshots.
    metadata_snapshots: Vec<i64>,
    unsynced_tail: UnsyncedTail,
}

#[derive(Clone, Copy)]
struct EpochRun {
    epoch: i32,
    start_offset: i64,
    last_offset: i64,
}

/// The abort markers in one segment, by offset.
type AbortMarkers = BTreeMap<i64, AbortMarker>;

struct AbortMarker {
    producer_id: i64,
    /// The first offset of the transaction, if the log still holds it.
    first_offset: Option<i64>,
    /// The log's last stable offset when the marker was appended.
    last_stable_offset: i64,
}

impl<'a> Checker<'a> {
    pub fn new(report: &'a mut dyn FnMut(Finding), progress: &'a dyn Fn(u64)) -> Checker<'a> {
        Checker {
            report,
            progress,
            counts: Counts::default(),
            repairable: 0,
            logs: Vec::new(),
            without_log: Vec::new(),
            topic_ids: BTreeMap::new(),
            recovery_points: BTreeMap::new(),
        }
    }

    fn add_finding(
        &mut self,
        path: &Path,
        position: impl Into<Option<u64>>,
        problem: impl Into<String>,
        repair: Repair,
    ) {
        if repair != Repair::None {
            self.repairable += 1;
        }
        (self.report)(Finding {
            path: path.to_owned(),
            position: position.into(),
            problem: problem.into(),
            repair,
        });
    }

    /// Checks a log directory (one of `log.dirs`). Fails if the directory cannot be read at all.
    pub fn check_dir(&mut self, dir: &Path) -> Result<(), StorageError> {
        let paths = fs::list(dir)?;
        fs::dir_renames::reject_interrupted(dir)?;
        self.check_meta_properties(dir);

        let log_start_offsets = self.read_checkpoint(dir, LOG_START_OFFSET_CHECKPOINT);
        let recovery_points = self.read_checkpoint(dir, RECOVERY_POINT_CHECKPOINT);
        let high_watermarks = self.read_checkpoint(dir, HIGH_WATERMARK_CHECKPOINT);
        let cleaned_to = self.read_checkpoint(dir, CLEANER_OFFSET_CHECKPOINT);
        self.recovery_points.clone_from(&recovery_points);

        let first_log = self.logs.len();
        for path in paths.iter().filter(|path| fs::is_dir(path)) {
            if let Some(topic_partition) = TruncatedRecords::partition_of(path) {
                self.report_truncated_records(path, &topic_partition);
            }
            if let Some(topic_partition) = parse_topic_partition_name(path) {
                let start = log_start_offsets
                    .get(&topic_partition)
                    .copied()
                    .unwrap_or(0);
                self.check_log_with_retries(path, &topic_partition, start)?;
            }
        }

        for log in &mut self.logs[first_log..] {
            if let Some(&cleaned_to) = cleaned_to.get(&log.topic_partition) {
                log.was_compacted = true;
                log.compacted_to = log.compacted_to.max(cleaned_to);
            }
            if let Some(&high_watermark) = high_watermarks.get(&log.topic_partition) {
                log.high_watermark = high_watermark;
            }
        }

        self.check_duplicates(first_log);
        let checked = self.logs[first_log..].to_vec();
        let log_of = |topic_partition: &TopicPartition| {
            checked
                .iter()
                .find(|log| log.topic_partition == *topic_partition)
        };
        let has_dir =
            |topic_partition: &TopicPartition| fs::is_dir(&dir.join(topic_partition.to_string()));

        // A missing log that also has a recovery point is reported for that, below.
        for topic_partition in log_start_offsets.keys() {
            if !recovery_points.contains_key(topic_partition)
                && !has_dir(topic_partition)
                && log_of(topic_partition).is_none()
            {
                let path = dir.join(LOG_START_OFFSET_CHECKPOINT);
                self.without_log.push((path, topic_partition.clone()));
            }
        }

        // Each log must reach the offsets that these checkpoints promise.
        for (name, offsets, what) in [
            (RECOVERY_POINT_CHECKPOINT, &recovery_points, "flushed"),
            (HIGH_WATERMARK_CHECKPOINT, &high_watermarks, "committed"),
        ] {
            for (topic_partition, &offset) in offsets {
                match log_of(topic_partition) {
                    Some(log) if offset > log.end_offset && !log.is_unreadable => {
                        let problem = format!(
                            "records of {topic_partition} up to offset {offset} were {what}, but \
                             the log ends at {}",
                            log.end_offset
                        );
                        self.add_finding(&dir.join(name), None, problem, Repair::None);
                    }
                    None if !has_dir(topic_partition) => {
                        self.without_log
                            .push((dir.join(name), topic_partition.clone()));
                    }
                    _ => {}
                }
            }
        }

        Ok(())
    }

    fn check_meta_properties(&mut self, dir: &Path) {
        let problem = match MetaProperties::read(dir) {
            Ok(Some(_)) => return,
            Ok(None) => "the directory is not formatted: the file is missing".to_owned(),
            Err(error) => error.reason.to_string(),
        };
        self.add_finding(&dir.join(META_PROPERTIES), None, problem, Repair::None);
    }

    /// A running broker may remove files while they are read. The log is then checked again, if it
    /// still exists.
    fn check_log_with_retries(
        &mut self,
        dir: &Path,
        topic_partition: &TopicPartition,
        start: i64,
    ) -> Result<(), StorageError> {
        let mut attempts = 0;
        while let Err(error) = self.check_log(dir, topic_partition.clone(), start) {
            attempts += 1;
            match error.reason.kind() {
                ErrorKind::NotFound if attempts < 10 && fs::is_dir(dir) => {}
                ErrorKind::NotFound if !fs::is_dir(dir) => break,
                _ => return Err(error),
            }
        }
        Ok(())
    }

    fn report_truncated_records(&mut self, stray: &Path, topic_partition: &TopicPartition) {
        let problem = match TruncatedRecords::read(stray) {
            Ok(truncated) => format!(
                "the committed offsets {} to {} of {topic_partition} were cut, because a new \
                 leader lacked them. To have them back, make this broker the only replica, stop \
                 it, and run this check with --restore {}. To accept the loss, delete the \
                 directory",
                truncated.first_offset,
                truncated.high_watermark - 1,
                stray.display()
            ),
            Err(error) => error.to_string(),
        };
        self.add_finding(stray, None, problem, Repair::None);
    }

    /// Reports the logs from index `first_log` on that are in an earlier log directory too.
    fn check_duplicates(&mut self, first_log: usize) {
        for index in first_log..self.logs.len() {
            let log = self.logs[index].clone();
            let duplicate = self.logs[..first_log]
                .iter()
                .find(|other| other.topic_partition == log.topic_partition);
            if let Some(other) = duplicate {
                let problem = format!(
                    "the partition is in {} too: Apache Kafka does not start with both",
                    other.dir.display()
                );
                self.add_finding(&log.dir, None, problem, Repair::None);
            }
        }
    }

    /// Reads an offset checkpoint. A damaged one is reported, and counts as empty.
    fn read_checkpoint(&mut self, dir: &Path, name: &str) -> BTreeMap<TopicPartition, i64> {
        let path = dir.join(name);
        checkpoint::read_offsets(&path).unwrap_or_else(|error| {
            self.add_finding(
                &path,
                None,
                error.reason.to_string(),
                Repair::Lossless("it is replaced by a new one"),
            );
            BTreeMap::new()
        })
    }

    /// Checks the directory of one log.
    pub fn check_log(
        &mut self,
        dir: &Path,
        topic_partition: TopicPartition,
        checkpointed_start: i64,
    ) -> Result<(), StorageError> {
        self.repairable = 0;
        self.counts.logs += 1;
        let is_metadata = dir
            .file_name()
            .is_some_and(|name| name == CLUSTER_METADATA_DIR);
        self.check_topic_id(dir, &topic_partition, is_metadata);

        let files = self.list_log_files(dir, is_metadata)?;
        let bases = &files.bases;
        let first_base = bases.first().copied().unwrap_or(checkpointed_start);
        let mut scan = LogScan {
            first_base,
            log_start_offset: checkpointed_start,
            next_offset: first_base,
            unsynced_tail: files.unsynced_tail,
            ..LogScan::default()
        };
        self.check_segments(dir, &topic_partition, bases, is_metadata, &mut scan)?;
        if scan.is_foreign {
            return Ok(());
        }

        let first_offset = bases.first().copied().unwrap_or(0);
        let log_start_offset = checkpointed_start.max(first_offset);
        let end_offset = scan.next_offset;
        if checkpointed_start > end_offset && !scan.is_unreadable {
            let problem = format!(
                "the log ends at {end_offset}, before the start offset of its checkpoint, \
                 {checkpointed_start}"
            );
            let cut = Repair::Cut {
                first_offset,
                last_offset: Some(end_offset - 1),
                bytes: size_of_segments(dir, bases)?,
            };
            self.add_finding(dir, None, problem, cut);
        }

        // The metadata log starts at its oldest snapshot.
        let oldest_snapshot = files.metadata_snapshots.iter().copied().min();
        let epochs_start = oldest_snapshot.unwrap_or(log_start_offset);
        let recovery_point = self
            .recovery_points
            .get(&topic_partition)
            .copied()
            .unwrap_or(0);
        let bad_epochs =
            !scan.is_unreadable && self.check_epochs(dir, &scan, epochs_start, recovery_point);

        for (offset, path) in &files.producer_snapshots {
            self.check_producer_snapshot(path, *offset, &scan)?;
        }

        self.logs.push(CheckedLog {
            dir: dir.to_owned(),
            topic_partition,
            log_start_offset,
            end_offset,
            // Recovery would fail at the bad block.
            repairable: if scan.is_unreadable {
                0
            } else {
                self.repairable
            },
            gap: scan.gap.take().map(|gap| (gap, scan.gaps)),
            high_watermark: files.metadata_snapshots.into_iter().max().unwrap_or(0),
            was_compacted: scan.is_compacted,
            compacted_to: bases.last().copied().unwrap_or(0),
            bad_epochs,
            remote_epochs: if bad_epochs {
                scan.remote_epochs(dir)
            } else {
                Vec::new()
            },
            checkpointed_start,
            is_damaged: scan.is_damaged,
            is_unreadable: scan.is_unreadable,
        });
        Ok(())
    }

    /// Sorts a log's files by kind, and reports those that are left over.
    fn list_log_files(&mut self, dir: &Path, is_metadata: bool) -> Result<LogFiles, StorageError> {
        let paths = fs::list(dir)?;
        let mut files = LogFiles {
            unsynced_tail: UnsyncedTail::from_files(&paths),
            ..LogFiles::default()
        };

        let mut indexes = Vec::new();
        for path in paths {
            let Some((offset, suffix)) = split_file_name(&path) else {
                continue;
            };
            match suffix {
                LOG_SUFFIX => files.bases.push(offset),
                INDEX_SUFFIX | TIME_INDEX_SUFFIX | TXN_INDEX_SUFFIX => indexes.push((offset, path)),
                ".snapshot" => files.producer_snapshots.push((offset, path)),
                _ if is_metadata && suffix.ends_with(".checkpoint") => {
                    files.metadata_snapshots.push(offset);
                }
                _ if suffix.ends_with(".cleaned") => {
                    self.add_finding(&path, None, "left over from a compaction", REMOVE);
                }
                _ if suffix.ends_with(".swap") => {
                    let repair = Repair::Lossless("the compaction is finished, or undone");
                    self.add_finding(&path, None, "a compaction was interrupted", repair);
                }
                // Do not report ".deleted" files: a broker removes them after a minute or at
                // startup.
                _ => {}
            }
        }

        files.bases.sort_unstable();
        for (base, path) in indexes {
            if files.bases.binary_search(&base).is_err() {
                self.add_finding(&path, None, "an index without its log", REMOVE);
            }
        }

        Ok(files)
    }

    /// Reads the segments in order, up to the first that is damaged.
    fn check_segments(
        &mut self,
        dir: &Path,
        topic_partition: &TopicPartition,
        bases: &[i64],
        is_metadata: bool,
        scan: &mut LogScan,
    ) -> Result<(), StorageError> {
        for (index, &base) in bases.iter().enumerate() {
            self.counts.segments += 1;
            let is_intact = match self.check_segment(dir, base, &bases[index + 1..], scan) {
                Err(error) if error.is_unreadable() => {
                    let mut problem = format!(
                        "{}; the log is not checked from offset {} on",
                        error.reason, scan.next_offset
                    );
                    if !is_metadata {
                        problem +=
                            &format!(". {}", bad_blocks::repair_advice(dir, topic_partition));
                    }
                    self.add_finding(&error.path, error.bad_block(), problem, Repair::None);
                    scan.is_unreadable = true;
                    false
                }
                result => result?,
            };
            if !is_intact {
                scan.is_damaged = true;
                break;
            }
        }
        Ok(())
    }

    fn check_producer_snapshot(
        &mut self,
        path: &Path,
        offset: i64,
        scan: &LogScan,
    ) -> Result<(), StorageError> {
        let problem = match fs::read(path) {
            Err(error) if error.is_unreadable() => Some(error.reason.to_string()),
            content => snapshot_producers(&content?)
                .err()
                .map(|problem| problem.to_string()),
        };

        if let Some(problem) = problem {
            self.add_finding(path, None, problem, REBUILD);
        } else if offset > scan.next_offset && !scan.is_unreadable {
            let problem = format!(
                "it is of offset {offset}, but the log ends at {}",
                scan.next_offset
            );
            self.add_finding(path, None, problem, REMOVE);
        }
        Ok(())
    }

    /// Checks that the log has the same topic id as the first log of its topic.
    fn check_topic_id(&mut self, dir: &Path, topic_partition: &TopicPartition, is_metadata: bool) {
        let path = dir.join(PARTITION_METADATA);
        let problem = match partition_metadata::read(dir) {
            Ok(Some(id)) => {
                let (first_id, first_path) = self
                    .topic_ids
                    .entry(topic_partition.topic.clone())
                    .or_insert_with(|| (id, path.clone()));
                if *first_id == id {
                    return;
                }
                format!(
                    "the topic's id is {id} here and {first_id} in {}",
                    first_path.display()
                )
            }
            Ok(None) if is_metadata => return,
            Ok(None) => "the file with the topic's id is missing".to_owned(),
            Err(error) => error.reason.to_string(),
        };
        self.add_finding(&path, None, problem, Repair::None);
    }

    /// Reads a segment. Returns false if recovery would truncate the log in it.
    /// `later` holds the base offsets of the following segments.
    fn check_segment(
        &mut self,
        dir: &Path,
        base: i64,
        later: &[i64],
        scan: &mut LogScan,
    ) -> Result<bool, StorageError> {
        let path = segment_path(dir, base, LOG_SUFFIX, "");
        let log = LogFile::open(&path)?;
        let size = log.size_bytes();
        let mut batches = log.batches(0, u64::MAX);

        let follows_hole = base > scan.next_offset && scan.unsynced_tail.covers(base);
        if base < scan.next_offset || follows_hole {
            let problem = format!(
                "it begins at offset {base}, but the segment before it ends at {}",
                scan.next_offset
            );
            let cut = describe_cut(dir, scan.next_offset, &mut batches, size, later)?;
            self.add_finding(&path, 0, problem, cut);
            return Ok(false);
        }
        scan.record_gap_before(base, &path, 0);

        let mut offset_index = IndexChecker::open(dir, base);
        let mut time_index = TimeIndexChecker::open(dir, base);
        let mut markers = AbortMarkers::new();
        let mut previous_position = None;
        let bad_batch = loop {
            let position = batches.position();
            if batches.is_at_padding()? {
                break None;
            }

            let batch = match batches.next_batch() {
                Ok(Some(batch)) => batch,
                Ok(None) => {
                    let rest = size - position;
                    break Some((
                        position,
                        format!("{rest} bytes at the end are not a whole batch"),
                    ));
                }
                Err(InspectError::Storage(error)) => return Err(error),
                Err(InspectError::Batch {
                    source: BatchError::OldMagic { magic, .. },
                    ..
                }) => {
                    // Intact data in an unsupported format must not be truncated.
                    let problem = format!(
                        "messages of format {magic}, from before Kafka 0.11: this build reads \
                         neither them nor what follows"
                    );
                    self.add_finding(&path, position, problem, Repair::None);
                    scan.is_foreign = true;
                    return Ok(false);
                }
                Err(error) => break Some((position, error.to_string())),
            };

            self.count_batch(&batch);
            if let Some(problem) = find_batch_problem(&mut batches, &batch, base, scan.next_offset)?
            {
                break Some((position, problem));
            }

            scan.record_gap_before(batch.header.base_offset, &path, position);
            scan.next_offset = batch.header.next_offset();
            offset_index.check_against_batch(&batch)?;
            time_index.check_against_batch(&batch)?;
            if let Some(problem) = scan.track_epoch(&batch.header) {
                self.add_finding(&path, previous_position, problem, Repair::None);
            }
            previous_position = Some(position);

            self.check_batch_content(&path, &mut batches, &batch, scan, &mut markers)?;
        };

        if let Some((position, problem)) = bad_batch {
            let cut = describe_cut(dir, scan.next_offset, &mut batches, size - position, later)?;
            self.add_finding(&path, position, problem, cut);
            return Ok(false);
        }

        for (suffix, problem) in [
            (INDEX_SUFFIX, offset_index.problem(size)),
            (TIME_INDEX_SUFFIX, time_index.problem()),
        ] {
            let path = segment_path(dir, base, suffix, "");
            // Ignore missing indexes of an empty segment, as left by a crash or a full disk.
            if let Some((position, problem)) = problem
                && (size > 0 || fs::exists(&path))
            {
                self.add_finding(&path, position, problem, REBUILD);
            }
        }
        self.check_txn_index(dir, base, markers, scan)?;
        Ok(true)
    }

    fn count_batch(&mut self, batch: &LogBatch) {
        (self.progress)(batch.size_bytes);
        self.counts.batches += 1;
        self.counts.bytes += batch.size_bytes;
    }

    /// Checks the records of a batch with a valid CRC, and tracks its transaction.
    fn check_batch_content(
        &mut self,
        path: &Path,
        batches: &mut LogBatches<'_>,
        batch: &LogBatch,
        scan: &mut LogScan,
        markers: &mut AbortMarkers,
    ) -> Result<(), StorageError> {
        if i64::from(batch.header.record_count) != batch.header.count_from_offsets() {
            scan.is_compacted = true;
        }

        let content = batches
            .bytes(batch)
            .map_err(|error| StorageError::new(path, std::io::Error::other(error.to_string())))?;
        if let Ok(view) = BatchView::parse(&content) {
            if let Some(problem) = self.check_records(&view) {
                self.add_finding(path, batch.position, problem, Repair::None);
            }
            scan.track_transaction(&view, markers);
        }
        Ok(())
    }

    /// Checks the transaction index of the segment that `scan` has just read.
    fn check_txn_index(
        &mut self,
        dir: &Path,
        base: i64,
        markers: AbortMarkers,
        scan: &LogScan,
    ) -> Result<(), StorageError> {
        let path = segment_path(dir, base, TXN_INDEX_SUFFIX, "");
        let problem = match txn_index_problem(&path, base, markers, scan) {
            Err(error) if error.is_unreadable() => Some((None, error.reason.to_string())),
            problem => problem?,
        };

        if let Some((position, problem)) = problem {
            // Startup does not read the markers, so it detects only some of these problems.
            let repair = Repair::Lossless("--repair rebuilds it from the log");
            self.add_finding(&path, position, problem, repair);
        }
        Ok(())
    }

    /// Decodes the records of a batch with a valid CRC, and returns the error, if any.
    fn check_records(&mut self, view: &BatchView<'_>) -> Option<String> {
        let header = view.header();
        let mut previous = header.base_offset - 1;
        for record in view.summaries(DecompressionLimits::default()) {
            let record = match record {
                Ok(record) => record,
                Err(error) => {
                    return Some(format!(
                        "the batch at offset {} cannot be read: {error}",
                        header.base_offset
                    ));
                }
            };

            self.counts.records += 1;
            if record.offset <= previous || record.offset > header.last_offset() {
                return Some(format!(
                    "record {} does not follow {previous} in a batch that ends at {}",
                    record.offset,
                    header.last_offset()
                ));
            }
            previous = record.offset;
        }

        None
    }

    /// Returns whether the leader epoch checkpoint disagrees with the batches after the log start.
    fn check_epochs(
        &mut self,
        dir: &Path,
        scan: &LogScan,
        log_start_offset: i64,
        recovery_point: i64,
    ) -> bool {
        let path = dir.join(checkpoint::LEADER_EPOCH_CHECKPOINT);
        let problem = match checkpoint::read_epochs(&path) {
            Ok(entries) => scan.find_epoch_problem(&entries, log_start_offset, recovery_point),
            Err(error) => Some(error.reason.to_string()),
        };
        let Some(problem) = problem else {
            return false;
        };

        self.add_finding(&path, None, problem, REBUILD);
        true
    }
}

impl LogScan {
    /// Compares the `(epoch, start offset)` entries of the epoch file with the batches.
    /// Returns the first disagreement.
    fn find_epoch_problem(
        &self,
        entries: &[(i32, i64)],
        log_start_offset: i64,
        recovery_point: i64,
    ) -> Option<String> {
        if let Some(problem) = find_epoch_disorder(entries) {
            return Some(problem);
        }
        if let Some((epoch, start)) = entries.iter().find(|(_, start)| *start > self.next_offset) {
            return Some(format!(
                "epoch {epoch} begins at offset {start}, but the log ends at {}",
                self.next_offset
            ));
        }

        let stored_epoch_of = |offset| {
            let entry = entries.iter().rfind(|(_, start)| *start <= offset);
            entry.map(|(epoch, _)| *epoch)
        };
        for run in &self.epochs {
            let epoch = run.epoch;
            // Records below the log start offset may still be on disk, but have no epoch entries.
            if run.last_offset < log_start_offset || epoch == -1 {
                continue;
            }
            // The file gets a new epoch only after its first records, and recovery adds it.
            if run.start_offset >= recovery_point && stored_epoch_of(i64::MAX) < Some(epoch) {
                continue;
            }

            for offset in [run.start_offset.max(log_start_offset), run.last_offset] {
                let Some(stored) = stored_epoch_of(offset) else {
                    return Some(format!(
                        "offset {offset} is of epoch {epoch}, which is missing"
                    ));
                };
                if stored != epoch {
                    return Some(format!("offset {offset} is of epoch {epoch}, not {stored}"));
                }
            }
        }

        None
    }

    /// Returns the entries of the epoch file that begin before the first segment, if they are in
    /// order.
    fn remote_epochs(&self, dir: &Path) -> Vec<(i32, i64)> {
        // Ignore read errors, which the check has already reported.
        let mut epochs = checkpoint::read_epochs(&dir.join(checkpoint::LEADER_EPOCH_CHECKPOINT))
            .unwrap_or_default();
        epochs.retain(|&(_, start)| start < self.first_base);

        let precedes_batches = epochs
            .last()
            .zip(self.epochs.first())
            .is_none_or(|(&(last_epoch, _), first_run)| last_epoch <= first_run.epoch);
        if precedes_batches && find_epoch_disorder(&epochs).is_none() {
            epochs
        } else {
            Vec::new()
        }
    }

    /// Records a gap if the batch at `offset` is not contiguous with the previous batch.
    fn record_gap_before(&mut self, offset: i64, path: &Path, position: u64) {
        if offset > self.next_offset {
            self.gap.get_or_insert_with(|| Gap {
                path: path.to_owned(),
                position,
                first_offset: self.next_offset,
                last_offset: offset - 1,
            });
            self.gaps += 1;
            self.next_offset = offset;
        }
    }

    /// Records the batch's leader epoch. Returns an error message if the epoch decreased.
    fn track_epoch(&mut self, header: &BatchHeader) -> Option<String> {
        let epoch = header.partition_leader_epoch;
        let last_offset = header.last_offset();
        if let Some(run) = self.epochs.last_mut()
            && run.epoch == epoch
        {
            run.last_offset = last_offset;
            return None;
        }

        let previous = self.epochs.last().map(|run| run.epoch);
        self.epochs.push(EpochRun {
            epoch,
            start_offset: header.base_offset,
            last_offset,
        });

        let higher = previous.filter(|&previous| previous > epoch)?;
        Some(format!(
            "the batch before offset {} is of leader epoch {higher}, and it of {epoch}",
            header.base_offset
        ))
    }

    /// Tracks the open transactions, and adds the batch to `markers` if it aborts one.
    fn track_transaction(&mut self, view: &BatchView<'_>, markers: &mut AbortMarkers) {
        let header = view.header();
        if !header.is_transactional() {
            return;
        }

        if !header.is_control() {
            self.open
                .entry(header.producer_id)
                .or_insert(header.base_offset);
            return;
        }

        let first_offset = self.open.remove(&header.producer_id);
        if end_txn_marker(view).is_some_and(|marker| !marker.commit) {
            let last_stable_offset = self
                .open
                .values()
                .copied()
                .min()
                .unwrap_or(header.next_offset());

            markers.insert(
                header.last_offset(),
                AbortMarker {
                    producer_id: header.producer_id,
                    first_offset,
                    last_stable_offset,
                },
            );
        }
    }
}

/// Splits a file name into the offset in its first 20 digits and the rest.
fn split_file_name(path: &Path) -> Option<(i64, &str)> {
    let (digits, suffix) = path.file_name()?.to_str()?.split_at_checked(20)?;
    Some((digits.parse().ok()?, suffix))
}

/// Describes the first entry of an epoch file that is out of order.
fn find_epoch_disorder(entries: &[(i32, i64)]) -> Option<String> {
    entries.windows(2).find_map(|pair| {
        let (previous_epoch, previous_start) = pair[0];
        let (epoch, start) = pair[1];
        (epoch <= previous_epoch || start < previous_start).then(|| {
            format!(
                "epoch {epoch} from offset {start} follows epoch {previous_epoch} from offset \
                 {previous_start}"
            )
        })
    })
}

/// Returns why recovery would reject this batch, or None if it would not.
fn find_batch_problem(
    batches: &mut LogBatches<'_>,
    batch: &LogBatch,
    base: i64,
    next_offset: i64,
) -> Result<Option<String>, StorageError> {
    let first = batch.header.base_offset;
    let last = batch.header.last_offset();
    if batch.magic != 2 {
        return Ok(Some(format!(
            "the batch of offsets {first} to {last} has the unknown magic {}",
            batch.magic
        )));
    }
    if !batches.is_valid(batch)? {
        return Ok(Some(format!(
            "the checksum of the batch of offsets {first} to {last} is wrong"
        )));
    }
    if first < next_offset || last < first || i32::try_from(last.wrapping_sub(base)).is_err() {
        return Ok(Some(format!(
            "offsets {first} to {last} do not follow {next_offset}"
        )));
    }
    Ok(None)
}

/// Returns what a truncation at `first_offset` loses: the last `bytes` of a segment, in which
/// `batches` is positioned, and the segments at the base offsets in `later`.
fn describe_cut(
    dir: &Path,
    first_offset: i64,
    batches: &mut LogBatches<'_>,
    bytes: u64,
    later: &[i64],
) -> Result<Repair, StorageError> {
    let mut last_offset = last_readable_offset(batches);
    for base in later.iter().rev() {
        let log = LogFile::open(&segment_path(dir, *base, LOG_SUFFIX, ""))?;
        let last_in_segment = last_readable_offset(&mut log.batches(0, u64::MAX));
        if last_in_segment.is_some() {
            last_offset = last_offset.max(last_in_segment);
            break;
        }
    }

    Ok(Repair::Cut {
        first_offset,
        last_offset,
        bytes: bytes + size_of_segments(dir, later)?,
    })
}

/// Returns the largest offset in the remaining batch headers, as far as they are readable.
fn last_readable_offset(batches: &mut LogBatches<'_>) -> Option<i64> {
    let mut last = None;
    while let Ok(Some(batch)) = batches.next_batch() {
        last = last.max(Some(batch.header.last_offset()));
    }
    last
}

fn size_of_segments(dir: &Path, bases: &[i64]) -> Result<u64, StorageError> {
    bases
        .iter()
        .map(|base| Ok(fs::size(&segment_path(dir, *base, LOG_SUFFIX, ""))?.unwrap_or(0)))
        .sum()
}
