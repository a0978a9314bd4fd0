//! Detects a follower of a compacted log that has missed tombstones or transaction markers. Kafka
//! has no such check, so its follower keeps the deleted keys and serves the aborted records.
//!
//! Compaction removes a tombstone or marker `delete.retention.ms` after the records that it ends.
//! A follower that still has those records can have missed it only if both of these hold:
//!
//! - It lags by that long, and its leader has not kept the tombstones for it. A leader does so
//!   while the follower keeps fetching, but another leader knows nothing of it.
//! - The leader has compacted offsets that the follower has yet to fetch.
//!
//! The follower then empties its log, and fetches it again like a new replica.
//!
//! Invariant: nothing that compaction has touched is appended to such a log, so a restart detects
//! the absence again.

use std::ops::Range;

use ottla_log::storage::log::LastWrite;
use ottla_wire::protocol::batch::Batches;

/// Returns for how long after a follower's fetch the leader keeps tombstones for it. Without the
/// minimum, a throttled copy of a topic with a tiny `delete.retention.ms` could start over for
/// ever.
pub(crate) fn hold_ms(delete_retention_ms: i64) -> i64 {
    delete_retention_ms.max(30_000)
}

/// What a follower knows about the time since it last kept up with its leader. Times are by the
/// wall clock, because they outlast the process.
#[derive(Debug, Default)]
pub(crate) struct Absence {
    /// This replica has all that was committed at this time, or was empty then.
    present_ms: i64,
    /// A high watermark that this replica has yet to reach, and a time at which it was valid.
    target: Option<(i64, i64)>,
    /// The earliest time at which the pending fetch was sent. Its response proves nothing later,
    /// because the process may have been paused since.
    requested_ms: i64,
    /// The epoch of the leader that keeps tombstones for this replica, and the last fetch from it.
    hold: Option<(i32, i64)>,
    /// The leader's epoch and log start offset, if the log must be emptied.
    pub(crate) refill: Option<(i32, i64)>,
}

impl Absence {
    /// Estimates the time from the log's files. Copying them can renew their time, and producers
    /// choose the timestamps, so the earlier counts.
    pub(crate) fn new(last_write: Option<LastWrite>) -> Absence {
        Absence {
            present_ms: last_write.map_or(0, |write| write.modified_ms.min(write.max_timestamp)),
            ..Absence::default()
        }
    }

    pub(crate) fn present_ms(&self) -> i64 {
        self.present_ms
    }

    pub(crate) fn note_present(&mut self, at_ms: i64) {
        self.present_ms = self.present_ms.max(at_ms);
    }

    pub(crate) fn note_request(&mut self, now_ms: i64) {
        self.requested_ms = now_ms;
    }

    /// Records a response while the follower lacks the committed offsets in `missing`. Returns
    /// whether it has been absent since it last caught up.
    pub(crate) fn note_response(
        &mut self,
        now_ms: i64,
        leader_epoch: i32,
        missing: Range<i64>,
        delete_retention_ms: i64,
    ) -> bool {
        if let Some((_, at_ms)) = self.target.take_if(|(offset, _)| *offset <= missing.start) {
            self.note_present(at_ms);
        }

        let is_held = self.hold.is_some_and(|(epoch, fetched_ms)| {
            epoch == leader_epoch && now_ms - fetched_ms < hold_ms(delete_retention_ms)
        });
        let is_absent = !is_held && now_ms.saturating_sub(self.present_ms) >= delete_retention_ms;
        if is_absent {
            self.hold = None;
            self.target = None;
        } else {
            self.hold = Some((leader_epoch, self.requested_ms));
            self.target.get_or_insert((missing.end, self.requested_ms));
        }
        is_absent
    }

    /// Records that the log was empty when the pending fetch was sent.
    pub(crate) fn start_over(&mut self, leader_epoch: i32) {
        self.note_caught_up();
        self.hold = Some((leader_epoch, self.requested_ms));
    }

    pub(crate) fn note_caught_up(&mut self) {
        self.note_present(self.requested_ms);
        self.target = None;
        self.hold = None;
    }
}

/// Returns whether compaction has removed any of the `offsets` that `records` span.
pub(crate) fn shows_compaction(records: &[u8], offsets: Range<i64>) -> bool {
    let mut next_offset = offsets.start;
    for batch in Batches::new(records).map_while(Result::ok) {
        if next_offset >= offsets.end {
            break;
        }
        let header = batch.header();
        let spanned_offsets = header.next_offset() - next_offset;
        if i64::from(header.record_count) < spanned_offsets {
            return true;
        }
        next_offset = header.next_offset();
    }
    false
}

