//! Finds the partitions that are on several nodes, and compares their replicas.

use std::collections::BTreeMap;

use ottla_log::storage::check::CheckedLog;
use ottla_log::storage::check::replicas::{Difference, Replica, compare as compare_replicas};
use ottla_log::storage::errors::StorageError;
use ottla_log::storage::partition_metadata;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;

pub(super) struct Comparison {
    pub(super) nodes: Vec<i32>,
    /// The number of partitions that are on more than one node.
    pub(super) partitions: usize,
    pub(super) differences: Vec<Difference>,
}

/// Replicas that share a topic name and partition number, each with its topic id if known.
type SameNameReplicas<'a> = Vec<(Option<Uuid>, Replica<'a>)>;

/// Compares replicas across nodes, skipping nodes without a known id.
pub(super) fn compare(
    nodes: &[(Option<i32>, Vec<CheckedLog>)],
) -> Result<Comparison, StorageError> {
    let mut comparison = Comparison {
        nodes: Vec::new(),
        partitions: 0,
        differences: Vec::new(),
    };
    let mut by_name: BTreeMap<&TopicPartition, SameNameReplicas<'_>> = BTreeMap::new();

    for (node_id, logs) in nodes
        .iter()
        .filter_map(|(node_id, logs)| Some(((*node_id)?, logs)))
    {
        comparison.nodes.push(node_id);
        for log in logs {
            let replicas = by_name.entry(&log.topic_partition).or_default();
            // The per-node check already reports a duplicate log of the partition.
            if replicas
                .iter()
                .all(|(_, replica)| replica.node_id != node_id)
            {
                replicas.push((
                    partition_metadata::read(&log.dir).ok().flatten(),
                    Replica { node_id, log },
                ));
            }
        }
    }

    for replicas in by_name.into_values() {
        // Group by topic id, because a topic may have been recreated while a node was down.
        let mut by_id: BTreeMap<Option<Uuid>, Vec<Replica<'_>>> = BTreeMap::new();
        // A replica without a topic id is assumed to have the first known one.
        let known_id = replicas.iter().find_map(|(id, _)| *id);
        for (id, replica) in replicas {
            by_id.entry(id.or(known_id)).or_default().push(replica);
        }
        for replicas in by_id.into_values().filter(|replicas| replicas.len() > 1) {
            comparison.partitions += 1;
            comparison.differences.extend(compare_replicas(&replicas)?);
        }
    }

    Ok(comparison)
}
