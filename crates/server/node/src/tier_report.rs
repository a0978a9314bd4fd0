//! Builds the tiered storage report for `ottla health` and the metrics, without any I/O.

use ottla_data_plane::context::Broker;
use ottla_tiered_storage::report::{PartitionReport, TierReport, TierSizes};
use ottla_tiering::PartitionStatus;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::internal::SharedSort;

/// Returns `None` if tiered storage is neither configured nor needed on this broker.
pub(crate) fn broker_report(broker: &Broker, is_wanted: impl Fn(&TopicPartition) -> bool) -> Option<TierReport> {
    let refused = broker.replicas.refused_partitions() as u64;
    let Some(tiering) = &broker.tiering else { return (refused > 0).then(|| TierReport { refused, ..TierReport::default() }) };
    let status = tiering.status();
    let wanted = status.partitions.iter().filter(|it| is_wanted(&it.topic_partition));
    let partitions = wanted.map(|it| (it.topic_partition.clone(), partition_report(broker, it)));
    let mut partitions: Vec<_> = partitions.filter(|(_, report)| *report != PartitionReport::default()).collect();
    partitions.shared_sort_by(|a, b| a.0.cmp(&b.0));
    Some(TierReport { refused, problem: status.problem, backup: broker.backup_status(), partitions })
}

pub(crate) fn partition_report(broker: &Broker, status: &PartitionStatus) -> PartitionReport {
    let name = &status.topic_partition;
    let Ok(log) = broker.replicas.partition(&name.topic, name.partition).and_then(|partition| partition.log()) else {
        return PartitionReport::default();
    };
    let uploaded = log.highest_remote_offset().filter(|_| status.is_leader && status.is_ready);
    PartitionReport {
        sizes: uploaded.map(|offset| TierSizes { remote_bytes: status.remote_bytes, pending_bytes: log.size_bytes_from(offset + 1) }),
        stalled_ms: status.copy_due_since_ms.map_or(0, |since_ms| (broker.clock.now_ms() - since_ms).max(0).unsigned_abs()),
        problem: status.problem.clone(),
        unreadable: broker.remote_reads.as_ref().and_then(|reads| reads.account.trouble(name, log.log_start_offset())),
    }
}
