//! Judges from a client's output whether it has made progress in the recovery phase.

use std::collections::{BTreeMap, BTreeSet};

use crate::load::{ABORTED_SUFFIX, RecordPosition, Report};
use crate::violation::Violation;

/// What a client has reported so far.
#[derive(Default)]
pub(super) struct ClientOutput {
    pub(super) acknowledged: Vec<(RecordPosition, String)>,
    /// The positions at which each value was read.
    read: BTreeMap<String, BTreeSet<RecordPosition>>,
    /// The records that the group has committed or accepted.
    accepted: BTreeSet<RecordPosition>,
    /// The first record that was read after the group had committed or accepted it.
    read_again: Option<RecordPosition>,
    /// The client's error, or what it is waiting for.
    pub(super) last_problem: Option<String>,
}

impl ClientOutput {
    pub(super) fn parse(text: &str) -> ClientOutput {
        let mut output = ClientOutput::default();
        for line in text.lines() {
            match serde_json::from_str(line) {
                Ok(report) => output.add(report),
                Err(_) => output.last_problem = Some(line.to_owned()),
            }
        }
        output
    }

    fn add(&mut self, report: Report) {
        match report {
            Report::Acknowledged { place, value } => self.acknowledged.push((place, value)),
            Report::Read { place, value } => {
                if self.accepted.contains(&place) {
                    self.read_again.get_or_insert(place.clone());
                }
                self.read.entry(value).or_default().insert(place);
            }
            Report::Accepted(place) => drop(self.accepted.insert(place)),
            Report::Unstable { place, end } => {
                self.last_problem = Some(format!(
                    "the last stable offset of {}-{} is {} of {end}",
                    place.topic, place.partition, place.offset
                ));
            }
            Report::Committed(_)
            | Report::Delivered { .. }
            | Report::Latency(_)
            | Report::TransactionEnded { .. } => {}
        }
    }

    fn has_accepted_in(&self, partition_of: &RecordPosition) -> bool {
        self.accepted.iter().any(|place| {
            place.topic == partition_of.topic && place.partition == partition_of.partition
        })
    }
}

/// Returns a violation unless a group has read each acknowledged record once, and has stored
/// progress in each partition. A share group reads aborted records too, by default.
pub(super) fn find_unread_record(
    output: &ClientOutput,
    acknowledged: &[(RecordPosition, String)],
    is_shared: bool,
) -> Option<Violation> {
    let violation = |invariant, detail| Some(Violation { invariant, detail });
    let recovery_invariant = if is_shared {
        "share_groups_recover"
    } else {
        "groups_recover"
    };

    if let Some(place) = &output.read_again {
        return violation("new_records_are_read_once", format!("gets {place:?} again"));
    }
    for (value, places) in &output.read {
        if places.len() > 1 {
            let detail = format!("gets {value} at {places:?}");
            return violation("new_records_are_read_once", detail);
        }
        if value.ends_with(ABORTED_SUFFIX) && !is_shared {
            let detail = format!("gets {value} at {places:?}");
            return violation("readers_see_committed_records_only", detail);
        }
    }

    if let Some(error) = &output.last_problem {
        return violation(recovery_invariant, format!("fails: {error}"));
    }
    for (place, value) in acknowledged {
        if !output.read.contains_key(value) {
            return violation(
                recovery_invariant,
                format!("does not get {value} at {place:?}"),
            );
        }
        if !output.has_accepted_in(place) {
            let detail = format!("stores no progress in {}-{}", place.topic, place.partition);
            return violation(recovery_invariant, detail);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(offset: i64) -> RecordPosition {
        RecordPosition {
            topic: "plain".to_owned(),
            partition: 0,
            offset,
        }
    }

    fn read(offset: i64, value: &str) -> Report {
        Report::Read {
            place: place(offset),
            value: value.to_owned(),
        }
    }

    /// Returns the invariant that a consumer group violates if "a" was acknowledged at offset 7.
    fn violated(reports: Vec<Report>) -> Option<&'static str> {
        let mut output = ClientOutput::default();
        reports.into_iter().for_each(|report| output.add(report));
        find_unread_record(&output, &[(place(7), "a".to_owned())], false)
            .map(|violation| violation.invariant)
    }

    #[test]
    fn a_group_must_read_and_commit() {
        let accepted = || Report::Accepted(place(7));

        assert_eq!(violated(vec![read(7, "a"), accepted()]), None);
        assert_eq!(violated(vec![read(7, "a")]), Some("groups_recover"));
        assert_eq!(
            violated(vec![read(7, "b"), accepted()]),
            Some("groups_recover")
        );
    }

    #[test]
    fn a_record_may_come_again_only_at_its_offset_and_before_its_commit() {
        let accepted = || Report::Accepted(place(7));
        let once = Some("new_records_are_read_once");

        assert_eq!(violated(vec![read(7, "a"), read(7, "a"), accepted()]), None);
        assert_eq!(violated(vec![read(7, "a"), accepted(), read(7, "a")]), once);
        assert_eq!(violated(vec![read(7, "a"), accepted(), read(8, "a")]), once);
    }

    #[test]
    fn a_consumer_group_gets_no_aborted_record() {
        let reports = vec![read(6, "b-aborted"), read(7, "a")];

        assert_eq!(
            violated(reports),
            Some("readers_see_committed_records_only")
        );
    }
}
