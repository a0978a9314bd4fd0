//! Pads the active segment with zeroes, which makes appends cheaper.
//!
//! The page cache can allocate a large folio for an aligned write (ext4 since Linux 6.16, XFS since
//! 5.18). Small, unaligned batches instead allocate each 4 KiB page separately, which costs more
//! than copying the records. So the first append into an [`ALIGNMENT_BYTES`] chunk pads the chunk
//! with zeroes. This nearly halves an append's CPU time on such file systems and costs little on
//! others. 256 KiB chunks cost more than they save.
//!
//! An append into padding also leaves the file's size and blocks as they are. Its sync then writes
//! one page and does not commit the file system's journal, which takes three round trips to the
//! disk and waits for the writeback of other files.
//!
//! Invariant: the zeroes are removed when the segment is rolled, when the log is closed, and when
//! the log is idle for a while. After a crash the next program that opens the log cuts them off.
//! Apache Kafka does so too, since its own `preallocate` leaves more of them.

use std::sync::atomic::{AtomicU64, Ordering};

/// The padding alignment. It is small in tests, so that most of them exercise padding.
pub(super) const ALIGNMENT_BYTES: u64 = if cfg!(test) { 512 } else { 64 << 10 };
/// Shorter segments get no padding, because there may be thousands of them, unless they are
/// synced often.
const MIN_SEGMENT_BYTES: u64 = if cfg!(test) {
    ALIGNMENT_BYTES
} else {
    16 * ALIGNMENT_BYTES
};

/// The number of syncs after which a short segment is padded, until it is idle again.
const FREQUENT_SYNCS: u64 = 32;

static ZEROES: [u8; ALIGNMENT_BYTES as usize] = [0; ALIGNMENT_BYTES as usize];

/// Returns whether zeroes in `[end, file_end)` can be padding, which always ends on an alignment
/// boundary. Any other zeroes are lost records.
pub(super) fn may_be_padding(end: u64, file_end: u64) -> bool {
    file_end.is_multiple_of(ALIGNMENT_BYTES) && file_end.saturating_sub(end) <= ALIGNMENT_BYTES
}

/// The padding after a segment's last batch. Only the holder of the log's writer lock writes it.
#[derive(Debug, Default)]
pub(super) struct Padding {
    /// The end of the file if it has padding, otherwise 0.
    file_end: AtomicU64,
    /// The segment's size at the last idle check.
    size_seen: AtomicU64,
    /// The number of syncs since the segment was last idle.
    syncs: AtomicU64,
}

