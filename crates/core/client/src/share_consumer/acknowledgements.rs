//! One partition's pending share acknowledgements, and their encoding as request batches.
//!
//! Invariant: adjacent offsets of one type are merged, so any range takes constant memory.
//! Source: `Acknowledgements`, `AcknowledgeType`.

use std::collections::BTreeMap;

/// The caller's decision about a delivered record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AcknowledgeType {
    /// The record was processed successfully.
    Accept = 1,
    /// The record was not processed and may be redelivered.
    Release = 2,
    /// The record cannot be processed and is not redelivered.
    Reject = 3,
    /// The record is still being processed, so extend its acquisition lock.
    Renew = 4,
}

/// The type for an offset without a record: compacted away, or a transaction marker.
const GAP: i8 = 0;
/// A range of this length gets its own batch; shorter ones are listed offset by offset.
const MIN_OFFSETS_FOR_OWN_BATCH: i64 = 10;

/// An acknowledgement batch, with either a single type or one type per offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Batch {
    pub(super) first_offset: i64,
    pub(super) last_offset: i64,
    pub(super) types: Vec<i8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Acknowledgements {
    /// Maps each range's first offset to its last offset and type.
    ranges: BTreeMap<i64, (i64, i8)>,
}

impl Acknowledgements {
    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    pub(super) fn add(&mut self, first: i64, last: i64, acknowledge_type: AcknowledgeType) {
        self.set(first, last, acknowledge_type as i8);
    }

    pub(super) fn add_gap(&mut self, first: i64, last: i64) {
        self.set(first, last, GAP);
    }

    /// Sets the type of the offsets `first..=last`, overriding the overlapped parts of other
    /// ranges.
    fn set(&mut self, first: i64, last: i64, acknowledge_type: i8) {
        let overlapping = self
            .ranges
            .range(..=last)
            .rev()
            .take_while(|(_, (end, _))| *end >= first);
        let overlapping: Vec<(i64, i64, i8)> = overlapping
            .map(|(start, (end, kind))| (*start, *end, *kind))
            .collect();

        for (start, end, kind) in overlapping {
            self.ranges.remove(&start);
            if start < first {
                self.ranges.insert(start, (first - 1, kind));
            }
            if end > last {
                self.ranges.insert(last + 1, (end, kind));
            }
        }

        match self.ranges.range_mut(..first).next_back() {
            Some((_, (end, kind))) if *end + 1 == first && *kind == acknowledge_type => *end = last,
            _ => {
                self.ranges.insert(first, (last, acknowledge_type));
            }
        }
    }

    /// Merges in `other`, which takes precedence where both have an offset.
    pub(super) fn merge(&mut self, other: &Acknowledgements) {
        for (first, (last, acknowledge_type)) in &other.ranges {
            self.set(*first, *last, *acknowledge_type);
        }
    }

    /// Returns the inclusive offset ranges whose locks are to be renewed.
    pub(super) fn renewals(&self) -> Vec<(i64, i64)> {
        self.ranges_of(|kind| kind == AcknowledgeType::Renew as i8)
    }

    fn ranges_of(&self, matches: impl Fn(i8) -> bool) -> Vec<(i64, i64)> {
        self.ranges
            .iter()
            .filter(|(_, (_, kind))| matches(*kind))
            .map(|(first, (last, _))| (*first, *last))
            .collect()
    }

    /// Returns the inclusive offset ranges of records, excluding gaps.
    pub(super) fn records(&self) -> Vec<(i64, i64)> {
        self.ranges_of(|kind| kind != GAP)
    }

    /// The batches of a request, in the order of their offsets.
    pub(super) fn batches(&self) -> Vec<Batch> {
        let mut batches: Vec<Batch> = Vec::new();
        for (&first_offset, &(last_offset, acknowledge_type)) in &self.ranges {
            let length = last_offset - first_offset + 1;
            // A batch has either one type per offset, or a single type for all of them.
            let types = vec![
                acknowledge_type;
                if length < MIN_OFFSETS_FOR_OWN_BATCH {
                    length as usize
                } else {
                    1
                }
            ];

            let lists_all = |batch: &Batch| {
                batch.types.len() as i64 == batch.last_offset - batch.first_offset + 1
            };
            match batches.last_mut() {
                Some(batch)
                    if length < MIN_OFFSETS_FOR_OWN_BATCH
                        && batch.last_offset + 1 == first_offset
                        && lists_all(batch) =>
                {
                    batch.last_offset = last_offset;
                    batch.types.extend(types);
                }
                _ => batches.push(Batch {
                    first_offset,
                    last_offset,
                    types,
                }),
            }
        }

        for batch in &mut batches {
            if batch.types.iter().all(|kind| *kind == batch.types[0]) {
                batch.types.truncate(1);
            }
        }

        batches
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batches(acknowledgements: &Acknowledgements) -> Vec<(i64, i64, Vec<i8>)> {
        acknowledgements
            .batches()
            .into_iter()
            .map(|batch| (batch.first_offset, batch.last_offset, batch.types))
            .collect()
    }

    #[test]
    fn adjacent_offsets_of_one_type_form_one_batch() {
        let mut acknowledgements = Acknowledgements::default();
        for offset in (0..500).chain([502, 503]) {
            acknowledgements.add(offset, offset, AcknowledgeType::Accept);
        }
        assert_eq!(
            batches(&acknowledgements),
            [(0, 499, vec![1]), (502, 503, vec![1])]
        );
        assert_eq!(acknowledgements.records(), [(0, 499), (502, 503)]);
    }

    #[test]
    fn only_short_ranges_are_listed_per_offset() {
        let mut acknowledgements = Acknowledgements::default();
        acknowledgements.add(0, 1, AcknowledgeType::Accept);
        acknowledgements.add(2, 2, AcknowledgeType::Release);
        acknowledgements.add_gap(3, 40);
        acknowledgements.add(41, 41, AcknowledgeType::Reject);
        acknowledgements.add(42, 42, AcknowledgeType::Accept);
        assert_eq!(
            batches(&acknowledgements),
            [
                (0, 2, vec![1, 1, 2]),
                (3, 40, vec![0]),
                (41, 42, vec![3, 1])
            ]
        );
        assert_eq!(
            acknowledgements.records(),
            [(0, 1), (2, 2), (41, 41), (42, 42)]
        );
    }

    #[test]
    fn last_acknowledgement_of_an_offset_wins() {
        let mut acknowledgements = Acknowledgements::default();
        acknowledgements.add(0, 9, AcknowledgeType::Reject);
        acknowledgements.add(4, 5, AcknowledgeType::Renew);
        assert_eq!(acknowledgements.renewals(), [(4, 5)]);
        let mut others = Acknowledgements::default();
        others.add(5, 20, AcknowledgeType::Accept);
        others.add(4, 4, AcknowledgeType::Accept);
        acknowledgements.merge(&others);
        assert!(acknowledgements.renewals().is_empty());
        assert_eq!(
            batches(&acknowledgements),
            [(0, 3, vec![3]), (4, 20, vec![1])]
        );
    }

    #[test]
    fn huge_range_takes_constant_memory() {
        let mut acknowledgements = Acknowledgements::default();
        acknowledgements.add_gap(0, i64::MAX - 1);
        acknowledgements.add(7, 7, AcknowledgeType::Accept);
        assert_eq!(
            batches(&acknowledgements),
            [
                (0, 7, vec![0, 0, 0, 0, 0, 0, 0, 1]),
                (8, i64::MAX - 1, vec![0])
            ]
        );
    }
}
