//! Finds the batches in records that were read from a log, and the offsets in them that hold
//! nothing to deliver. It reads only their headers, unless a batch is partly compacted.
//! Source: `SharePartition.fetchAbortedTransactionRecordBatches`,
//! `ShareFetchUtils.maybeSliceFetchRecords`.

use std::collections::HashSet;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use ottla_log::storage::errors::StorageError;
use ottla_log::storage::fs;
use ottla_log::storage::log::{AbortedTransaction, FetchIsolation, Log};
use ottla_tiered_storage::is_abort_marker;
use ottla_wire::common::file_slice::FileSlice;
use ottla_wire::protocol::batch::{BATCH_OVERHEAD, BatchHeader, BatchView, DecompressionLimits};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::records::Records;

use super::share_partition::LogBatch;

/// The read size, chosen so that one read covers the headers of several small batches.
const READ_BUFFER_BYTES: usize = 16 * 1024;

/// Whole batches from the beginning of a read.
#[derive(Default)]
pub(super) struct LocatedBatches {
    pub(super) batches: Vec<LogBatch>,
    /// The byte range of each batch.
    positions: Vec<Range<usize>>,
}

/// A read buffer over records in memory or in a file.
struct ReadBuffer<'a> {
    records: &'a Records,
    dir: &'a Path,
    bytes: Bytes,
    start: usize,
}

impl ReadBuffer<'_> {
    /// Returns at least `len` bytes at `position`, or fewer if the records end before that.
    fn at(&mut self, position: usize, len: usize) -> Result<&[u8], StorageError> {
        let slice = match self.records {
            Records::Bytes(bytes) => return Ok(bytes.get(position..).unwrap_or_default()),
            Records::File(slice) => slice,
        };
        let end = position.saturating_add(len).min(slice.len);
        let held = self.start..self.start + self.bytes.len();

        if !(held.contains(&position) && end <= held.end) {
            let wanted = len
                .max(READ_BUFFER_BYTES)
                .min(slice.len.saturating_sub(position));
            let mut buffer = vec![0; wanted];
            let read = fs::read_at(
                &slice.file,
                self.dir,
                &mut buffer,
                slice.position + position as u64,
            )?;
            buffer.truncate(read);
            self.bytes = Bytes::from(buffer);
            self.start = position;
        }

        Ok(self.bytes.get(position - self.start..).unwrap_or_default())
    }
}

/// Returns the whole batches of `records`, until they have `max_records` to deliver from
/// `first_new_offset` on. `dir` is the log's directory, which is marked as failed if its file
/// cannot be read.
pub(super) fn read(
    records: &Records,
    dir: &Path,
    first_new_offset: i64,
    max_records: i64,
    aborted: Option<&[AbortedTransaction]>,
) -> Result<LocatedBatches, StorageError> {
    let mut pending: Vec<&AbortedTransaction> = aborted.unwrap_or_default().iter().collect();
    // Sort in descending order, so that `pop` returns the earliest transaction.
    pending.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
    let mut aborted_producers = HashSet::new();
    let mut window = ReadBuffer {
        records,
        dir,
        bytes: Bytes::new(),
        start: 0,
    };
    let mut located = LocatedBatches::default();
    let mut position = 0;
    let mut new_records = 0;
    while position < records.len() && new_records < max_records {
        let Ok(header) = BatchHeader::parse(window.at(position, BATCH_OVERHEAD)?) else {
            break;
        };
        let size_bytes = header.size_bytes();
        if position + size_bytes > records.len() {
            break;
        }
        let mut is_aborted = false;
        if header.has_producer_id() && aborted.is_some() {
            while let Some(transaction) =
                pending.pop_if(|transaction| transaction.first_offset <= header.last_offset())
            {
                aborted_producers.insert(transaction.producer_id);
            }
            if header.is_control() {
                if is_abort_marker(window.at(position, size_bytes)?) {
                    aborted_producers.remove(&header.producer_id);
                }
            } else {
                is_aborted =
                    header.is_transactional() && aborted_producers.contains(&header.producer_id);
            }
        }

        let gaps = if is_aborted || header.is_control() || header.record_count == 0 {
            vec![(header.base_offset, header.last_offset())]
        } else if i64::from(header.record_count) < header.count_from_offsets() {
            let bytes = window.at(position, size_bytes)?;
            // A batch that cannot be decoded is delivered whole, so that the member reports it.
            match header.compression() {
                Ok(Compression::None) => compacted_ranges(bytes),
                _ => tokio::task::block_in_place(|| compacted_ranges(bytes)),
            }
            .unwrap_or_default()
        } else {
            Vec::new()
        };
        let batch = LogBatch {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            gaps,
        };

        new_records += batch.record_count_from(first_new_offset);
        located.batches.push(batch);
        located.positions.push(position..position + size_bytes);
        position += size_bytes;
    }
    Ok(located)
}

/// Returns the offset ranges that compaction has removed from a batch, or `None` if it is invalid.
fn compacted_ranges(bytes: &[u8]) -> Option<Vec<(i64, i64)>> {
    let batch = BatchView::parse(bytes).ok()?;
    let last_offset = batch.header().last_offset();

    let mut ranges = Vec::new();
    let mut next_offset = batch.header().base_offset;
    for record in batch.summaries(DecompressionLimits::default()) {
        let offset = record.ok()?.offset;
        if !(next_offset..=last_offset).contains(&offset) {
            return None;
        }
        if offset > next_offset {
            ranges.push((next_offset, offset - 1));
        }
        next_offset = offset + 1;
    }

    if next_offset <= last_offset {
        ranges.push((next_offset, last_offset));
    }
    Some(ranges)
}