#[cfg(test)]
mod tests {
    use ottla_wire::protocol::batch::{BatchBuilder, BatchView, empty_batch};
    use ottla_wire::protocol::compression::Compression;

    use super::*;

    const DAY_MS: i64 = 86_400_000;
    const NOW_MS: i64 = 100 * DAY_MS;

    fn last_write(modified_ms: i64, max_timestamp: i64) -> Option<LastWrite> {
        Some(LastWrite {
            modified_ms,
            max_timestamp,
        })
    }

    fn batch(base_offset: i64, records: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::None);
        for _ in 0..records {
            builder.append(1, Some(b"key"), None, &[]).expect("small");
        }
        let mut batch = builder.finish_vec().expect("a batch");
        batch[..8].copy_from_slice(&base_offset.to_be_bytes());
        batch
    }

    /// Notes a request and its immediate response. Returns whether the follower was absent.
    fn fetch(absence: &mut Absence, now_ms: i64, delete_retention_ms: i64) -> bool {
        absence.note_request(now_ms);
        absence.note_response(now_ms, 1, 0..100, delete_retention_ms)
    }

    #[test]
    fn a_slow_follower_is_absent_for_a_new_leader_unless_it_lags_by_less_than_the_retention() {
        const HOUR_MS: i64 = DAY_MS / 24;
        for (lag_hours, is_absent) in [(2, false), (30, true)] {
            let mut absence = Absence::new(last_write(NOW_MS, NOW_MS));
            // The leader commits one offset an hour.
            let mut fetch = |hour: i64, leader_epoch| {
                let now_ms = NOW_MS + hour * HOUR_MS;
                let missing = (hour - lag_hours).max(0)..hour + 1;
                absence.note_request(now_ms);
                absence.note_response(now_ms, leader_epoch, missing, DAY_MS)
            };

            assert!((0..100).all(|hour| !fetch(hour, 1)));
            assert_eq!(fetch(100, 2), is_absent, "{lag_hours}");
        }
    }

    #[test]
    fn the_earlier_of_file_time_and_timestamp_counts_unless_a_later_time_is_known() {
        let recent = NOW_MS - 1000;
        let old = NOW_MS - 2 * DAY_MS;
        for (write, known_ms, is_absent) in [
            (last_write(recent, recent), 0, false),
            (last_write(old, recent), 0, true),
            (last_write(recent, old), 0, true),
            (last_write(old, old), recent, false),
            (last_write(old, old), old, true),
            (None, 0, true),
        ] {
            let mut absence = Absence::new(write);
            absence.note_present(known_ms);
            assert_eq!(
                fetch(&mut absence, NOW_MS, DAY_MS),
                is_absent,
                "{write:?} {known_ms}"
            );
        }
    }

    #[test]
    fn an_absence_lasts_until_the_follower_has_caught_up() {
        let mut absence = Absence::new(last_write(0, 0));
        assert!(fetch(&mut absence, NOW_MS, DAY_MS));
        assert!(fetch(&mut absence, NOW_MS + 1, DAY_MS));

        absence.note_caught_up();
        assert!(!fetch(&mut absence, NOW_MS + 2, DAY_MS));
    }

    #[test]
    fn a_response_from_before_a_pause_does_not_end_the_absence() {
        let mut absence = Absence::new(last_write(NOW_MS, NOW_MS));
        absence.note_request(NOW_MS);

        absence.note_caught_up();
        assert!(fetch(&mut absence, NOW_MS + DAY_MS, DAY_MS));
    }

    #[test]
    fn a_first_copy_continues_without_any_retention_unless_it_is_interrupted() {
        let mut absence = Absence::new(None);
        absence.note_request(NOW_MS);
        absence.start_over(1);
        for second in 1..100 {
            assert!(!fetch(&mut absence, NOW_MS + second * 1000, 0));
        }
        assert!(fetch(&mut absence, NOW_MS + DAY_MS, 0));
    }

    #[test]
    fn gaps_and_emptied_batches_below_the_high_watermark_show_compaction() {
        let whole = [batch(5, 2), batch(7, 1)].concat();
        assert!(!shows_compaction(&whole, 5..8));
        assert!(!shows_compaction(&whole, 6..8));
        assert!(shows_compaction(&whole, 4..8));

        let with_gap = [batch(5, 2), batch(8, 1)].concat();
        assert!(shows_compaction(&with_gap, 5..9));
        assert!(!shows_compaction(&with_gap, 5..7));

        let marker = batch(5, 1);
        let emptied = empty_batch(BatchView::parse(&marker).expect("a batch").header());
        assert!(shows_compaction(&emptied, 5..6));
    }
}
