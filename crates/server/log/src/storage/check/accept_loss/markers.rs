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

/// A transaction whose end has not been seen yet.
struct OpenTxn {
    producer_epoch: i16,
    /// The last offset at which it is known to be open.
    open_at: i64,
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
    // The lost commit markers, each with the offsets at which it may have been.
    let mut commits = Vec::new();
    for (offset, evidence) in collect_evidence(dir, segments)? {
        let mut commit = |producer_id, txn: OpenTxn| {
            let marker = TxnMarker {
                producer_id,
                producer_epoch: txn.producer_epoch,
                commits: true,
            };
            commits.push((txn.open_at + 1..offset, marker));
        };

        match evidence {
            TxnEvidence::Snapshot(still_open) => {
                for (producer_id, txn) in open.extract_if(.., |id, _| !still_open.contains(id)) {
                    commit(producer_id, txn);
                }
            }
            TxnEvidence::Begins(producer_id) => {
                if let Some(previous) = open.remove(&producer_id) {
                    commit(producer_id, previous);
                }
            }
            TxnEvidence::IsOpen(producer_id, producer_epoch) => {
                let txn = OpenTxn {
                    producer_epoch,
                    open_at: offset,
                };
                open.insert(producer_id, txn);
            }
            TxnEvidence::Ends(producer_id) => {
                open.remove(&producer_id);
            }
            TxnEvidence::Aborts(producer_id) => {
                if let Some(txn) = open.remove(&producer_id)
                    && lost.iter().any(|range| range.contains(&offset))
                {
                    let marker = TxnMarker {
                        producer_id,
                        producer_epoch: txn.producer_epoch,
                        commits: false,
                    };
                    markers.insert(offset, marker);
                }
            }
        }
    }

    // The commits are sorted by range end, so greedy assignment finds an offset for each.
    for (possible, marker) in commits {
        let mut candidates = lost
            .iter()
            .flat_map(|range| range.start.max(possible.start)..range.end.min(possible.end));
        if let Some(offset) = candidates.find(|offset| !markers.contains_key(offset)) {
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
    let listed = TxnIndexList::read(dir)?;
    let mut aborted = Vec::new();
    let mut evidence = Vec::new();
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
            if header.is_transactional() {
                let state = if header.is_control() {
                    TxnEvidence::Ends(producer_id)
                } else {
                    TxnEvidence::IsOpen(producer_id, header.producer_epoch)
                };
                evidence.push((offset, state));
            }

            // An unindexed abort means that the transaction has no records in this log.
            let is_abort = control_batch
                .and_then(end_txn_marker)
                .is_some_and(|marker| !marker.commit);
            if is_abort
                && aborted
                    .binary_search_by_key(&offset, |abort| abort.last_offset)
                    .is_err()
            {
                evidence.push((offset, TxnEvidence::Begins(producer_id)));
            }

            Ok(true)
        })?;
    }

    for abort in aborted {
        evidence.extend([
            (abort.first_offset, TxnEvidence::Begins(abort.producer_id)),
            (abort.last_offset, TxnEvidence::Aborts(abort.producer_id)),
        ]);
    }

    for path in fs::list(dir)? {
        let Some(offset) = ProducerState::snapshot_offset(&path) else {
            continue;
        };

        // Startup also skips a corrupt snapshot.
        let content = fs::empty_if_unreadable(|| fs::read(&path))?;
        let Ok(producers) = snapshot_producers(&content) else {
            continue;
        };

        let mut open = BTreeSet::new();
        for producer in producers {
            if let Some(first_offset) = producer.current_txn_first_offset {
                let id = producer.producer_id;
                evidence.push((first_offset, TxnEvidence::Begins(id)));
                evidence.push((offset - 1, TxnEvidence::IsOpen(id, producer.producer_epoch)));
                open.insert(id);
            }
        }
        evidence.push((offset, TxnEvidence::Snapshot(open)));
    }

    evidence.sort_unstable();
    Ok(evidence)
}
