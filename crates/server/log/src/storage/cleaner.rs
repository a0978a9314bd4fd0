//! Compaction, which keeps the last record of each key. Sources: `Cleaner`, `LogCleaner`,
//! `LogCleanerManager`, KIP-354, KIP-534.
//!
//! ```text
//!   | clean (compacted before) | dirty              | not yet: active segment, open
//!   |                          |                    | transactions, min.compaction.lag.ms
//!   log start                  first dirty offset   end
//! ```
//!
//! A round first reads the keys of the dirty part into a map of last offsets (`offset_map`,
//! limited by `log.cleaner.dedupe.buffer.size`, so a very dirty log takes several rounds). It then
//! rewrites all segments before the end of that part without the records that later ones replace,
//! and joins small neighbouring segments. `survivors` and `transactions`, which are pure,
//! decide which records stay. A new segment is written as `.cleaned`, renamed to `.swap`, and then
//! replaces the originals. After a crash `super::loader` finishes or undoes the replacement.
//!
//! Invariant: a round leaves the batches that Kafka leaves. So a new segment may be empty, or end
//! before the old ones did.
//! Invariant: a crash at any moment leaves either the old segments of a group or the new one. Old
//! segments that begin after the new one's last batch may remain too, as in Kafka. They hold only
//! removable records, which the next round removes.
//! Invariant: a record is removed only after the reason for it is synced: the later record of its
//! key, or the marker that aborted it. (Kafka does not wait.)
//! Invariant: neither the active segment nor any record at or above the last stable offset is
//! changed.
//! Invariant: a log that is truncated during its cleaning keeps its segments, and the cleaning
//! starts again later.
//! Invariant: unreadable data is never rewritten. The partition counts as uncleanable and is left
//! alone, until its damage is repaired.
//! Invariant: a round ends before its new segment fills the disk. (Kafka fails the directory.)

use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_wire::common::clock::Clock;
use ottla_wire::protocol::batch::{BatchError, BatchView, Batches};

use super::dir_health::space::{reserved_bytes, usable_space};
use super::errors::StorageError;
use super::fs;
use super::loader::{CLEANED_SUFFIX, segment_files};
use super::log::Log;
use super::segment::{Segment, StampedBatch};

mod offset_map;
mod selection;
pub(super) mod state;
mod survivors;
mod throttle;
mod transactions;

#[cfg(test)]
pub(super) mod tests;

use offset_map::OffsetMap;
pub(super) use selection::{Cleanable, cleanable};
use survivors::{CompactionFilter, Counts, LastProducerRecord};
pub(super) use throttle::Throttle;
use transactions::AbortedTxnTracker;

/// The `log.cleaner.*` settings, for all threads together.
#[derive(Clone, Debug, PartialEq)]
pub struct CleanerConfig {
    /// `log.cleaner.enable`.
    pub enable: bool,
    /// `log.cleaner.threads`.
    pub threads: usize,
    /// `log.cleaner.dedupe.buffer.size`.
    pub dedupe_buffer_size_bytes: u64,
    /// `log.cleaner.io.buffer.load.factor`.
    pub dedupe_buffer_load_factor: f64,
    /// `log.cleaner.io.buffer.size`.
    pub io_buffer_size_bytes: usize,
    /// `log.cleaner.io.max.bytes.per.second`.
    pub io_max_bytes_per_second: f64,
}

impl Default for CleanerConfig {
    /// Kafka's defaults.
    fn default() -> CleanerConfig {
        CleanerConfig {
            enable: true,
            threads: 1,
            dedupe_buffer_size_bytes: 128 << 20,
            dedupe_buffer_load_factor: 0.9,
            io_buffer_size_bytes: 512 << 10,
            io_max_bytes_per_second: f64::MAX,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum CleanError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(
        "compaction aborted: the log was truncated, moved or deleted, or the broker is stopping"
    )]
    Aborted,
    #[error("{path} cannot be read at byte {position}: {error}", path = .path.display())]
    Unreadable {
        path: PathBuf,
        position: u64,
        error: BatchError,
    },
    #[error(
        "the compacted segment {path} would be larger than 2147483647 bytes",
        path = .path.display()
    )]
    TooLarge { path: PathBuf },
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct CompactionResult {
    /// Everything below this offset is clean now.
    pub(super) end_offset: i64,
    pub(super) counts: Counts,
    /// The number of bytes read to find the keys.
    pub(super) map_bytes_read: u64,
    /// The offset map's utilization, from 0 to 1.
    pub(super) buffer_utilization: f64,
}

/// The settings and shared state of a cleaning thread.
pub(super) struct Cleaner<'a> {
    pub(super) config: &'a CleanerConfig,
    pub(super) throttle: &'a Throttle,
    pub(super) clock: &'a dyn Clock,
    /// Set when the broker stops.
    pub(super) stopping: &'a AtomicBool,
}