impl Padding {
    /// Returns the zeroes to write after records that fill `[start, end)` of the file.
    pub(super) fn zeroes_after(&self, start: u64, end: u64) -> &'static [u8] {
        let is_worthwhile =
            start >= MIN_SEGMENT_BYTES || self.syncs.load(Ordering::Relaxed) >= FREQUENT_SYNCS;
        if !is_worthwhile || end <= self.file_end.load(Ordering::Relaxed) {
            return &[];
        }
        &ZEROES[..(end.next_multiple_of(ALIGNMENT_BYTES) - end) as usize]
    }

    /// Records that the file was written up to `end`, followed by `zeroes` bytes of padding.
    pub(super) fn record_write(&self, end: u64, zeroes: usize) {
        if zeroes > 0 {
            self.file_end.store(end + zeroes as u64, Ordering::Relaxed);
        } else if self.file_end.load(Ordering::Relaxed) <= end {
            self.mark_removed();
        }
    }

    pub(super) fn mark_removed(&self) {
        self.file_end.store(0, Ordering::Relaxed);
    }

    pub(super) fn count_sync(&self) {
        self.syncs.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn is_present(&self) -> bool {
        self.file_end.load(Ordering::Relaxed) > 0
    }

    /// Returns whether the segment's size has changed since the last call.
    pub(super) fn is_in_use(&self, size: u64) -> bool {
        let is_in_use = self.size_seen.swap(size, Ordering::Relaxed) != size;
        if !is_in_use {
            self.syncs.store(0, Ordering::Relaxed);
        }
        is_in_use
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::config::LogConfig;
    use crate::storage::fs;
    use crate::storage::log::tests::{Fixture, START_MS, plain_batch, produce, records_from};
    use crate::storage::log::{AppendOrigin, FetchIsolation, Log};

    /// Appends `batches` batches of about 100 bytes each.
    fn append_batches(log: &Log, batches: usize) {
        for _ in 0..batches {
            produce(
                log,
                &plain_batch(START_MS, &["some thirty bytes for a record"]),
            );
        }
    }

    fn padded_log(fixture: &Fixture) -> Log {
        let log = fixture.open();
        append_batches(&log, 100);
        assert!(log.size_bytes() > MIN_SEGMENT_BYTES);
        log
    }

    /// Returns the lengths of the `.log` files, oldest first.
    fn file_sizes(log: &Log) -> Vec<u64> {
        log.segment_paths()
            .iter()
            .map(|path| fs::size(path).expect("a size").expect("a file"))
            .collect()
    }

    fn count_records(log: &Log) -> usize {
        records_from(log, 0, 1000, FetchIsolation::HighWatermark).len()
    }

    #[test]
    fn an_active_log_is_padded() {
        let fixture = Fixture::new(LogConfig::default());
        let log = padded_log(&fixture);
        let size = log.size_bytes();
        let file_size = file_sizes(&log)[0];
        assert!(
            file_size > size && file_size.is_multiple_of(ALIGNMENT_BYTES),
            "{size} {file_size}"
        );
        assert_eq!(count_records(&log), 100);
        assert!(log.remove_idle_padding().expect("looked"), "it has grown");
        assert!(!log.remove_idle_padding().expect("removed"), "it has not");
        assert_eq!(file_sizes(&log), [size]);
        append_batches(&log, 10);
        assert!(file_sizes(&log)[0] > log.size_bytes());
        assert_eq!(count_records(&log), 110);
    }

    #[test]
    fn a_short_segment_is_padded_while_it_is_synced_often() {
        let padding = Padding::default();
        assert!(padding.zeroes_after(10, 20).is_empty());
        (0..FREQUENT_SYNCS).for_each(|_| padding.count_sync());
        assert_eq!(
            padding.zeroes_after(10, 20).len() as u64,
            ALIGNMENT_BYTES - 20
        );

        assert!(padding.is_in_use(20) && !padding.is_in_use(20));
        assert!(padding.zeroes_after(20, 30).is_empty());
    }

    #[test]
    fn a_finished_segment_ends_with_its_last_batch() {
        let fixture = Fixture::new(LogConfig::default());
        let log = padded_log(&fixture);
        log.roll().expect("rolled");
        let size = log.size_bytes();
        assert_eq!(file_sizes(&log)[0], size);
        append_batches(&log, 100);
        log.close().expect("closed");
        assert_eq!(file_sizes(&log).iter().sum::<u64>(), log.size_bytes());
    }

    #[test]
    fn recovery_truncates_only_the_padding() {
        for is_flushed in [false, true] {
            let fixture = Fixture::new(LogConfig::default());
            let log = padded_log(&fixture);
            if is_flushed {
                log.flush().expect("flushed");
            }
            let size = log.size_bytes();
            let recovery_point = log.recovery_point();
            assert!(file_sizes(&log)[0] > size);
            drop(log);
            let again = Log::open(crate::storage::log::LogOptions {
                recovery_point,
                ..fixture.options()
            })
            .expect("opened");
            assert_eq!((again.size_bytes(), file_sizes(&again)), (size, vec![size]));
            again.update_high_watermark(again.log_end_offset());
            assert_eq!(count_records(&again), 100);
        }
    }

    #[test]
    fn recovery_keeps_the_segments_after_a_padded_one() {
        let fixture = Fixture::new(LogConfig::default());
        let log = padded_log(&fixture);
        log.roll().expect("rolled");
        append_batches(&log, 5);
        // Simulate a power cut before the file's new length was durable.
        let first = &log.segment_paths()[0];
        let padded = fs::size(first)
            .expect("a size")
            .expect("a file")
            .next_multiple_of(ALIGNMENT_BYTES);
        fs::set_len(&fs::open_for_writing(first).expect("opened"), first, padded).expect("padded");
        drop(log);
        let again = fixture.open();
        assert_eq!(again.log_end_offset(), 105);
    }

    #[test]
    fn a_nearly_full_disk_appends_without_padding() {
        let fixture = Fixture::new(LogConfig::default());
        let log = padded_log(&fixture);
        let batch = plain_batch(START_MS, &["some thirty bytes for a record"]);
        fs::faults::set_free_space(4 * batch.len() as u64 + 50);
        let appended = (0..10)
            .take_while(|_| {
                log.append_as_leader(&batch, 0, AppendOrigin::Client)
                    .is_ok()
            })
            .count();
        fs::faults::clear();
        assert!((1..=4).contains(&appended), "{appended}");
        append_batches(&log, 1);
        assert_eq!(count_records(&log), 101 + appended);
    }
}
