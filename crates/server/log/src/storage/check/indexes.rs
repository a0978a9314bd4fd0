//! Compares the indexes of a segment with its batches.

use std::path::Path;

use super::{AbortMarker, AbortMarkers, LogScan};
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::inspect::{
    IndexEntry, IndexFile, InspectError, LogBatch, OffsetIndexFile, TimeIndexFile, TxnIndexFile,
};
use crate::storage::segment::{INDEX_SUFFIX, TIME_INDEX_SUFFIX, segment_path};

/// Validates an offset index during a scan of its segment's batches.
pub(super) struct IndexChecker {
    index: Result<OffsetIndexFile, String>,
    next: u64,
    /// The first wrong entry and its problem.
    wrong: Option<(u64, String)>,
    wrong_entries: u64,
}

impl IndexChecker {
    pub(super) fn open(dir: &Path, base: i64) -> IndexChecker {
        let index = open_index(&segment_path(dir, base, INDEX_SUFFIX, ""), base);
        IndexChecker {
            index,
            next: 0,
            wrong: None,
            wrong_entries: 0,
        }
    }

    fn record_problem(&mut self, entry: u64, problem: String) {
        self.wrong_entries += 1;
        self.wrong.get_or_insert((entry, problem));
    }

    pub(super) fn check_against_batch(&mut self, batch: &LogBatch) -> Result<(), StorageError> {
        let Ok(index) = &mut self.index else {
            return Ok(());
        };

        let mut problems = Vec::new();
        while self.next < index.len() {
            let entry = match index.entry(self.next) {
                Err(error) if error.is_unreadable() => {
                    self.index = Err(error.reason.to_string());
                    return Ok(());
                }
                entry => entry?,
            };

            let position = u64::try_from(entry.position).unwrap_or(u64::MAX);
            if position >= batch.position + batch.size_bytes {
                break;
            }

            self.next += 1;
            if position != batch.position || entry.offset != batch.header.last_offset() {
                let problem = format!(
                    "entry {} says that offset {} is at byte {position}, where offset {} is at \
                     byte {}",
                    self.next - 1,
                    entry.offset,
                    batch.header.last_offset(),
                    batch.position
                );
                problems.push((self.next - 1, problem));
            }
        }

        problems
            .into_iter()
            .for_each(|(entry, problem)| self.record_problem(entry, problem));
        Ok(())
    }

    /// Returns the index error, if any. Call it after scanning the whole segment.
    pub(super) fn problem(mut self, size: u64) -> Option<(Option<u64>, String)> {
        let left = match &mut self.index {
            Err(problem) => return Some((None, problem.clone())),
            Ok(index) if self.next < index.len() => index.entry(self.next).ok(),
            Ok(_) => None,
        };
        if let Some(entry) = left {
            self.record_problem(
                self.next,
                format!(
                    "entry {} points to byte {} of {size}",
                    self.next, entry.position
                ),
            );
        }
        summarize_problems(self.wrong, self.wrong_entries, 8)
    }
}

/// Validates a time index during a scan of its segment's batches.
pub(super) struct TimeIndexChecker {
    index: Result<TimeIndexFile, String>,
    next: u64,
    last_timestamp: i64,
    /// The first wrong entry and its problem.
    wrong: Option<(u64, String)>,
    wrong_entries: u64,
}

impl TimeIndexChecker {
    pub(super) fn open(dir: &Path, base: i64) -> TimeIndexChecker {
        let index = open_index(&segment_path(dir, base, TIME_INDEX_SUFFIX, ""), base);
        TimeIndexChecker {
            index,
            next: 0,
            last_timestamp: i64::MIN,
            wrong: None,
            wrong_entries: 0,
        }
    }

    pub(super) fn check_against_batch(&mut self, batch: &LogBatch) -> Result<(), StorageError> {
        let Ok(index) = &mut self.index else {
            return Ok(());
        };
        while self.next < index.len() {
            let entry = match index.entry(self.next) {
                Err(error) if error.is_unreadable() => {
                    self.index = Err(error.reason.to_string());
                    return Ok(());
                }
                entry => entry?,
            };
            if entry.offset > batch.header.last_offset() {
                break;
            }

            self.next += 1;
            let problem = if entry.timestamp <= self.last_timestamp {
                format!(
                    "entry {} has timestamp {}, which is not after {}",
                    self.next - 1,
                    entry.timestamp,
                    self.last_timestamp
                )
            } else if entry.timestamp != batch.header.max_timestamp {
                format!(
                    "entry {} says that offset {} has timestamp {}, where {} is the largest of its \
                     batch",
                    self.next - 1,
                    entry.offset,
                    entry.timestamp,
                    batch.header.max_timestamp
                )
            } else {
                self.last_timestamp = entry.timestamp;
                continue;
            };

            self.wrong_entries += 1;
            self.wrong.get_or_insert((self.next - 1, problem));
        }

        Ok(())
    }

