//! Checks the results that clients observed against the committed records.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::ledger::ReferenceLog;
use super::segments::Record;
use super::shares::ShareGroupTracker;
use crate::load::{INPUT_TOPIC, OUTPUT_TOPIC, RecordPosition, Report, Role};
use crate::violation::require;

#[derive(Default)]
pub(super) struct ClientReports {
    /// The records acknowledged or read since the last convergence, each with its invariant.
    unchecked: Vec<(RecordPosition, String, &'static str)>,
    /// The positions read by the consumer group, and by the final audit consumer.
    read: BTreeSet<RecordPosition>,
    audited: BTreeSet<RecordPosition>,
    /// The consumers' highest committed offsets, and the records that they consumed again.
    committed: BTreeMap<(String, i32), i64>,
    read_again: Vec<RecordPosition>,
    /// The number of the last record that was acknowledged, by topic, partition and writer.
    acknowledged: BTreeMap<(String, i32, String), u64>,
    /// The expected number of visible records for each completed transaction.
    transactions: BTreeMap<String, usize>,
    /// The partitions that have acknowledged a write since client progress was reset.
    pub(super) served: BTreeSet<(String, i32)>,
    pub(super) shares: ShareGroupTracker,
    /// Whether the share group has accepted a record since client progress was reset.
    pub(super) has_accepted: bool,
}

fn text(bytes: Option<&bytes::Bytes>) -> String {
    String::from_utf8_lossy(bytes.map_or(&[], |bytes| bytes)).into_owned()
}

impl ClientReports {
    /// Records a client's report for the later checks. Acknowledgement order is checked at once.
    pub(super) fn add(&mut self, role: Role, report: Report) -> Result<()> {
        match report {
            Report::Acknowledged { place, value } => {
                self.served.insert((place.topic.clone(), place.partition));
                // A writer's values have the form `NAME-NUMBER`, with ascending numbers.
                if let Some((writer, number)) = value
                    .rsplit_once('-')
                    .filter(|_| place.topic == INPUT_TOPIC)
                {
                    let number = number.parse()?;
                    let last = self.acknowledged.insert(
                        (place.topic.clone(), place.partition, writer.to_owned()),
                        number,
                    );
                    require!(
                        last < Some(number),
                        "callbacks_come_in_order",
                        "{value} at {place:?} came after number {last:?}"
                    );
                }

                self.unchecked
                    .push((place, value, "acknowledged_records_survive"));
            }
            Report::Read { place, value } => {
                if role == Role::Auditor {
                    self.audited.insert(place.clone());
                } else {
                    if self
                        .committed
                        .get(&(place.topic.clone(), place.partition))
                        .is_some_and(|&committed| place.offset < committed)
                    {
                        self.read_again.push(place.clone());
                    }
                    self.read.insert(place.clone());
                }
                self.unchecked
                    .push((place, value, "readers_see_committed_records_only"));
            }
            Report::Committed(RecordPosition {
                topic,
                partition,
                offset,
            }) => {
                self.committed.insert((topic, partition), offset);
            }
            Report::Delivered { place, value } => {
                self.shares
                    .delivered
                    .insert((place.partition, place.offset));
                self.unchecked
                    .push((place, value, "readers_see_committed_records_only"));
            }
            Report::Accepted(place) => {
                self.shares.accepted.insert((place.partition, place.offset));
                self.has_accepted = true;
            }
            Report::Unstable { .. } | Report::Latency(_) => {}
            Report::TransactionEnded {
                name,
                is_committed,
                records,
            } => {
                self.transactions
                    .insert(name, if is_committed { records } else { 0 });
            }
        }

        Ok(())
    }

    /// Checks client-reported records against the reference logs, including those of deleted
    /// topics.
    pub(super) fn check_records(&mut self, ledgers: &[&ReferenceLog]) -> Result<()> {
        for (place, value, invariant) in std::mem::take(&mut self.unchecked) {
            // A negative offset means that the broker no longer knew it, so any offset matches.
            let has_record = |ledger: &&ReferenceLog| {
                let is_reported = |offset: i64, record: &Record| {
                    (offset == place.offset || place.offset < 0)
                        && text(record.value.as_ref()) == value
                };
                ledger
                    .records
                    .range(place.offset..)
                    .any(|(&offset, record)| is_reported(offset, record))
                    || ledger
                        .lost
                        .iter()
                        .any(|(offset, record)| is_reported(*offset, record))
            };

            if !ledgers
                .iter()
                .filter(|ledger| {
                    (&ledger.topic, ledger.partition) == (&place.topic, place.partition)
                })
                .any(has_record)
            {
                return Err(crate::violation::Violation {
                    invariant,
                    detail: format!("{value} was never committed at {place:?}"),
                }
                .into());
            }
        }

        for ledger in ledgers.iter().filter(|ledger| {
            !ledger.may_have_lost && !ledger.topic.starts_with("__") && ledger.topic != OUTPUT_TOPIC
        }) {
            let duplicate = ledger.duplicate();
            require!(
                duplicate.is_none(),
                "no_record_comes_twice",
                "{}-{} at {duplicate:?}",
                ledger.topic,
                ledger.partition
            );
        }

        Ok(())
    }

