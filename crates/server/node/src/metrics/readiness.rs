//! The readiness probe: whether a node has caught up, so a rolling restart may stop the next one.
//!
//! Invariant: readiness depends only on what this node can fix itself. Otherwise a dead peer would
//! keep it unready, and a supervisor that waits for this node would never start that peer.
//!
//! Invariant: probe responses never include topic names, because probes are unauthenticated.

use ottla_data_plane::context::Node;
use ottla_log::metadata::image::{MetadataImage, PartitionRegistration};

/// Returns why this serving node is not ready, if it is not.
pub(super) fn unready_reason(node: &Node) -> Option<String> {
    if let Some((listener, _)) = node.authentication.expired_certificate() {
        return Some(format!(
            "the certificate of listener {listener} has expired: renew it"
        ));
    }

    if !node.controller.is_caught_up() {
        let has_leader = node.controller.leader().borrow().id >= 0;
        let reason = if has_leader {
            "catching up: this node lacks metadata, or does not hear from the active controller"
        } else {
            "no active controller is known: a majority of the controllers must run"
        };
        return Some(reason.to_owned());
    }
    if node.config().is_broker() {
        replica_unready_reason(&node.image(), node.node_id())
    } else {
        None
    }
}

fn replica_unready_reason(image: &MetadataImage, broker_id: i32) -> Option<String> {
    let own = image.cluster.broker(broker_id);
    let mut behind = 0;
    let mut offline = 0;
    for partition in image
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.values())
        .filter(|partition| is_missing_from_isr(partition, broker_id))
    {
        let is_offline = own
            .zip(partition.directory(broker_id))
            .is_some_and(|(own, directory)| !own.has_online_directory(directory));
        if is_offline {
            offline += 1
        } else {
            behind += 1
        }
    }

    match (behind, offline) {
        (0, 0) => None,
        (_, 0) => Some(format!(
            "catching up: this broker is not in the ISR of {behind} of its partitions"
        )),
        _ => Some(format!(
            "a log directory has failed, with {offline} of this broker's replicas: repair it, or \
             move them to other brokers"
        )),
    }
}

/// Returns whether this broker's replica is out of the ISR although it is able to rejoin.
fn is_missing_from_isr(partition: &PartitionRegistration, broker_id: i32) -> bool {
    // Ignore replicas being added by a reassignment, which may take days. Replicas being removed
    // still count, because they are needed until the new ones are in sync.
    let is_relied_on =
        partition.replicas.contains(&broker_id) && !partition.adding_replicas.contains(&broker_id);
    is_relied_on && partition.has_leader() && !partition.isr.contains(&broker_id)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_log::metadata::delta::MetadataDelta;
    use ottla_log::metadata::image::Provenance;
    use ottla_log::metadata::record::MetadataRecord;
    use ottla_wire::common::uuid::Uuid;
    use ottla_wire::protocol::messages::{PartitionRecord, TopicRecord};

    use super::*;

    /// Returns why broker 1 is not ready in a cluster with this one partition.
    fn reason_for_partition(leader: i32, isr: &[i32], adding: &[i32]) -> Option<String> {
        let topic_id = Uuid::from_u128(1000);
        let topic = TopicRecord {
            name: "t".to_owned(),
            topic_id,
            ..Default::default()
        };

        let isr = isr.to_vec();
        let adding_replicas = adding.to_vec();
        let partition = PartitionRecord {
            topic_id,
            replicas: vec![1, 2, 3],
            isr,
            adding_replicas,
            leader,
            ..Default::default()
        };

        let records: [MetadataRecord; 2] = [topic.into(), partition.into()];
        let mut delta = MetadataDelta::new(Arc::new(MetadataImage::default()));
        records
            .iter()
            .for_each(|record| delta.replay(record).expect("replayed"));
        replica_unready_reason(&delta.apply(Provenance::default()), 1)
    }

    #[test]
    fn readiness_waits_only_for_replicas_that_can_catch_up() {
        assert_eq!(
            reason_for_partition(2, &[2, 3], &[]).as_deref(),
            Some("catching up: this broker is not in the ISR of 1 of its partitions")
        );
        assert_eq!(
            reason_for_partition(2, &[1, 2], &[]),
            None,
            "another broker is dead"
        );
        assert_eq!(
            reason_for_partition(-1, &[3], &[]),
            None,
            "there is no leader to copy from"
        );
        assert_eq!(
            reason_for_partition(2, &[2, 3], &[1]),
            None,
            "a move adds the replica"
        );
    }
}
