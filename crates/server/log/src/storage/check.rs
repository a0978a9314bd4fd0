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
use std::path::{Path, PathBuf};

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{BatchError, BatchHeader, BatchView, DecompressionLimits};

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
use super::{bad_blocks, checkpoint, fs};
use indexes::{IndexChecker, TimeIndexChecker, txn_index_problem};
pub use repair::{repair, repair_checkpoints, set_aside};
#[doc(hidden)]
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
        let counts = Counts::default();
        Checker {
            report,
            progress,
            counts,
            repairable: 0,
            logs: Vec::new(),
            without_log: Vec::new(),
            topic_ids: BTreeMap::new(),
            recovery_points: BTreeMap::new(),
        }
    }

    fn found(
        &mut self,
        path: &Path,
        position: impl Into<Option<u64>>,
        problem: impl Into<String>,
        repair: Repair,
    ) {
        self.repairable += usize::from(repair != Repair::None);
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
        match MetaProperties::read(dir) {
            Ok(Some(_)) => {}
            Ok(None) => self.found(
                &dir.join(META_PROPERTIES),
                None,
                "the directory is not formatted: the file is missing",
                Repair::None,
            ),
            Err(error) => self.found(
                &dir.join(META_PROPERTIES),
                None,
                error.reason.to_string(),
                Repair::None,
            ),
        }

        let starts = self.offsets(dir, checkpoint::LOG_START_OFFSET_CHECKPOINT);
        let recovery_points = self.offsets(dir, checkpoint::RECOVERY_POINT_CHECKPOINT);
        let high_watermarks = self.offsets(dir, checkpoint::HIGH_WATERMARK_CHECKPOINT);
        let cleaned_to = self.offsets(dir, checkpoint::CLEANER_OFFSET_CHECKPOINT);
        self.recovery_points.clone_from(&recovery_points);

        let before = self.logs.len();
        for path in paths.iter().filter(|path| fs::is_dir(path)) {
            if let Some(topic_partition) = TruncatedRecords::partition_of(path) {
                self.report_truncated_records(path, &topic_partition);
            }

            let Some(topic_partition) = parse_topic_partition_name(path) else {
                continue;
            };
            let start = starts.get(&topic_partition).copied().unwrap_or(0);
            let mut attempts = 0;

            // A running broker may remove files while they are read. The log is then checked again,
            // if it still exists.
            while let Err(error) = self.check_log(path, topic_partition.clone(), start) {
                attempts += 1;
                match error.reason.kind() {
                    std::io::ErrorKind::NotFound if attempts < 10 && fs::is_dir(path) => {}
                    std::io::ErrorKind::NotFound if !fs::is_dir(path) => break,
                    _ => return Err(error),
                }
            }
        }

        for log in &mut self.logs[before..] {
            if let Some(&cleaned_to) = cleaned_to.get(&log.topic_partition) {
                (log.was_compacted, log.compacted_to) = (true, log.compacted_to.max(cleaned_to));
            }
            if let Some(&high_watermark) = high_watermarks.get(&log.topic_partition) {
                log.high_watermark = high_watermark;
            }
        }

        self.check_duplicates(before);
        let checked: Vec<CheckedLog> = self.logs[before..].to_vec();

        // A missing log that also has a recovery point is reported for that, below.
        let is_unknown = |tp: &&TopicPartition| {
            !recovery_points.contains_key(tp)
                && !fs::is_dir(&dir.join(tp.to_string()))
                && !checked.iter().any(|log| log.topic_partition == **tp)
        };

        for topic_partition in starts.keys().filter(is_unknown) {
            self.without_log.push((
                dir.join(checkpoint::LOG_START_OFFSET_CHECKPOINT),
                topic_partition.clone(),
            ));
        }

        let committed = [
            (
                checkpoint::RECOVERY_POINT_CHECKPOINT,
                &recovery_points,
                "flushed",
            ),
            (
                checkpoint::HIGH_WATERMARK_CHECKPOINT,
                &high_watermarks,
                "committed",
            ),
        ];

        for (name, offsets, what) in committed {
            for (topic_partition, &offset) in offsets {
                match checked
                    .iter()
                    .find(|log| log.topic_partition == *topic_partition)
                {
                    Some(log) if offset > log.end_offset && !log.is_unreadable => {
                        let problem = format!(
                            "records of {topic_partition} up to offset {offset} were {what}, but \
                             the log ends at {}",
                            log.end_offset
                        );
                        self.found(&dir.join(name), None, problem, Repair::None);
                    }
                    Some(_) => {}
                    None if fs::is_dir(&dir.join(topic_partition.to_string())) => {}
                    None => self
                        .without_log
                        .push((dir.join(name), topic_partition.clone())),
                }
            }
        }

        Ok(())
    }

    fn report_truncated_records(&mut self, stray: &Path, topic_partition: &TopicPartition) {
        let problem = TruncatedRecords::read(stray).map_or_else(
            |error| error.to_string(),
            |TruncatedRecords {
                 first_offset,
                 high_watermark,
                 ..
             }| {
                format!(
                    "the committed offsets {first_offset} to {} of {topic_partition} were cut, \
                     because a new leader lacked them. To have them back, make this broker the \
                     only replica, stop it, and run this check with --restore {}. To accept the \
                     loss, delete the directory",
                    high_watermark - 1,
                    stray.display()
                )
            },
        );
        self.found(stray, None, problem, Repair::None);
    }

    fn check_duplicates(&mut self, from: usize) {
        for n in from..self.logs.len() {
            let log = self.logs[n].clone();
            let others = &self.logs[..from];
            if let Some(other) = others
                .iter()
                .find(|other| other.topic_partition == log.topic_partition)
                .map(|other| other.dir.clone())
            {
                let problem = format!(
                    "the partition is in {} too: Apache Kafka does not start with both",
                    other.display()
                );
                self.found(&log.dir, None, problem, Repair::None);
            }
        }
    }

    fn offsets(&mut self, dir: &Path, name: &str) -> BTreeMap<TopicPartition, i64> {
        let path = dir.join(name);
        checkpoint::read_offsets(&path).unwrap_or_else(|error| {
            self.found(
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

        let mut bases = Vec::new();
        let mut producer_snapshots = Vec::new();
        let mut indexes = Vec::new();

        // The metadata log starts at its oldest snapshot, so collect the snapshot offsets.
        let mut metadata_snapshots = Vec::new();
        let files = fs::list(dir)?;
        let unsynced_tail = UnsyncedTail::from_files(&files);

        for path in files {
            let name = path
                .file_name()
                .and_then(|name| name.to_str())
                .unwrap_or_default()
                .to_owned();

            let Some((base, suffix)) = name
                .split_at_checked(20)
                .and_then(|(digits, suffix)| Some((digits.parse::<i64>().ok()?, suffix)))
            else {
                continue;
            };

            match suffix {
                LOG_SUFFIX => bases.push(base),
                INDEX_SUFFIX | TIME_INDEX_SUFFIX | TXN_INDEX_SUFFIX => indexes.push((base, path)),
                ".snapshot" => producer_snapshots.push((base, path)),
                _ if is_metadata && suffix.ends_with(".checkpoint") => {
                    metadata_snapshots.push(base)
                }
                // Do not report ".deleted" files: a broker removes them after a minute or at
                // startup.
                _ if suffix.ends_with(".cleaned") => {
                    self.found(
                        &path,
                        None,
                        "left over from a compaction",
                        Repair::Lossless("it is removed"),
                    );
                }
                _ if suffix.ends_with(".swap") => {
                    self.found(
                        &path,
                        None,
                        "a compaction was interrupted",
                        Repair::Lossless("the compaction is finished, or undone"),
                    );
                }
                _ => {}
            }
        }

        bases.sort_unstable();
        for (_, path) in indexes
            .iter()
            .filter(|(base, _)| bases.binary_search(base).is_err())
        {
            self.found(
                path,
                None,
                "an index without its log",
                Repair::Lossless("it is removed"),
            );
        }

        let first_base = bases.first().copied().unwrap_or(checkpointed_start);
        let mut walk = LogScan {
            first_base,
            log_start_offset: checkpointed_start,
            next_offset: first_base,
            unsynced_tail,
            ..LogScan::default()
        };

        let mut is_damaged = false;
        let mut is_unreadable = false;
        for (n, &base) in bases.iter().enumerate() {
            self.counts.segments += 1;
            is_damaged = match self.check_segment(dir, base, &bases[n + 1..], &mut walk) {
                Err(error) if error.is_unreadable() => {
                    let mut problem = format!(
                        "{}; the log is not checked from offset {} on",
                        error.reason, walk.next_offset
                    );
                    if !is_metadata {
                        problem +=
                            &format!(". {}", bad_blocks::repair_advice(dir, &topic_partition));
                    }
                    self.found(&error.path, error.bad_block(), problem, Repair::None);
                    is_unreadable = true;
                    true
                }
                is_sound => !is_sound?,
            };

            if is_damaged {
                break;
            }
        }

        if walk.is_foreign {
            return Ok(());
        }

        let start = checkpointed_start.max(bases.first().copied().unwrap_or(0));
        if checkpointed_start > walk.next_offset && !is_unreadable {
            let problem = format!(
                "the log ends at {}, before the start offset of its checkpoint, \
                 {checkpointed_start}",
                walk.next_offset
            );
            let first_offset = bases.first().copied().unwrap_or(0);
            let bytes = self.size_of_segments(dir, &bases)?;

            self.found(
                dir,
                None,
                problem,
                Repair::Cut {
                    first_offset,
                    last_offset: Some(walk.next_offset - 1),
                    bytes,
                },
            );
        }

        let bad_epochs = !is_unreadable
            && self.check_epochs(
                dir,
                &walk,
                metadata_snapshots.iter().copied().min().unwrap_or(start),
                self.recovery_points
                    .get(&topic_partition)
                    .copied()
                    .unwrap_or(0),
            );

        for (offset, path) in producer_snapshots {
            let problem = match fs::read(&path) {
                Err(error) if error.is_unreadable() => Some(error.reason.to_string()),
                content => snapshot_producers(&content?)
                    .err()
                    .map(|problem| problem.to_string()),
            };

            if let Some(problem) = problem {
                self.found(
                    &path,
                    None,
                    problem,
                    Repair::Lossless("it is rebuilt from the log"),
                );
            } else if offset > walk.next_offset && !is_unreadable {
                let problem = format!(
                    "it is of offset {offset}, but the log ends at {}",
                    walk.next_offset
                );
                self.found(&path, None, problem, Repair::Lossless("it is removed"));
            }
        }

        // Recovery would fail at the bad block.
        let end_offset = walk.next_offset;
        let repairable = if is_unreadable { 0 } else { self.repairable };
        self.logs.push(CheckedLog {
            dir: dir.to_owned(),
            topic_partition,
            log_start_offset: start,
            end_offset,
            repairable,
            gap: walk.gap.take().map(|gap| (gap, walk.gaps)),
            high_watermark: metadata_snapshots.into_iter().max().unwrap_or(0),
            was_compacted: walk.is_compacted,
            compacted_to: bases.last().copied().unwrap_or(0),
            bad_epochs,
            remote_epochs: if bad_epochs {
                walk.remote_epochs(dir)
            } else {
                Vec::new()
            },
            checkpointed_start,
            is_damaged,
            is_unreadable,
        });

        Ok(())
    }

    fn check_topic_id(&mut self, dir: &Path, topic_partition: &TopicPartition, is_metadata: bool) {
        let path = dir.join(PARTITION_METADATA);
        match partition_metadata::read(dir) {
            Ok(Some(id)) => match self.topic_ids.get(&topic_partition.topic).cloned() {
                Some((other, of)) if other != id => {
                    let problem = format!(
                        "the topic's id is {id} here and {other} in {}",
                        of.display()
                    );
                    self.found(&path, None, problem, Repair::None);
                }
                Some(_) => {}
                None => drop(
                    self.topic_ids
                        .insert(topic_partition.topic.clone(), (id, path)),
                ),
            },
            Ok(None) if is_metadata => {}
            Ok(None) => self.found(
                &path,
                None,
                "the file with the topic's id is missing",
                Repair::None,
            ),
            Err(error) => self.found(&path, None, error.reason.to_string(), Repair::None),
        }
    }

    fn size_of_segments(&self, dir: &Path, bases: &[i64]) -> Result<u64, StorageError> {
        bases
            .iter()
            .map(|base| Ok(fs::size(&segment_path(dir, *base, LOG_SUFFIX, ""))?.unwrap_or(0)))
            .sum()
    }

    /// Reads a segment. Returns false if recovery would truncate the log in it.
    fn check_segment(
        &mut self,
        dir: &Path,
        base: i64,
        later: &[i64],
        walk: &mut LogScan,
    ) -> Result<bool, StorageError> {
        let path = segment_path(dir, base, LOG_SUFFIX, "");
        let log = LogFile::open(&path)?;
        if base < walk.next_offset || (base > walk.next_offset && walk.unsynced_tail.covers(base)) {
            let problem = format!(
                "it begins at offset {base}, but the segment before it ends at {}",
                walk.next_offset
            );
            let last_offset = last_readable_offset(dir, &mut log.batches(0, u64::MAX), later)?;
            let bytes = log.size_bytes() + self.size_of_segments(dir, later)?;

            self.found(
                &path,
                0,
                problem,
                Repair::Cut {
                    first_offset: walk.next_offset,
                    last_offset,
                    bytes,
                },
            );
            return Ok(false);
        }

        walk.record_gap_before(base, &path, 0);
        let mut batches = log.batches(0, u64::MAX);
        let mut offset_index = IndexChecker::open(dir, base);
        let mut time_index = TimeIndexChecker::open(dir, base);
        let mut markers = AbortMarkers::new();
        let mut segment_next = base;
        let mut before = None;

        let wrong = loop {
            let position = batches.position();
            if batches.is_at_padding()? {
                break None;
            }

            let batch = match batches.next_batch() {
                Ok(Some(batch)) => batch,
                Ok(None) => {
                    break Some((
                        position,
                        format!(
                            "{} bytes at the end are not a whole batch",
                            log.size_bytes() - position
                        ),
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
                    self.found(&path, position, problem, Repair::None);
                    walk.is_foreign = true;
                    return Ok(false);
                }
                Err(error) => break Some((position, error.to_string())),
            };
            (self.progress)(batch.size_bytes);

            self.counts.batches += 1;
            self.counts.bytes += batch.size_bytes;
            if let Some(problem) = find_batch_problem(&mut batches, &batch, base, segment_next)? {
                break Some((position, problem));
            }

            let header = batch.header;
            walk.record_gap_before(header.base_offset, &path, position);
            segment_next = header.next_offset();
            walk.next_offset = segment_next;
            offset_index.check_against_batch(&batch)?;
            time_index.check_against_batch(&batch)?;
            if let Some(problem) = walk.track_epoch(&header) {
                self.found(&path, before, problem, Repair::None);
            }

            before = Some(position);
            if i64::from(header.record_count) != header.count_from_offsets() {
                walk.is_compacted = true;
            }

            let content = batches.bytes(&batch).map_err(|error| {
                StorageError::new(&path, std::io::Error::other(error.to_string()))
            })?;
            if let Ok(view) = BatchView::parse(&content) {
                if let Some(problem) = self.check_records(&view) {
                    self.found(&path, position, problem, Repair::None);
                }
                walk.track_transaction(&view, &mut markers);
            }
        };

        if let Some((position, problem)) = wrong {
            let last_offset = last_readable_offset(dir, &mut batches, later)?;
            let bytes = log.size_bytes() - position + self.size_of_segments(dir, later)?;
            self.found(
                &path,
                position,
                problem,
                Repair::Cut {
                    first_offset: segment_next,
                    last_offset,
                    bytes,
                },
            );
            return Ok(false);
        }

        let is_wrong = "it is rebuilt from the log";
        let size = log.size_bytes();
        for (suffix, problem) in [
            (INDEX_SUFFIX, offset_index.problem(size)),
            (TIME_INDEX_SUFFIX, time_index.problem()),
        ] {
            let path = segment_path(dir, base, suffix, "");
            // Ignore missing indexes of an empty segment, as left by a crash or a full disk.
            if let Some((position, problem)) = problem.filter(|_| size > 0 || fs::exists(&path)) {
                self.found(&path, position, problem, Repair::Lossless(is_wrong));
            }
        }

        let txn_index = segment_path(dir, base, TXN_INDEX_SUFFIX, "");
        let problem = match txn_index_problem(&txn_index, base, segment_next, markers, walk) {
            Err(error) if error.is_unreadable() => Some((None, error.reason.to_string())),
            problem => problem?,
        };

        if let Some((position, problem)) = problem {
            // Startup does not read the markers, so it detects only some of these problems.
            self.found(
                &txn_index,
                position,
                problem,
                Repair::Lossless("--repair rebuilds it from the log"),
            );
        }

        Ok(true)
    }

    /// Decodes the records of a batch with a valid CRC, and returns the error, if any.
    fn check_records(&mut self, view: &BatchView<'_>) -> Option<String> {
        let header = view.header();
        let mut last = header.base_offset - 1;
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
            if record.offset <= last || record.offset > header.last_offset() {
                return Some(format!(
                    "record {} does not follow {last} in a batch that ends at {}",
                    record.offset,
                    header.last_offset()
                ));
            }
            last = record.offset;
        }

        None
    }

    /// Returns whether the leader epoch checkpoint disagrees with the batches after the log start.
    fn check_epochs(
        &mut self,
        dir: &Path,
        walk: &LogScan,
        log_start_offset: i64,
        recovery_point: i64,
    ) -> bool {
        let path = dir.join(checkpoint::LEADER_EPOCH_CHECKPOINT);
        let repair = Repair::Lossless("it is rebuilt from the log");
        let entries = match checkpoint::read_epochs(&path) {
            Ok(entries) => entries,
            Err(error) => {
                self.found(&path, None, error.reason.to_string(), repair);
                return true;
            }
        };

        let falls = entries
            .windows(2)
            .find(|pair| pair[1].0 <= pair[0].0 || pair[1].1 < pair[0].1);
        let problem = if let Some([before, after]) = falls {
            Some(format!(
                "epoch {} from offset {} follows epoch {} from offset {}",
                after.0, after.1, before.0, before.1
            ))
        } else if let Some((epoch, start)) =
            entries.iter().find(|(_, start)| *start > walk.next_offset)
        {
            Some(format!(
                "epoch {epoch} begins at offset {start}, but the log ends at {}",
                walk.next_offset
            ))
        } else {
            // Records below the log start offset may still be on disk, but have no epoch entries.
            let known = |offset| {
                entries
                    .iter()
                    .rev()
                    .find(|(_, from)| *from <= offset)
                    .map(|(epoch, _)| *epoch)
            };

            let live = walk
                .epochs
                .iter()
                .filter(|run| run.last_offset >= log_start_offset && run.epoch != -1)
                // The file gets a new epoch only after its first records, and recovery adds it.
                .filter(|run| {
                    run.start_offset < recovery_point || known(i64::MAX) >= Some(run.epoch)
                });

            let ends = live.flat_map(|run| {
                [
                    (run.start_offset.max(log_start_offset), run.epoch),
                    (run.last_offset, run.epoch),
                ]
            });
            ends.into_iter()
                .find(|(offset, epoch)| known(*offset) != Some(*epoch))
                .map(|(offset, epoch)| match known(offset) {
                    Some(known) => format!("offset {offset} is of epoch {epoch}, not {known}"),
                    None => format!("offset {offset} is of epoch {epoch}, which is missing"),
                })
        };

        match problem {
            Some(problem) => self.found(&path, None, problem, repair),
            None => return false,
        }

        true
    }
}

impl LogScan {
    /// Returns the entries of the epoch file that begin before the first segment, if they are in
    /// order.
    fn remote_epochs(&self, dir: &Path) -> Vec<(i32, i64)> {
        // Ignore read errors, which the check has already reported.
        let mut epochs = checkpoint::read_epochs(&dir.join(checkpoint::LEADER_EPOCH_CHECKPOINT))
            .unwrap_or_default();
        epochs.retain(|&(_, start)| start < self.first_base);
        let rises = epochs
            .windows(2)
            .all(|pair| pair[0].0 < pair[1].0 && pair[0].1 <= pair[1].1);
        let fits = epochs
            .last()
            .zip(self.epochs.first())
            .is_none_or(|(last, run)| last.0 <= run.epoch);
        if rises && fits { epochs } else { Vec::new() }
    }

    /// Records a gap if the batch at `offset` is not contiguous with the previous batch.
    fn record_gap_before(&mut self, offset: i64, path: &Path, position: u64) {
        if offset > self.next_offset {
            let first_offset = self.next_offset;
            let last_offset = offset - 1;
            self.gap.get_or_insert_with(|| Gap {
                path: path.to_owned(),
                position,
                first_offset,
                last_offset,
            });
            self.gaps += 1;
            self.next_offset = offset;
        }
    }

    /// Records the batch's leader epoch. Returns an error message if the epoch decreased.
    fn track_epoch(&mut self, header: &BatchHeader) -> Option<String> {
        let epoch = header.partition_leader_epoch;
        let last_offset = header.last_offset();
        match self.epochs.last_mut() {
            Some(run) if run.epoch == epoch => {
                run.last_offset = last_offset;
                None
            }
            before => {
                let falls = before
                    .filter(|before| epoch < before.epoch)
                    .map(|before| before.epoch);
                self.epochs.push(EpochRun {
                    epoch,
                    start_offset: header.base_offset,
                    last_offset,
                });
                falls.map(|before| {
                    format!(
                        "the batch before offset {} is of leader epoch {before}, and it of {epoch}",
                        header.base_offset
                    )
                })
            }
        }
    }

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

/// Returns the last offset in any readable batch header from here to the end of the log.
fn last_readable_offset(
    dir: &Path,
    batches: &mut LogBatches<'_>,
    later: &[i64],
) -> Result<Option<i64>, StorageError> {
    fn last(batches: &mut LogBatches<'_>) -> Option<i64> {
        let mut last = None;
        while let Ok(Some(batch)) = batches.next_batch() {
            last = last.max(Some(batch.header.last_offset()));
        }
        last
    }
    let mut found = last(batches);
    for base in later.iter().rev() {
        let log = LogFile::open(&segment_path(dir, *base, LOG_SUFFIX, ""))?;
        let of_segment = last(&mut log.batches(0, u64::MAX));
        if of_segment.is_some() {
            found = found.max(of_segment);
            break;
        }
    }
    Ok(found)
}
