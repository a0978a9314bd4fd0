//! The state of each record between a share partition's start offset and its end offset. Adjacent
//! records in the same state form a run. Source: `InFlightBatch`, `InFlightState`. In Kafka a batch
//! has either one state or a state for each of its offsets; here runs are split and joined.
//!
//! Invariants:
//! - Runs are sorted, do not overlap, and each lies within one batch. A batch consists of records
//!   that were acquired together, or of one persisted state.
//! - No run is below the start offset.
//! - While a run is in transition, no member can acquire or acknowledge its records.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::share::batches::delivery_state;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordState {
    /// Any member may acquire the record.
    Available,
    /// The record is locked by a member until the lock expires.
    Acquired,
    /// A member has accepted the record.
    Acknowledged,
    /// The record is waiting to be written to the dead letter queue. The cause is not persisted.
    Archiving(Option<DeadLetterCause>),
    /// Never delivered again: rejected, over the delivery limit, or deleted.
    Archived,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeadLetterCause {
    Rejected,
    DeliveryCountExceeded,
}

impl RecordState {
    pub(crate) fn from_code(code: i8) -> Option<RecordState> {
        Some(match code {
            delivery_state::AVAILABLE => RecordState::Available,
            delivery_state::ACQUIRED => RecordState::Acquired,
            delivery_state::ACKNOWLEDGED => RecordState::Acknowledged,
            delivery_state::ARCHIVING => RecordState::Archiving(None),
            delivery_state::ARCHIVED => RecordState::Archived,
            _ => return None,
        })
    }

    pub(crate) fn code(self) -> i8 {
        match self {
            RecordState::Available => delivery_state::AVAILABLE,
            RecordState::Acquired => delivery_state::ACQUIRED,
            RecordState::Acknowledged => delivery_state::ACKNOWLEDGED,
            RecordState::Archiving(_) => delivery_state::ARCHIVING,
            RecordState::Archived => delivery_state::ARCHIVED,
        }
    }

    pub(crate) fn is_terminal(self) -> bool {
        delivery_state::is_terminal(self.code())
    }
}

/// A member's exclusive right to records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AcquisitionLock {
    pub(crate) member_id: Arc<str>,
    /// The lock's expiry time, on the monotonic clock.
    pub(crate) expires_at_ms: u64,
}

/// A change of state that takes effect when it is persisted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Transition {
    pub(crate) id: u64,
    /// The lock to restore if the state write fails and the records roll back to Acquired.
    pub(crate) lock: AcquisitionLock,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecordRange {
    pub(crate) last_offset: i64,
    pub(crate) state: RecordState,
    pub(crate) delivery_count: i16,
    /// Only acquired records have a lock.
    pub(crate) lock: Option<AcquisitionLock>,
    pub(crate) transition: Option<Transition>,
}

impl RecordRange {
    pub(crate) fn unlocked(last_offset: i64, state: RecordState, delivery_count: i16) -> Self {
        RecordRange {
            last_offset,
            state,
            delivery_count,
            lock: None,
            transition: None,
        }
    }

    /// Returns whether these offsets were archived without a delivery, as they hold no records.
    pub(crate) fn is_gap(&self) -> bool {
        self.state == RecordState::Archived && self.delivery_count == 0
    }

    pub(crate) fn is_available(&self) -> bool {
        self.state == RecordState::Available && self.transition.is_none()
    }

    /// Returns whether these records are in a final, terminal delivery state.
    pub(crate) fn is_done(&self) -> bool {
        self.state.is_terminal() && self.transition.is_none()
    }

    /// Returns whether these records are in the Archiving state and can no longer be rolled back.
    pub(crate) fn is_dead(&self) -> bool {
        matches!(self.state, RecordState::Archiving(_)) && self.transition.is_none()
    }

    fn same_state(&self, other: &RecordRange) -> bool {
        self.state == other.state
            && self.delivery_count == other.delivery_count
            && self.lock == other.lock
            && self.transition == other.transition
    }
}

/// A share partition's in-flight batches and the delivery states of their records.
#[derive(Clone, Debug, Default)]
pub(crate) struct InFlight {
    /// Maps the first offset of each batch to its last offset.
    batches: BTreeMap<i64, i64>,
    /// The ranges of records in the same state, keyed by first offset.
    runs: BTreeMap<i64, RecordRange>,
}

impl InFlight {
    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(crate) fn last_offset(&self) -> Option<i64> {
        self.batches.last_key_value().map(|(_, &last)| last)
    }

    /// Returns the first and last offset of the last batch that starts at or before `offset`.
    pub(crate) fn floor_batch(&self, offset: i64) -> Option<(i64, i64)> {
        self.batches
            .range(..=offset)
            .next_back()
            .map(|(&first, &last)| (first, last))
    }