impl Cleaner<'_> {
    /// Cleans a log in one round. The caller holds [`state::Running`].
    pub(super) fn clean(
        &self,
        log: &Log,
        cleanable: &Cleanable,
    ) -> Result<CompactionResult, CleanError> {
        match self.run(log, cleanable) {
            // Read errors are expected if the segment was truncated or deleted concurrently.
            Err(_) if self.is_aborted(log) => Err(CleanError::Aborted),
            result => result,
        }
    }

    /// Runs one round of compaction over the `cleanable` part of `log`.
    fn run(&self, log: &Log, cleanable: &Cleanable) -> Result<CompactionResult, CleanError> {
        // A later change of this count shows that the log was truncated during the round.
        let truncations = log.truncations();
        let segments = log.all_segments();
        let mut aborted = Vec::new();
        for segment in &segments {
            segment.collect_aborted(i64::MIN, i64::MAX, &mut aborted)?;
        }

        // The active segment is never included.
        let inactive: Vec<Arc<Segment>> = segments[..segments.len().saturating_sub(1)]
            .iter()
            .filter(|segment| segment.base_offset() < cleanable.end_offset)
            .cloned()
            .collect();
        for segment in &inactive {
            self.verify(log, segment)?;
        }

        let mut round = CompactionResult {
            end_offset: cleanable.first_dirty_offset,
            ..CompactionResult::default()
        };
        let map = self.read_keys(
            log,
            &inactive,
            cleanable,
            AbortedTxnTracker::new(aborted.clone()),
            &mut round,
        )?;
        if map.latest_offset() < cleanable.first_dirty_offset {
            return Ok(round);
        }

        // Flush first: a record may be removed only once its replacement or abort is durable.
        log.flush()?;

        let config = log.config();
        let mut survivors = CompactionFilter {
            map: &map,
            transactions: AbortedTxnTracker::new(aborted),
            last_records: Default::default(),
            now_ms: self.clock.now_ms(),
            delete_retention_ms: config.delete_retention_ms,
            first_offset_to_replicate: log
                .cleaning()
                .first_offset_to_replicate(self.clock.monotonic_ms()),
            round_end_offset: cleanable.end_offset,
            counts: Counts::default(),
        };

        let rewritten: Vec<Arc<Segment>> = inactive
            .iter()
            .filter(|segment| segment.base_offset() <= map.latest_offset())
            .cloned()
            .collect();

        // The size of a new segment is unknown until it is written, so each write checks the space.
        // It leaves a margin above the reserve for appends. A disk that is already near the reserve
        // may need compaction most, so there it can use half of what is free.
        let (total, free) = usable_space(&log.dir()).unwrap_or((0, u64::MAX));
        let min_free_bytes = (2 * reserved_bytes(total)).min(free / 2);
        let max_bytes = (config.segment_bytes.max(0) as u64).min(free / 2);
        let max_index_bytes = config.segment_index_bytes.max(0) as u64;
        for group in group_segments(&rewritten, max_bytes, max_index_bytes, cleanable.end_offset) {
            self.clean_group(log, &group, &mut survivors, truncations, min_free_bytes)?;
        }

        round.end_offset = map.latest_offset() + 1;
        round.counts = survivors.counts;
        round.buffer_utilization = map.utilization();
        Ok(round)
    }

    fn is_aborted(&self, log: &Log) -> bool {
        self.stopping.load(Ordering::Acquire) || log.cleaning().is_aborted()
    }

    /// Throttles after `bytes` of I/O. Fails if the cleaning has been aborted.
    fn throttle_io(&self, log: &Log, bytes: usize) -> Result<(), CleanError> {
        let wait_ms = self.throttle.observe(
            bytes as u64,
            self.config.io_max_bytes_per_second,
            self.clock.monotonic_ms(),
        );
        if wait_ms > 0 && !self.is_aborted(log) {
            log.cleaning().sleep(Duration::from_millis(wait_ms));
        }
        if self.is_aborted(log) {
            Err(CleanError::Aborted)
        } else {
            Ok(())
        }
    }

    /// Fails if the segment is corrupt, so that bad data never replaces records or gets a new CRC.
    fn verify(&self, log: &Log, segment: &Segment) -> Result<(), CleanError> {
        let mut at = segment.start();
        while at.position < segment.size_bytes() && !segment.is_damaged() {
            let next = segment.verify(at, at.position + (1 << 20))?;
            if next.position <= at.position && !segment.is_damaged() {
                // The segment was truncated meanwhile.
                return Err(CleanError::Aborted);
            }
            self.throttle_io(log, next.position.saturating_sub(at.position) as usize)?;
            at = next;
        }

        match segment.damage().pop() {
            Some(damage) => Err(CleanError::Storage(damage.into())),
            None => Ok(()),
        }
    }

    /// Calls `visit` with each batch in `bytes` and its position, until it returns false. Fails on
    /// bytes that are not a valid batch.
    fn visit_batches(
        &self,
        log: &Log,
        segment: &Segment,
        bytes: Range<u64>,
        mut visit: impl FnMut(&BatchView<'_>, u64) -> Result<bool, CleanError>,
    ) -> Result<(), CleanError> {
        segment.visit_whole_batches(bytes.start, bytes.end, |batch, position| {
            let batch = batch.map_err(|error| unreadable(segment, position, error))?;
            self.throttle_io(log, batch.bytes().len())?;
            visit(&batch, position)
        })
    }

    /// Builds the offset map from the dirty section of the log, until the map is full.
    fn read_keys(
        &self,
        log: &Log,
        segments: &[Arc<Segment>],
        cleanable: &Cleanable,
        mut transactions: AbortedTxnTracker,
        round: &mut CompactionResult,
    ) -> Result<OffsetMap, CleanError> {
        let memory_bytes = self.config.dedupe_buffer_size_bytes / self.config.threads.max(1) as u64;
        let mut map = OffsetMap::new(memory_bytes, self.config.dedupe_buffer_load_factor);

        for (index, segment) in segments.iter().enumerate() {
            let next_base = segments
                .get(index + 1)
                .map_or(cleanable.end_offset, |next| next.base_offset());
            if next_base <= cleanable.first_dirty_offset {
                continue;
            }

            let size = segment.size_bytes();
            let mut is_full = false;
            if let Some(start) = segment.translate_offset(cleanable.first_dirty_offset, size)? {
                self.visit_batches(log, segment, start.position..size, |batch, position| {
                    let header = batch.header();
                    round.map_bytes_read += batch.bytes().len() as u64;

                    if header.is_control() {
                        // The tracker must see each marker, though none is discarded in this pass.
                        transactions.is_discardable_marker(batch);
                    } else if !transactions.is_aborted(header) {
                        // Differs: only whole batches are mapped, and at least one, to guarantee
                        // progress.
                        let record_count = usize::try_from(header.record_count).unwrap_or(0);
                        if !map.is_empty() && map.would_overflow(record_count) {
                            is_full = true;
                            return Ok(false);
                        }
                        add_keys(&mut map, batch, cleanable.first_dirty_offset)
                            .map_err(|error| unreadable(segment, position, error))?;
                    }

                    map.set_latest_offset(header.last_offset());
                    Ok(true)
                })?;
            }
            if is_full {
                break;
            }

            // Includes offsets without records, left by an earlier round or a moved log start.
            map.set_latest_offset(next_base - 1);
        }

        Ok(map)
    }

    /// Compacts a group of adjacent segments into one segment.
    /// `truncations` is the log's count from the start of the round.
    fn clean_group(
        &self,
        log: &Log,
        group: &[Arc<Segment>],
        survivors: &mut CompactionFilter<'_>,
        truncations: u64,
        min_free_bytes: u64,
    ) -> Result<(), CleanError> {
        let (Some(first), Some(last)) = (group.first(), group.last()) else {
            return Ok(());
        };
        let dir = log.dir();
        let base_offset = first.base_offset();

        survivors.last_records = log
            .last_data_offsets()
            .into_iter()
            .map(|(id, (producer_epoch, offset))| {
                let last_record = LastProducerRecord {
                    producer_epoch,
                    data_offset: (offset >= 0).then_some(offset),
                };
                (id, last_record)
            })
            .collect();

        remove_leftover_files(&dir, base_offset)?;
        let cleaned = Segment::open(
            &dir,
            base_offset,
            &log.config(),
            self.clock.now_ms(),
            true,
            CLEANED_SUFFIX,
        )
        .map_err(|error| abandon_cleaned_segment(&dir, base_offset, error.into()))?;

        let replaced = self
            .write_group(log, group, survivors, &cleaned, min_free_bytes)
            .and_then(|()| {
                // Retention falls back to the modification time, so compaction must keep it.
                fs::set_modified_ms(cleaned.path(), fs::modified_ms(last.path())?)?;
                Ok(log.replace_segments(group, &cleaned, truncations)?)
            });

        match replaced {
            Ok(true) => Ok(()),
            Ok(false) => Err(abandon_cleaned_segment(
                &dir,
                base_offset,
                CleanError::Aborted,
            )),
            // The I/O error took the directory offline. The next startup removes temporary files.
            Err(CleanError::Storage(error)) if !error.is_full() && !self.is_aborted(log) => {
                Err(CleanError::Storage(error))
            }
            Err(error) => Err(abandon_cleaned_segment(&dir, base_offset, error)),
        }
    }

    /// Writes the surviving batches of `group` to `cleaned`, and syncs it.
    fn write_group(
        &self,
        log: &Log,
        group: &[Arc<Segment>],
        survivors: &mut CompactionFilter<'_>,
        cleaned: &Segment,
        min_free_bytes: u64,
    ) -> Result<(), CleanError> {
        let chunk_bytes = (self.config.io_buffer_size_bytes / self.config.threads.max(1) / 2)
            .clamp(16 << 10, 1 << 20);
        let mut pending = Vec::new();
        for segment in group {
            self.visit_batches(log, segment, 0..segment.size_bytes(), |batch, position| {
                survivors
                    .filter(batch, &mut pending)
                    .map_err(|error| unreadable(segment, position, error))?;

                if pending.len() >= chunk_bytes {
                    let needed = min_free_bytes + pending.len() as u64;
                    if usable_space(&log.dir()).is_some_and(|(_, free)| free < needed) {
                        let full = StorageError::new(cleaned.path(), ErrorKind::StorageFull.into());
                        return Err(full.into());
                    }
                    self.write(log, cleaned, &mut pending)?;
                }

                Ok(true)
            })?;
        }

        self.write(log, cleaned, &mut pending)?;
        cleaned.append_aborted(&survivors.transactions.take_retained())?;
        cleaned.on_become_inactive()?;
        cleaned.flush()?;
        Ok(())
    }

    /// Appends the batches in `pending` to `segment`, and empties `pending`.
    fn write(&self, log: &Log, segment: &Segment, pending: &mut Vec<u8>) -> Result<(), CleanError> {
        if segment.size_bytes() + pending.len() as u64 > i32::MAX as u64 {
            return Err(CleanError::TooLarge {
                path: segment.path().to_owned(),
            });
        }

        let batches: Vec<StampedBatch<'_>> = Batches::new(pending)
            .map_while(Result::ok)
            .map(|batch| StampedBatch::from_view(&batch))
            .collect();
        if !batches.is_empty() {
            segment.append(&batches, true)?;
            segment.write_back()?;
        }

        let bytes = pending.len();
        drop(batches);
        pending.clear();
        self.throttle_io(log, bytes)
    }
}

