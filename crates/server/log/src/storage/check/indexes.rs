//! Compares the indexes of a segment with its batches.

use std::path::Path;

use super::{AbortMarker, AbortMarkers, LogScan};
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::inspect::{
    AbortedTransaction, IndexEntry, IndexFile, InspectError, LogBatch, OffsetIndexFile,
    TimeIndexFile, TxnIndexFile,
};
use crate::storage::segment::{INDEX_SUFFIX, TIME_INDEX_SUFFIX, segment_path};

/// The byte position of a problem in an index, if it has one, and its description.
type IndexProblem = (Option<u64>, String);

/// The entries of an index that disagree with the batches.
#[derive(Default)]
struct WrongEntries {
    /// The number of the first wrong entry, and its problem.
    first: Option<(u64, String)>,
    count: u64,
}

impl WrongEntries {
    fn add(&mut self, entry: u64, problem: String) {
        self.count += 1;
        self.first.get_or_insert((entry, problem));
    }

    /// Describes the first wrong entry, and says how many others there are.
    fn summarize(self, entry_size: u64) -> Option<IndexProblem> {
        let (entry, mut problem) = self.first?;
        if self.count > 1 {
            problem += &format!(" (and {} more entries are wrong)", self.count - 1);
        }
        Some((Some(entry * entry_size), problem))
    }
}

/// Validates an offset index during a scan of its segment's batches.
pub(super) struct IndexChecker {
    index: Result<OffsetIndexFile, String>,
    next: u64,
    wrong: WrongEntries,
}

impl IndexChecker {
    pub(super) fn open(dir: &Path, base: i64) -> IndexChecker {
        let index = open_index(&segment_path(dir, base, INDEX_SUFFIX, ""), base);
        IndexChecker {
            index,
            next: 0,
            wrong: WrongEntries::default(),
        }
    }

    /// Checks the entries up to the end of `batch`, which must be the segment's next one.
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
                self.wrong.add(self.next - 1, problem);
            }
        }

        Ok(())
    }

    /// Returns the index error, if any. Call it after scanning the whole segment.
    pub(super) fn problem(mut self, size: u64) -> Option<IndexProblem> {
        let unmatched = match &mut self.index {
            Err(problem) => return Some((None, problem.clone())),
            Ok(index) if self.next < index.len() => index.entry(self.next).ok(),
            Ok(_) => None,
        };
        if let Some(entry) = unmatched {
            let problem = format!(
                "entry {} points to byte {} of {size}",
                self.next, entry.position
            );
            self.wrong.add(self.next, problem);
        }
        self.wrong.summarize(8)
    }
}

/// Validates a time index during a scan of its segment's batches.
pub(super) struct TimeIndexChecker {
    index: Result<TimeIndexFile, String>,
    next: u64,
    last_timestamp: i64,
    wrong: WrongEntries,
}

impl TimeIndexChecker {
    pub(super) fn open(dir: &Path, base: i64) -> TimeIndexChecker {
        let index = open_index(&segment_path(dir, base, TIME_INDEX_SUFFIX, ""), base);
        TimeIndexChecker {
            index,
            next: 0,
            last_timestamp: i64::MIN,
            wrong: WrongEntries::default(),
        }
    }

    /// Checks the entries up to the end of `batch`, which must be the segment's next one.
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

            self.wrong.add(self.next - 1, problem);
        }

        Ok(())
    }

    pub(super) fn problem(mut self) -> Option<IndexProblem> {
        let unmatched = match &mut self.index {
            Err(problem) => return Some((None, problem.clone())),
            Ok(index) if self.next < index.len() => index.entry(self.next).ok(),
            Ok(_) => None,
        };
        if let Some(entry) = unmatched {
            let problem = format!(
                "entry {} is of offset {}, which the segment does not hold",
                self.next, entry.offset
            );
            self.wrong.add(self.next, problem);
        }
        self.wrong.summarize(12)
    }
}

/// Opens an index and checks it as a broker does. Returns the problem if that fails.
fn open_index<E: IndexEntry<SIZE>, const SIZE: usize>(
    path: &Path,
    base: i64,
) -> Result<IndexFile<E, SIZE>, String> {
    let describe = |error: StorageError| match error.reason.kind() {
        std::io::ErrorKind::NotFound => "the file is missing".to_owned(),
        _ => error.reason.to_string(),
    };
    let mut index = IndexFile::open(path, base).map_err(describe)?;
    index.trim_padding().map_err(describe)?;
    index.sanity_check().map_err(|error| error.to_string())?;
    Ok(index)
}

/// Compares a transaction index with the abort markers of the segment that `scan` has just read.
/// Returns the first problem.
pub(super) fn txn_index_problem(
    path: &Path,
    base: i64,
    mut markers: AbortMarkers,
    scan: &LogScan,
) -> Result<Option<IndexProblem>, StorageError> {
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
            let problem = match index.entry(n) {
                Ok(entry) => {
                    let marker = markers.remove(&entry.last_offset);
                    txn_entry_problem(n, &entry, marker, base, scan)
                }
                Err(InspectError::Storage(error)) => return Err(error),
                Err(error) => Some(error.to_string()),
            };
            if let Some(problem) = problem {
                return Ok(Some((Some(n * ENTRY_SIZE), problem)));
            }
        }
    }

    if scan.is_compacted {
        return Ok(None);
    }

    // The remaining markers have no entry. A transaction from before the log start needs none.
    for (offset, marker) in markers {
        if let Some(first_offset) = marker.first_offset
            && first_offset >= scan.log_start_offset
        {
            let problem = format!(
                "the aborted transaction of producer {} from offset {first_offset} to {offset} is \
                 missing: its records would be read",
                marker.producer_id
            );
            return Ok(Some((None, problem)));
        }
    }

    Ok(None)
}

/// Compares entry `n` of a transaction index with the abort marker at its last offset.
fn txn_entry_problem(
    n: u64,
    entry: &AbortedTransaction,
    marker: Option<AbortMarker>,
    base: i64,
    scan: &LogScan,
) -> Option<String> {
    let is_in_segment = (base..scan.next_offset).contains(&entry.last_offset);
    let began_before_log = (0..scan.first_base).contains(&entry.first_offset);
    let matches_marker = marker.as_ref().is_some_and(|marker| {
        marker.producer_id == entry.producer_id
            && (began_before_log
                || marker
                    .first_offset
                    .is_none_or(|first| first == entry.first_offset))
    });
    if entry.version < 0 || !is_in_segment || !(matches_marker || scan.is_compacted) {
        return Some(format!(
            "entry {n} is of a transaction of producer {} from offset {} to {}, of which the log \
             knows nothing",
            entry.producer_id, entry.first_offset, entry.last_offset
        ));
    }

    // Entries that may depend on transactions from before the log start cannot be verified.
    let marker = marker?;
    let is_verifiable = entry.last_stable_offset >= scan.first_base
        && !scan.is_compacted
        && marker.first_offset.is_some();
    if is_verifiable && marker.last_stable_offset != entry.last_stable_offset {
        return Some(format!(
            "entry {n} says that the last stable offset was {}, not {}",
            entry.last_stable_offset, marker.last_stable_offset
        ));
    }

    None
}
