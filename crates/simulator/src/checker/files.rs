//! Invariants on how a node changes the files of its replicas.
//!
//! Replication hides such bugs unless a second fault occurs, so the files are checked directly.

use std::path::Path;

use anyhow::Result;
use ottla_log::storage::checkpoint::{RECOVERY_POINT_CHECKPOINT, read_offsets_or_none};
use ottla_wire::common::topic_partition::TopicPartition;

use super::{InvariantChecker, Node, PartitionKey, segments};
use crate::violation::require;

/// Returns the partition of a live or to-be-deleted replica directory.
fn partition_of(directory: &Path) -> Option<TopicPartition> {
    let name = directory.file_name()?.to_str()?;
    let (topic, index) = if name.ends_with("-delete") {
        name.split_once('.')?.0
    } else {
        name
    }
    .rsplit_once('-')?;
    Some(TopicPartition::new(topic, index.parse().ok()?))
}

/// Checks after an append that all data below the recovery point, which recovery skips, is synced.
pub(crate) fn check_append(node: &Node, segment: &Path) -> Result<()> {
    let Some((log_dir, partition)) = segment
        .parent()
        .and_then(|directory| directory.parent().zip(partition_of(directory)))
    else {
        return Ok(());
    };

    // The checkpoint refers to the current log, not to a future replica.
    let name = partition.to_string();
    let served = log_dir.join(&name);
    if !segment.starts_with(&served) && served.exists() {
        return Ok(());
    }

    // A copy may still be written just after its topic is deleted, but it is never served.
    if !node.log_dirs.iter().any(|dir| dir.join(&name).exists()) {
        return Ok(());
    }

    if let Some(&recovery_point) =
        read_offsets_or_none(&log_dir.join(RECOVERY_POINT_CHECKPOINT))?.get(&partition)
        && let Some(last) = segments::last_offset(segment)
    {
        require!(
            last >= recovery_point,
            "recovery_points_are_true",
            "node {} writes {partition} at {last}, below {recovery_point}",
            node.id
        );
    }

    Ok(())
}

impl InvariantChecker {
    /// Returns the partition's key if `node` is one of its replicas.
    fn assigned(&self, node: &Node, partition: &TopicPartition) -> Option<PartitionKey> {
        let topic = self.metadata.image().topics.topic(&partition.topic)?;
        topic
            .partition(partition.partition)
            .filter(|state| state.replicas.contains(&node.id))
            .map(|_| (topic.id, partition.partition))
    }

    /// Records each partition's last committed offset on a starting node's disk.
    pub(crate) fn on_node_start(&mut self, node: &Node) {
        self.at_start.retain(|(id, _), _| *id != node.id);
        for (&key, ledger) in self
            .ledgers
            .iter()
            .filter(|(key, _)| self.metadata.image().topics.topic_by_id(key.0).is_some())
        {
            if self.amnesia.contains_key(&node.id)
                || self.is_replica_damaged(node.id, &ledger.topic, key.1)
            {
                continue;
            }

            let replica = self.replica(node, key, 0);
            let is_committed =
                |(offset, record): &(i64, _)| ledger.records.get(offset) == Some(record);
            if let Some((offset, _)) = replica.into_iter().rfind(is_committed) {
                self.at_start.insert((node.id, key), offset);
            }
        }
    }

    /// Checks a segment that a node has truncated or removed during startup.
    pub(crate) fn check_recovered_segment(&mut self, node: &Node, segment: &Path) {
        let directory = segment
            .parent()
            .filter(|directory| !directory.to_string_lossy().ends_with("-delete"));
        let Some(key) = directory
            .and_then(partition_of)
            .and_then(|partition| self.assigned(node, &partition))
        else {
            return;
        };

        let Some(&offset) = self.at_start.get(&(node.id, key)) else {
            return;
        };
        let replica = self.replica(node, key, offset);
        if let Some(ledger) = self.ledgers.get_mut(&key)
            && let Some((_, _, detail)) = ledger.find_mismatch(&replica, offset, offset + 1)
            // A startup that completes a rebuild relies on remote storage for the records.
            && !(replica.is_empty()
                && ledger
                    .first_missing_remote_offset(offset..offset + 1)
                    .is_none())
        {
            ledger.suspect_violation(
                "a_start_keeps_committed_records",
                format!("node {} {detail}", node.id),
            );
        }
    }

    /// Checks a directory that a node marks for deletion. `failed` are its offline log dirs.
    pub(crate) fn check_discarded_dir(
        &self,
        node: &Node,
        directory: &Path,
        failed: &[std::path::PathBuf],
    ) -> Result<()> {
        let Some((partition, key)) = partition_of(directory)
            .and_then(|partition| self.assigned(node, &partition).map(|key| (partition, key)))
        else {
            return Ok(());
        };
        let others = segments::directories(&node.log_dirs, &partition.topic, key.0, key.1);
        let others_are_offline = !others.is_empty()
            && others
                .iter()
                .all(|other| failed.iter().any(|log_dir| other.starts_with(log_dir)));
        require!(
            !others_are_offline || !segments::matches_topic_id(directory, key.0),
            "a_copy_outlives_its_failed_disk",
            "node {} deletes its only readable copy of {partition}",
            node.id
        );
        Ok(())
    }
}