    pub(crate) fn batches_between(&self, first: i64, last: i64) -> Vec<(i64, i64)> {
        if first > last {
            return Vec::new();
        }
        self.batches
            .range(first..=last)
            .map(|(&first, &last)| (first, last))
            .collect()
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = (i64, &RecordRange)> {
        self.runs.iter().map(|(&first, run)| (first, run))
    }

    /// Returns the record ranges that overlap `first..=last`, without trimming them.
    pub(crate) fn runs_between(
        &self,
        first: i64,
        last: i64,
    ) -> impl Iterator<Item = (i64, &RecordRange)> {
        let begin = self
            .runs
            .range(..=first)
            .next_back()
            .filter(|(_, run)| run.last_offset >= first)
            .map_or(first, |(&begin, _)| begin);
        self.runs
            .range(begin..=last.max(begin))
            .map(|(&first, run)| (first, run))
            .filter(move |(begin, _)| *begin <= last)
    }

    /// Adds a batch whose records all have one state.
    pub(crate) fn insert(&mut self, first_offset: i64, run: RecordRange) {
        self.batches.insert(first_offset, run.last_offset);
        self.runs.insert(first_offset, run);
    }

    /// Extends the last run to `last_offset` if it is a gap. Returns whether it is.
    pub(crate) fn extend_last_gap(&mut self, last_offset: i64) -> bool {
        let run = self.runs.values_mut().next_back();
        let batch_end = self.batches.values_mut().next_back();
        let Some((run, batch_end)) = run.filter(|run| run.is_gap()).zip(batch_end) else {
            return false;
        };

        run.last_offset = last_offset;
        *batch_end = last_offset;
        true
    }

    /// Splits the record range containing `offset`, so that a range starts at `offset`.
    fn split_at(&mut self, offset: i64) {
        let Some((_, run)) = self.runs.range_mut(..offset).next_back() else {
            return;
        };
        if run.last_offset >= offset {
            let rest = run.clone();
            run.last_offset = offset - 1;
            self.runs.insert(offset, rest);
        }
    }

    /// Applies `change` to the records in `first..=last`, splitting and merging ranges as needed.
    pub(crate) fn update(
        &mut self,
        first: i64,
        last: i64,
        mut change: impl FnMut(i64, &mut RecordRange),
    ) {
        if first > last {
            return;
        }
        self.split_at(first);
        if let Some(after) = last.checked_add(1) {
            self.split_at(after);
        }
        for (&begin, run) in self.runs.range_mut(first..=last) {
            change(begin, run);
        }
        self.join(first, last);
    }

    /// Merges adjacent ranges with the same batch and state, in and next to `first..=last`.
    fn join(&mut self, first: i64, last: i64) {
        let begin = self
            .runs
            .range(..first)
            .next_back()
            .map_or(first, |(&begin, _)| begin);
        let end = last.saturating_add(1);
        let mut starts = self
            .runs
            .range(begin..=end)
            .map(|(&start, _)| start)
            .collect::<Vec<_>>()
            .into_iter();
        let Some(mut current) = starts.next() else {
            return;
        };

        for start in starts {
            let (Some(left), Some(right)) = (self.runs.get(&current), self.runs.get(&start)) else {
                continue;
            };
            // Ranges are never merged across the start of a batch.
            let adjacent = left.last_offset + 1 == start && !self.batches.contains_key(&start);
            if adjacent && left.same_state(right) {
                let last_offset = right.last_offset;
                self.runs.remove(&start);
                if let Some(left) = self.runs.get_mut(&current) {
                    left.last_offset = last_offset;
                }
            } else {
                current = start;
            }
        }
    }

    /// Removes everything below `offset`. A batch that spans it keeps its bounds.
    pub(crate) fn remove_before(&mut self, offset: i64) {
        self.split_at(offset);
        self.runs = self.runs.split_off(&offset);
        while let Some(entry) = self.batches.first_entry() {
            if *entry.get() >= offset {
                break;
            }
            entry.remove();
        }
    }

    pub(crate) fn clear(&mut self) {
        self.batches.clear();
        self.runs.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(last_offset: i64, state: RecordState) -> RecordRange {
        RecordRange {
            last_offset,
            state,
            delivery_count: 1,
            lock: None,
            transition: None,
        }
    }

    fn range_states(in_flight: &InFlight) -> Vec<(i64, i64, RecordState)> {
        in_flight
            .runs()
            .map(|(first, run)| (first, run.last_offset, run.state))
            .collect()
    }

    use RecordState::{Acknowledged, Available};

    #[test]
    fn runs_split_where_the_state_changes_and_join_when_it_is_the_same_again() {
        let mut in_flight = InFlight::default();
        in_flight.insert(0, run(9, Available));
        in_flight.update(3, 5, |_, run| run.state = Acknowledged);
        assert_eq!(
            range_states(&in_flight),
            [(0, 2, Available), (3, 5, Acknowledged), (6, 9, Available)]
        );
        in_flight.update(0, 2, |_, run| run.state = Acknowledged);
        assert_eq!(
            range_states(&in_flight),
            [(0, 5, Acknowledged), (6, 9, Available)]
        );
        in_flight.update(0, 9, |_, run| run.state = Available);
        assert_eq!(range_states(&in_flight), [(0, 9, Available)]);
    }

    #[test]
    fn runs_of_different_batches_stay_apart() {
        let mut in_flight = InFlight::default();
        in_flight.insert(0, run(4, Available));
        in_flight.insert(5, run(9, Available));
        in_flight.update(0, 9, |_, run| run.state = Acknowledged);
        assert_eq!(
            range_states(&in_flight),
            [(0, 4, Acknowledged), (5, 9, Acknowledged)]
        );
    }

    #[test]
    fn runs_between_returns_overlapping_runs() {
        let mut in_flight = InFlight::default();
        in_flight.insert(0, run(4, Available));
        in_flight.insert(10, run(14, Available));
        let found = |first, last| {
            in_flight
                .runs_between(first, last)
                .map(|(first, _)| first)
                .collect::<Vec<_>>()
        };
        assert_eq!(found(0, 20), [0, 10]);
        assert_eq!(found(4, 9), [0]);
        assert_eq!(found(5, 9), [] as [i64; 0]);
        assert_eq!(found(12, 12), [10]);
    }

    #[test]
    fn runs_below_the_start_offset_are_removed() {
        let mut in_flight = InFlight::default();
        in_flight.insert(0, run(4, Available));
        in_flight.insert(5, run(9, Available));
        in_flight.remove_before(7);
        assert_eq!(range_states(&in_flight), [(7, 9, Available)]);
        assert_eq!(in_flight.floor_batch(7), Some((5, 9)));
        in_flight.remove_before(10);
        assert!(in_flight.is_empty());
    }
}