/// Returns whether this offset is known to hold the marker of a transaction.
pub(super) fn is_marker(log: &Log, offset: i64) -> bool {
    /// Larger than a transaction marker, so that the log reads and verifies the whole batch.
    const MAX_BYTES: usize = 128;
    let Ok(read) = log.read(offset, MAX_BYTES, false, FetchIsolation::LogEnd) else {
        return false;
    };
    let dir = log.dir();
    let mut window = ReadBuffer {
        records: &read.records,
        dir: &dir,
        bytes: Bytes::new(),
        start: 0,
    };
    let header = window
        .at(0, BATCH_OVERHEAD)
        .ok()
        .and_then(|bytes| BatchHeader::parse(bytes).ok());
    !read.first_entry_incomplete
        && header.is_some_and(|header| header.is_control() && header.base_offset == offset)
}

/// Returns the whole batches of `records` that cover `first..=last`.
pub(super) fn slice(records: &Records, located: &LocatedBatches, first: i64, last: i64) -> Records {
    let mut within = std::iter::zip(&located.batches, &located.positions)
        .filter(|(batch, _)| batch.last_offset >= first && batch.base_offset <= last)
        .map(|(_, position)| position);
    let Some(begin) = within.next() else {
        return Records::default();
    };
    let end = within.next_back().unwrap_or(begin);
    let from = begin.start;
    let to = end.end;
    match records {
        Records::Bytes(bytes) => Records::Bytes(bytes.slice(from..to)),
        Records::File(slice) => Records::File(FileSlice {
            file: slice.file.clone(),
            position: slice.position + from as u64,
            len: to - from,
        }),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::Arc;

    use ottla_wire::protocol::batch::{BatchBuilder, BatchViewMut, ControlRecord};

    use super::*;

    fn batch(base_offset: i64, count: usize, producer_id: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::None);
        for _ in 0..count {
            builder
                .append(1, None, Some(&[7; 300]), &[])
                .expect("a small record");
        }
        let mut bytes = builder.finish().expect("a batch").to_vec();
        let mut view = BatchViewMut::parse(&mut bytes).expect("a batch");
        view.set_base_offset(base_offset);
        if producer_id >= 0 {
            view.set_producer_state(producer_id, 0, 0, true);
        }
        bytes
    }

    fn in_memory_and_in_file(bytes: &[u8]) -> [Records; 2] {
        let mut file = tempfile::tempfile().expect("a file");
        file.write_all(b"before").expect("written");
        file.write_all(bytes).expect("written");
        let slice = FileSlice {
            file: Arc::new(file),
            position: 6,
            len: bytes.len(),
        };
        [
            Records::Bytes(Bytes::copy_from_slice(bytes)),
            Records::File(slice),
        ]
    }

    #[test]
    fn whole_batches_are_found_with_their_offsets() {
        let mut bytes = Vec::new();
        for at in 0..40 {
            bytes.extend(batch(at * 10, 5, -1));
        }

        let cut = bytes.len() - 10;
        for records in in_memory_and_in_file(&bytes[..cut]) {
            let found = read(&records, Path::new("log"), 0, i64::MAX, None).expect("read");
            assert_eq!(found.batches.len(), 39);
            assert_eq!(
                found.batches[38],
                LogBatch {
                    base_offset: 380,
                    last_offset: 384,
                    gaps: Vec::new()
                }
            );

            let limited = read(&records, Path::new("log"), 12, 4, None).expect("read");
            assert_eq!(limited.batches.len(), 3);
            let part = slice(&records, &found, 12, 23);
            let again = read(&part, Path::new("log"), 0, i64::MAX, None).expect("read");
            assert_eq!(again.batches, found.batches[1..3]);
            assert!(slice(&records, &found, 5, 9).is_empty());
        }
    }

    #[test]
    fn batches_of_aborted_transactions_are_known_until_their_marker() {
        let mut bytes = batch(0, 1, 7);
        bytes.extend(batch(1, 1, 8));
        let mut builder = BatchBuilder::new(Compression::None).control(true);
        builder
            .append_control(1, &ControlRecord::end_transaction(false, 1))
            .expect("a marker");

        let mut marker = builder.finish().expect("a batch").to_vec();
        let mut view = BatchViewMut::parse(&mut marker).expect("a batch");
        view.set_base_offset(2);
        view.set_producer_state(7, 0, -1, true);
        bytes.extend(marker);
        bytes.extend(batch(3, 1, 7));

        let aborted = [AbortedTransaction {
            producer_id: 7,
            first_offset: 0,
        }];
        for records in in_memory_and_in_file(&bytes) {
            let found =
                read(&records, Path::new("log"), 0, i64::MAX, Some(&aborted)).expect("read");
            let gaps: Vec<_> = found.batches.into_iter().map(|batch| batch.gaps).collect();
            assert_eq!(gaps, [vec![(0, 0)], vec![], vec![(2, 2)], vec![]]);
        }
    }

    #[test]
    fn a_partly_compacted_batch_has_gaps_unless_it_cannot_be_decoded() {
        let mut builder = BatchBuilder::new(Compression::Gzip).base_offset(10);
        for offset in [12, 13, 17] {
            builder
                .append_with_offset(offset, 1, None, Some(b"value"), &[])
                .expect("a small record");
        }
        builder.override_last_offset(19);
        let intact = builder.finish_vec().expect("a batch");
        let mut damaged = intact.clone();
        damaged[BATCH_OVERHEAD] ^= 1;

        for (bytes, gaps) in [
            (intact, &[(10, 11), (14, 16), (18, 19)][..]),
            (damaged, &[]),
        ] {
            for records in in_memory_and_in_file(&bytes) {
                let found = read(&records, Path::new("log"), 0, i64::MAX, None).expect("read");
                assert_eq!(found.batches[0].gaps, gaps);
            }
        }
    }
}