fn unreadable(segment: &Segment, position: u64, error: BatchError) -> CleanError {
    CleanError::Unreadable {
        path: segment.path().to_owned(),
        position,
        error,
    }
}

/// Adds the keys of the batch's records from `first_offset` on to `map`.
fn add_keys(
    map: &mut OffsetMap,
    batch: &BatchView<'_>,
    first_offset: i64,
) -> Result<(), BatchError> {
    batch.visit_records(Default::default(), |record| {
        if let Some(key) = record.key
            && record.offset >= first_offset
        {
            map.put(key, record.offset);
        }
        Ok(())
    })
}

/// Removes the files of an unfinished new segment, and returns `error`.
fn abandon_cleaned_segment(dir: &Path, base_offset: i64, error: CleanError) -> CleanError {
    // A failure here means that the whole directory is already gone.
    let _ = remove_leftover_files(dir, base_offset);
    error
}

fn remove_leftover_files(dir: &Path, base_offset: i64) -> Result<(), StorageError> {
    segment_files(dir, base_offset, CLEANED_SUFFIX)
        .iter()
        .try_for_each(|path| fs::remove_file(path))
}

/// Groups neighbouring segments that fit into one. `end_offset` is an upper limit for the end of
/// the last segment.
fn group_segments(
    segments: &[Arc<Segment>],
    max_bytes: u64,
    max_index_bytes: u64,
    end_offset: i64,
) -> Vec<Vec<Arc<Segment>>> {
    let mut groups: Vec<Vec<Arc<Segment>>> = Vec::new();
    // The sizes and the base offset of the last group.
    let mut bytes = 0;
    let mut index_bytes = 0;
    let mut time_index_bytes = 0;
    let mut group_base = 0;

    for (n, segment) in segments.iter().enumerate() {
        let size = segment.size_bytes();
        let (index, time_index) = segment.index_sizes_bytes();

        // Relative offsets have 31 bits. The base offset of the next segment limits the offsets in
        // this one.
        let next_base = segments
            .get(n + 1)
            .map_or(end_offset, |next| next.base_offset());
        let fits = bytes + size <= max_bytes
            && index_bytes + index <= max_index_bytes
            && time_index_bytes + time_index <= max_index_bytes
            && (size == 0 || next_base - 1 - group_base <= i64::from(i32::MAX));

        match groups.last_mut() {
            Some(group) if fits => group.push(segment.clone()),
            _ => {
                groups.push(vec![segment.clone()]);
                bytes = 0;
                index_bytes = 0;
                time_index_bytes = 0;
                group_base = segment.base_offset();
            }
        }

        bytes += size;
        index_bytes += index;
        time_index_bytes += time_index;
    }

    groups
}