    /// Checks the invariants that span partitions: transactions and group offsets.
    pub(super) fn check_groups(&self, ledgers: &[&ReferenceLog]) -> Result<()> {
        let read_again = self
            .read_again
            .iter()
            .find(|place| [INPUT_TOPIC, OUTPUT_TOPIC].contains(&&*place.topic));
        require!(
            read_again.is_none(),
            "committed_offsets_stay",
            "the readers got {read_again:?} again"
        );

        let acquired_again = self.shares.acquired_again;
        require!(
            acquired_again.is_none(),
            "accepted_records_stay_accepted",
            "the share group gets {acquired_again:?} of {INPUT_TOPIC} again"
        );

        // A transaction's records have its name as their key, so these are also its record counts.
        let mut visible_by_key: BTreeMap<String, usize> = BTreeMap::new();
        for ledger in ledgers
            .iter()
            .filter(|ledger| [INPUT_TOPIC, OUTPUT_TOPIC].contains(&&*ledger.topic))
        {
            let topic = &ledger.topic;
            let partition = ledger.partition;
            let visible = ledger.visible();
            let read = offsets(&self.read, ledger);
            let aborted = read.iter().find(|offset| !visible.contains_key(offset));
            require!(
                aborted.is_none(),
                "readers_see_committed_records_only",
                "{topic}-{partition} at {aborted:?} is not committed"
            );

            let skipped = visible
                .range(..read.last().copied().unwrap_or(0))
                .find(|(offset, _)| !read.contains(offset));
            require!(
                skipped.is_none(),
                "readers_skip_nothing",
                "{topic}-{partition}: {skipped:?}"
            );

            let duplicate = if topic == OUTPUT_TOPIC {
                find_extra_copy(ledger, ledgers)
            } else {
                ledger.duplicate()
            };
            require!(
                duplicate.is_none(),
                "exactly_once",
                "{topic}-{partition} has the record at {duplicate:?} twice"
            );

            for record in visible.values() {
                *visible_by_key.entry(text(record.key.as_ref())).or_default() += 1;
            }
        }

        // A committed transaction must show all its records, and an aborted one none.
        for (name, &expected) in &self.transactions {
            let shown = visible_by_key.get(name).copied().unwrap_or(0);
            require!(
                shown == expected,
                "transactions_are_atomic",
                "{name} shows {shown} records, not {expected}"
            );
        }

        Ok(())
    }

    /// Checks that the final audit consumer read exactly the partition's expected records.
    pub(super) fn check_audit(&self, ledger: &ReferenceLog) -> Result<()> {
        let topic = &ledger.topic;
        let partition = ledger.partition;
        let visible = ledger.visible();
        let audited = offsets(&self.audited, ledger);
        let missing = visible.keys().find(|&&offset| {
            !audited.contains(&offset) && !ledger.may_be_missing(offset, &ledger.records)
        });
        require!(
            missing.is_none(),
            "committed_records_survive",
            "{topic}-{partition} does not serve {missing:?}"
        );
        let aborted = audited.iter().find(|offset| !visible.contains_key(offset));
        require!(
            aborted.is_none(),
            "readers_see_committed_records_only",
            "{topic}-{partition} serves {aborted:?}"
        );
        Ok(())
    }
}

fn offsets(places: &BTreeSet<RecordPosition>, ledger: &ReferenceLog) -> BTreeSet<i64> {
    let place = |offset| RecordPosition {
        topic: ledger.topic.clone(),
        partition: ledger.partition,
        offset,
    };
    places
        .range(place(0)..place(i64::MAX))
        .map(|place| place.offset)
        .collect()
}

/// Returns the offset of a value that the output has repeated more often than the input.
fn find_extra_copy(output: &ReferenceLog, ledgers: &[&ReferenceLog]) -> Option<i64> {
    let mut originals: BTreeMap<_, usize> = BTreeMap::new();
    for input in ledgers.iter().filter(|ledger| ledger.topic == INPUT_TOPIC) {
        for record in input.visible().into_values() {
            *originals.entry(&record.value).or_default() += 1;
        }
    }

    let mut copies: BTreeMap<_, usize> = BTreeMap::new();
    output.visible().into_iter().find_map(|(offset, record)| {
        let count = copies.entry(&record.value).or_default();
        *count += 1;
        // The availability probes write to the output directly.
        (*count > originals.get(&record.value).copied().unwrap_or(1)).then_some(offset)
    })
}

/// Returns an acknowledged record that a partition does not have exactly once, at its offset.
pub(super) fn find_unstored_record(
    ledger: &ReferenceLog,
    acknowledged: &[(RecordPosition, String)],
) -> Option<String> {
    let mut stored: BTreeMap<String, Vec<i64>> = BTreeMap::new();
    for (offset, record) in ledger.visible() {
        let value = text(record.value.as_ref());
        stored.entry(value).or_default().push(offset);
    }

    acknowledged
        .iter()
        .filter(|(place, _)| place.topic == ledger.topic && place.partition == ledger.partition)
        .find_map(|(place, value)| {
            let offsets = stored.get(value).map_or(&[][..], Vec::as_slice);
            (offsets != [place.offset])
                .then(|| format!("{value} is acknowledged at {place:?}, but stored at {offsets:?}"))
        })
}

/// Returns a value that is in the input topic but missing from the output topic.
pub(super) fn find_uncopied_value(ledgers: &[&ReferenceLog]) -> Option<String> {
    let values = |topic: &str| -> BTreeSet<String> {
        let of_topic = ledgers.iter().filter(|ledger| ledger.topic == topic);
        of_topic
            .flat_map(|ledger| ledger.visible().into_values())
            .map(|record| text(record.value.as_ref()))
            .collect()
    };
    values(INPUT_TOPIC)
        .difference(&values(OUTPUT_TOPIC))
        .next()
        .cloned()
}
