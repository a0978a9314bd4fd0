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
        agreeing: Vec::new(),
        differences: Vec::new(),
    };
    for replica in replicas {
        let compacted_to = if was_compacted {
            replica.log.compacted_to
        } else {
            0
        };
        comparison
            .agreeing
            .push(ReplicaBatches::open(*replica, compacted_to)?);
    }

    while comparison.agreeing.len() > 1 && comparison.step()? {}

    // Metadata log end offsets always differ, because the last nodes to stop keep appending.
    if !is_metadata {
        comparison.compare_ends();
    }

    Ok(comparison.differences)
}

struct ReplicaComparison<'a> {
    /// The replicas without a difference so far.
    agreeing: Vec<ReplicaBatches<'a>>,
    differences: Vec<Difference>,
}

impl ReplicaComparison<'_> {
    /// Compares the batches at the next offset. Returns false at the end of all replicas.
    fn step(&mut self) -> Result<bool, StorageError> {
        let first = self.agreeing[0].header().copied();
        if self
            .agreeing
            .iter()
            .all(|replica| replica.header() == first.as_ref())
        {
            self.agreeing
                .iter_mut()
                .try_for_each(ReplicaBatches::advance)?;
            return Ok(first.is_some());
        }

        // Compare the offsets of the batch that begins first. Of several, take the longest.
        let earliest = self
            .agreeing
            .iter()
            .filter_map(ReplicaBatches::header)
            .map(|header| (header.base_offset, Reverse(header.last_offset())))
            .min();
        let Some((offset, Reverse(last))) = earliest else {
            return Ok(false);
        };
        self.allow_copied_compaction(offset, last);

        // Prefer the newest epoch, then the majority: an outlier is more likely to be corrupt.
        let mut groups = self.groups(last)?;
        groups.sort_by_key(|group| Reverse((self.agreeing[group[0]].epoch(), group.len())));
        let winners = groups.remove(0);

        let mut differing = Vec::new();
        for group in groups {
            self.differences.push(Difference::from_differing_batches(
                &self.replicas_at(&group),
                &self.replicas_at(&winners),
            ));
            differing.extend(group);
        }

        for index in 0..self.agreeing.len() {
            let has_batch = winners.contains(&index) || differing.contains(&index);
            if !has_batch && self.agreeing[index].must_have_offsets(offset, last) {
                self.differences.push(Difference::from_missing_batch(
                    &self.agreeing[index],
                    offset,
                    &self.replicas_at(&winners),
                ));
                differing.push(index);
            }
        }

        for index in winners {
            self.agreeing[index].advance()?;
        }

        // Remove from the back, so that the other indexes stay valid.
        differing.sort_unstable();
        for index in differing.into_iter().rev() {
            self.agreeing.remove(index);
        }
        Ok(true)
    }

    /// Lets a replica lack as many records of the batch from `offset` to `last` as another may have
    /// compacted, because it may have copied the batch from there.
    fn allow_copied_compaction(&mut self, offset: i64, last: i64) {
        let record_count = |replica: &ReplicaBatches<'_>| replica.record_count(last);
        let most = self.agreeing.iter().map(record_count).max();
        let fewest_compacted = self
            .agreeing
            .iter()
            .filter(|replica| replica.may_have_compacted(offset))
            .map(record_count)
            .min();
        let (Some(fewest), Some(most)) = (fewest_compacted, most) else {
            return;
        };

        for replica in &mut self.agreeing {
            if (fewest..most).contains(&record_count(replica)) {
                replica.assume_compacted_to(last);
            }
        }
    }

    /// Groups the replicas by the content of their current batch, up to offset `last`. A group
    /// holds indexes into `agreeing`.
    fn groups(&self, last: i64) -> Result<Vec<Vec<usize>>, StorageError> {
        let mut groups: Vec<Vec<usize>> = Vec::new();
        for (index, replica) in self.agreeing.iter().enumerate() {
            if replica
                .header()
                .is_none_or(|header| header.base_offset > last)
            {
                continue;
            }

            let mut found = None;
            for (group_index, group) in groups.iter().enumerate() {
                // Compare with every member, because matching is not transitive after compaction.
                let mut matches_all = true;
                for &member in group {
                    matches_all &= replica.is_consistent_with(&self.agreeing[member])?;
                }
                if matches_all {
                    found = Some(group_index);
                    break;
                }
            }

            match found {
                Some(group_index) => groups[group_index].push(index),
                None => groups.push(vec![index]),
            }
        }

        Ok(groups)
    }

    /// Reports shorter replicas. Each still has all records below its own high watermark.
    fn compare_ends(&mut self) {
        let end = |replica: &ReplicaBatches<'_>| replica.log().end_offset;
        let Some(last) = self.agreeing.iter().map(end).max() else {
            return;
        };

        let (longest, shorter): (Vec<_>, Vec<_>) = self
            .agreeing
            .iter()
            .partition(|replica| end(replica) == last);
        self.differences.extend(
            shorter
                .into_iter()
                .map(|replica| Difference::from_log_ends(replica, &longest)),
        );
    }

    fn replicas_at(&self, indexes: &[usize]) -> Vec<&ReplicaBatches<'_>> {
        indexes.iter().map(|&index| &self.agreeing[index]).collect()
    }
}
