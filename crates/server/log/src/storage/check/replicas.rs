//! Compares the replicas of a partition on several stopped nodes, for `ottla check`.
//!
//! All replicas are read in lockstep, one batch header at a time. The check of each log has already
//! verified the checksums, so batches with equal headers are equal.
//!
//! - A record below a node's high watermark must be on the other nodes too. A replica may begin
//!   later, because each node deletes old segments by itself.
//! - Compaction may have removed records on one node and not yet on another. Up to the offset where
//!   a log was compacted, only a record that is on both nodes must be the same. A node may also
//!   lack as much of a batch as another has compacted, because it may have copied it from there.
//! - Each leader epoch has one leader, so different batches of the same epoch are always a fault.
//!   Of different epochs the newest stays, and followers truncate the others. That is a fault only
//!   if the others were committed.
//!
//! Only each replica's first difference is reported. The comparison continues with the rest.
//!
//! Invariant: memory is limited to a number of headers for each replica, and two batches.

mod batches;
mod difference;
mod records;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;

use ottla_wire::internal::SharedSort;

use super::CheckedLog;
use crate::storage::errors::StorageError;
use crate::storage::log_dirs::CLUSTER_METADATA_DIR;
use batches::ReplicaBatches;
pub use difference::Difference;

/// The replica of a partition on one node.
#[derive(Clone, Copy, Debug)]
pub struct Replica<'a> {
    pub node_id: i32,
    pub log: &'a CheckedLog,
}

/// Compares one partition's replicas from different nodes.
pub fn compare(replicas: &[Replica<'_>]) -> Result<Vec<Difference>, StorageError> {
    let is_metadata = replicas
        .iter()
        .any(|replica| replica.log.dir.ends_with(CLUSTER_METADATA_DIR));
    let was_compacted = !is_metadata && replicas.iter().any(|replica| replica.log.was_compacted);
    let mut comparison = ReplicaComparison {
        rest: Vec::new(),
        differences: Vec::new(),
    };

    for replica in replicas {
        let compacted_to = if was_compacted {
            replica.log.compacted_to
        } else {
            0
        };
        comparison
            .rest
            .push(ReplicaBatches::open(*replica, compacted_to)?);
    }

    while comparison.rest.len() > 1 && comparison.step()? {}

    // Metadata log end offsets always differ, because the last nodes to stop keep appending.
    if !is_metadata {
        comparison.compare_ends();
    }

    Ok(comparison.differences)
}

struct ReplicaComparison<'a> {
    /// The replicas without a difference so far.
    rest: Vec<ReplicaBatches<'a>>,
    differences: Vec<Difference>,
}

impl ReplicaComparison<'_> {
    /// Compares the batches at the next offset. Returns false at the end of all replicas.
    fn step(&mut self) -> Result<bool, StorageError> {
        let first = self.rest[0].header().copied();
        if self
            .rest
            .iter()
            .all(|replica| replica.header() == first.as_ref())
        {
            self.rest.iter_mut().try_for_each(ReplicaBatches::advance)?;
            return Ok(first.is_some());
        }

        let headers = || self.rest.iter().filter_map(ReplicaBatches::header);
        let Some((offset, Reverse(last))) = headers()
            .map(|header| (header.base_offset, Reverse(header.last_offset())))
            .min()
        else {
            return Ok(false);
        };

        let most = self
            .rest
            .iter()
            .map(|replica| replica.record_count(last))
            .max();
        let least = self
            .rest
            .iter()
            .filter(|replica| replica.may_have_compacted(offset))
            .map(|replica| replica.record_count(last))
            .min();

        if let Some(compacted) = least.zip(most).map(|(least, most)| least..most) {
            let copies = self
                .rest
                .iter_mut()
                .filter(|replica| compacted.contains(&replica.record_count(last)));
            copies.for_each(|replica| replica.may_have_copied_compacted(last));
        }

        let mut groups = self.groups(last)?;

        // Prefer the newest epoch, then the majority: an outlier is more likely to be corrupt.
        groups.shared_sort_by_key(|group| Reverse((self.rest[group[0]].epoch(), group.len())));

        let winners = groups.remove(0);
        let mut differing = Vec::new();
        for group in groups {
            self.differences.push(Difference::from_differing_batches(
                &self.all(&group),
                &self.all(&winners),
            ));
            differing.extend(group);
        }

        for n in 0..self.rest.len() {
            let has_batch = winners.contains(&n) || differing.contains(&n);
            if !has_batch && self.rest[n].must_have_offsets(offset, last) {
                self.differences.push(Difference::from_missing_batch(
                    &self.rest[n],
                    offset,
                    &self.all(&winners),
                ));
                differing.push(n);
            }
        }

        for n in winners {
            self.rest[n].advance()?;
        }

        differing.sort_unstable();
        differing
            .into_iter()
            .rev()
            .for_each(|n| drop(self.rest.remove(n)));
        Ok(true)
    }

    /// Groups the replicas by the content of their current batch, up to offset `last`.
    fn groups(&self, last: i64) -> Result<Vec<Vec<usize>>, StorageError> {
        let mut groups: Vec<Vec<usize>> = Vec::new();
        for (n, replica) in self.rest.iter().enumerate() {
            if replica
                .header()
                .is_none_or(|header| header.base_offset > last)
            {
                continue;
            }

            let mut found = None;
            for (at, group) in groups.iter().enumerate() {
                // Compare with every member, because matching is not transitive after compaction.
                let mut others = group
                    .iter()
                    .map(|&other| replica.is_consistent_with(&self.rest[other]));
                if others.try_fold(true, |all, agrees| agrees.map(|agrees| all && agrees))? {
                    found = Some(at);
                    break;
                }
            }

            match found {
                Some(at) => groups[at].push(n),
                None => groups.push(vec![n]),
            }
        }

        Ok(groups)
    }

    /// Reports shorter replicas. Each still has all records below its own high watermark.
    fn compare_ends(&mut self) {
        let end = |replica: &ReplicaBatches<'_>| replica.log().end_offset;
        let Some(last) = self.rest.iter().map(end).max() else {
            return;
        };
        let (longest, shorter): (Vec<_>, Vec<_>) =
            self.rest.iter().partition(|replica| end(replica) == last);
        self.differences.extend(
            shorter
                .into_iter()
                .map(|replica| Difference::from_log_ends(replica, &longest)),
        );
    }

    fn all(&self, replicas: &[usize]) -> Vec<&ReplicaBatches<'_>> {
        replicas.iter().map(|&n| &self.rest[n]).collect()
    }
}