    pub(super) fn problem(mut self) -> Option<(Option<u64>, String)> {
        let left = match &mut self.index {
            Err(problem) => return Some((None, problem.clone())),
            Ok(index) if self.next < index.len() => index.entry(self.next).ok(),
            Ok(_) => None,
        };
        if let Some(entry) = left {
            self.wrong_entries += 1;
            let problem = format!(
                "entry {} is of offset {}, which the segment does not hold",
                self.next, entry.offset
            );
            self.wrong.get_or_insert((self.next, problem));
        }
        summarize_problems(self.wrong, self.wrong_entries, 12)
    }
}

/// Opens an index and checks it as a broker does. Returns the problem if that fails.
fn open_index<E: IndexEntry<SIZE>, const SIZE: usize>(
    path: &Path,
    base: i64,
) -> Result<IndexFile<E, SIZE>, String> {
    let missing = |error: StorageError| match error.reason.kind() {
        std::io::ErrorKind::NotFound => "the file is missing".to_owned(),
        _ => error.reason.to_string(),
    };
    let mut index = IndexFile::open(path, base).map_err(missing)?;
    index.trim_padding().map_err(missing)?;
    index.sanity_check().map_err(|error| error.to_string())?;
    Ok(index)
}

/// Returns the first of `count` wrong entries, with its position in the file.
fn summarize_problems(
    first: Option<(u64, String)>,
    count: u64,
    entry_size: u64,
) -> Option<(Option<u64>, String)> {
    first.map(|(entry, problem)| {
        let problem = if count > 1 {
            format!("{problem} (and {} more entries are wrong)", count - 1)
        } else {
            problem
        };
        (Some(entry * entry_size), problem)
    })
}

/// Compares a transaction index with the abort markers of its segment. Returns the first problem
/// and its position.
pub(super) fn txn_index_problem(
    path: &Path,
    base: i64,
    end: i64,
    mut markers: AbortMarkers,
    walk: &LogScan,
) -> Result<Option<(Option<u64>, String)>, StorageError> {
    let LogScan {
        first_base,
        log_start_offset,
        is_compacted,
        ..
    } = *walk;

    const ENTRY_SIZE: u64 = 34;

    if fs::exists(path) {
        let mut index = TxnIndexFile::open(path)?;
        if index.trailing_bytes() > 0 {
            let problem = format!(
                "{} bytes at its end are not a whole entry",
                index.trailing_bytes()
            );
            return Ok(Some((Some(index.len() * ENTRY_SIZE), problem)));
        }

        for n in 0..index.len() {
            let at = Some(n * ENTRY_SIZE);
            let entry = match index.entry(n) {
                Ok(entry) => entry,
                Err(InspectError::Storage(error)) => return Err(error),
                Err(error) => return Ok(Some((at, error.to_string()))),
            };
            let marker = markers.remove(&entry.last_offset);
            let fits = marker.as_ref().is_some_and(|marker| {
                let begins = |first_offset| {
                    first_offset == entry.first_offset
                        || (0..first_base).contains(&entry.first_offset)
                };
                marker.producer_id == entry.producer_id && marker.first_offset.is_none_or(begins)
            });

            if entry.version < 0
                || entry.last_offset < base
                || entry.last_offset >= end
                || !(fits || is_compacted)
            {
                let problem = format!(
                    "entry {n} is of a transaction of producer {} from offset {} to {}, of which \
                     the log knows nothing",
                    entry.producer_id, entry.first_offset, entry.last_offset
                );
                return Ok(Some((at, problem)));
            }

            // Entries that may depend on transactions from before the log start cannot be verified.
            let is_known = |marker: &AbortMarker| {
                entry.last_stable_offset >= first_base
                    && !is_compacted
                    && marker.first_offset.is_some()
            };

            if let Some(marker) = marker.filter(is_known)
                && marker.last_stable_offset != entry.last_stable_offset
            {
                let problem = format!(
                    "entry {n} says that the last stable offset was {}, not {}",
                    entry.last_stable_offset, marker.last_stable_offset
                );
                return Ok(Some((at, problem)));
            }
        }
    }

    // A transaction that began before the log start does not need an index entry.
    let missing = markers.into_iter().find_map(|(offset, marker)| {
        Some((
            offset,
            marker.producer_id,
            marker
                .first_offset
                .filter(|first_offset| *first_offset >= log_start_offset)?,
        ))
    });

    Ok(missing
        .filter(|_| !is_compacted)
        .map(|(offset, producer_id, first_offset)| {
            let problem = format!(
                "the aborted transaction of producer {producer_id} from offset {first_offset} to \
                 {offset} is missing: its records would be read"
            );
            (None, problem)
        }))
}
