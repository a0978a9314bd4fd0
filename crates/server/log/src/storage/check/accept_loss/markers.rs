//! Infers the transaction markers that were lost in corrupt ranges.
//!
//! The transaction indexes list every abort, so any other completed transaction was committed. The
//! indexes and producer snapshots also bound the offset at which it ended.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

use super::invalid_data_error;
use crate::storage::damage::Damage;
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::producer_state::{ProducerState, snapshot_producers};
use crate::storage::segment::{Segment, end_txn_marker};
use crate::storage::txn_index_list::TxnIndexList;

pub(super) struct TxnMarker {
    pub(super) producer_id: i64,
    pub(super) producer_epoch: i16,
    pub(super) commits: bool,
}

/// Evidence about transactions at one offset, applied in the order of the variants.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum TxnEvidence {
    /// A producer snapshot: only these producers have an open transaction at this offset.
    Snapshot(BTreeSet<i64>),
    /// The producer begins a transaction here.
    Begins(i64),
    /// The producer's transaction, with this epoch, ends after the offset.
    IsOpen(i64, i16),
    /// The producer has an intact marker here.
    Ends(i64),
    Aborts(i64),
}

/// Returns the lost markers that consumers need, by offset.
pub(super) fn infer_lost_markers(
    dir: &Path,
    segments: &[(Segment, Vec<Damage>)],
) -> Result<BTreeMap<i64, TxnMarker>, StorageError> {
    let lost: Vec<&Range<i64>> = segments
        .iter()
        .flat_map(|(_, damage)| damage)
        .map(|damage| &damage.offsets)
        .collect();
    let mut markers = BTreeMap::new();
    let mut open = BTreeMap::new();
    let mut commits = Vec::new();

    for (offset, fact) in collect_evidence(dir, segments)? {
        let mut commit = |(producer_id, (after, producer_epoch)): (i64, (i64, i16))| {
            commits.push((
                after + 1..offset,
                TxnMarker {
                    producer_id,
                    producer_epoch,
                    commits: true,
                },
            ));
        };

        match fact {
            TxnEvidence::Snapshot(others) => open
                .extract_if(.., |producer_id, _| !others.contains(producer_id))
                .for_each(commit),
            TxnEvidence::Begins(producer_id) => open
                .remove_entry(&producer_id)
                .into_iter()
                .for_each(&mut commit),
            TxnEvidence::IsOpen(producer_id, producer_epoch) => {
                open.insert(producer_id, (offset, producer_epoch));
            }
            TxnEvidence::Ends(producer_id) => drop(open.remove(&producer_id)),
            TxnEvidence::Aborts(producer_id) => {
                if let Some((_, producer_epoch)) = open
                    .remove(&producer_id)
                    .filter(|_| lost.iter().any(|it| it.contains(&offset)))
                {
                    markers.insert(
                        offset,
                        TxnMarker {
                            producer_id,
                            producer_epoch,
                            commits: false,
                        },
                    );
                }
            }
        }
    }

    // The commits are sorted by range end, so greedy assignment finds an offset for each.
    for (between, marker) in commits {
        let mut places = lost
            .iter()
            .flat_map(|it| it.start.max(between.start)..it.end.min(between.end));
        if let Some(offset) = places.find(|offset| !markers.contains_key(offset)) {
            markers.insert(offset, marker);
        }
    }

    Ok(markers)
}

/// Collects sorted evidence from intact batches, transaction indexes and snapshots.
fn collect_evidence(
    dir: &Path,
    segments: &[(Segment, Vec<Damage>)],
) -> Result<Vec<(i64, TxnEvidence)>, StorageError> {
    let (listed, mut aborted, mut facts) = (TxnIndexList::read(dir)?, Vec::new(), Vec::new());
    for (segment, _) in segments {
        if listed.had_more_entries(segment.base_offset(), segment.aborted_count()) {
            return Err(invalid_data_error(
                segment.path(),
                "the segment's .txnindex is lost too, so aborted transactions cannot be determined",
            ));
        }

        segment.collect_aborted(i64::MIN, i64::MAX, &mut aborted)?;
        segment.visit_headers(0, |header, control_batch| {
            let offset = header.base_offset;
            let producer_id = header.producer_id;
            let fact = if header.is_control() {
                TxnEvidence::Ends(producer_id)
            } else {
                TxnEvidence::IsOpen(producer_id, header.producer_epoch)
            };
            facts.extend(header.is_transactional().then_some((offset, fact)));

            // An unindexed abort means that the transaction has no records in this log.
            let is_abort = control_batch
                .and_then(end_txn_marker)
                .is_some_and(|marker| !marker.commit);
            if is_abort
                && aborted
                    .binary_search_by_key(&offset, |abort| abort.last_offset)
                    .is_err()
            {
                facts.push((offset, TxnEvidence::Begins(producer_id)));
            }

            Ok(true)
        })?;
    }

    for abort in aborted {
        facts.extend([
            (abort.first_offset, TxnEvidence::Begins(abort.producer_id)),
            (abort.last_offset, TxnEvidence::Aborts(abort.producer_id)),
        ]);
    }

    for path in fs::list(dir)? {
        let Some(offset) = ProducerState::snapshot_offset(&path) else {
            continue;
        };

        // Startup also skips a corrupt snapshot.
        let Ok(producers) = snapshot_producers(&fs::empty_if_unreadable(|| fs::read(&path))?)
        else {
            continue;
        };

        let mut open = BTreeSet::new();
        for (first_offset, it) in producers
            .iter()
            .filter_map(|it| Some((it.current_txn_first_offset?, it)))
        {
            facts.extend([
                (first_offset, TxnEvidence::Begins(it.producer_id)),
                (
                    offset - 1,
                    TxnEvidence::IsOpen(it.producer_id, it.producer_epoch),
                ),
            ]);
            open.insert(it.producer_id);
        }
        facts.push((offset, TxnEvidence::Snapshot(open)));
    }

    facts.sort_unstable();
    Ok(facts)
}
