//! The checks before replicas are moved, and the status of the balancer that moves them.

pub mod balancer_status;
pub mod guard;
pub mod stalls;

use ottla_client_core::admin::{Admin, TopicPartitionInfo};
use ottla_wire::common::errors::Failure;
use ottla_wire::common::topic_partition::TopicPartition;

use self::guard::Placement;
use crate::brokers::RegisteredBrokers;

/// Reported partition sizes are capped at this, so that sums cannot overflow.
const MAX_PARTITION_BYTES: i64 = 1 << 43;

pub fn clamp_size(size: i64) -> u64 {
    size.clamp(0, MAX_PARTITION_BYTES).unsigned_abs()
}

pub fn format_ids(brokers: &[i32]) -> String {
    brokers
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

/// Validates reassignments: fails if any would lose a replica, and otherwise returns warnings. A
/// move with no target replicas is a cancellation.
pub async fn check_moves(
    admin: &Admin,
    moves: &[(TopicPartition, TopicPartitionInfo, Option<Vec<i32>>)],
) -> anyhow::Result<Vec<String>> {
    let registered = RegisteredBrokers::fetch(admin).await?;
    let running = admin.list_partition_reassignments(None).await?;

    let mut changes = Vec::new();
    for (partition, current, targets) in moves {
        match (targets, running.get(partition)) {
            (Some(targets), _) => {
                guard::check_targets(&registered, &current.replicas, targets)?;
                changes.push((partition, &current.replicas[..], &targets[..]));
            }
            (None, Some(running)) => {
                let placement = Placement {
                    partition: partition.clone(),
                    leader: current.leader,
                    replicas: current.replicas.clone(),
                    isr: current.isr.clone(),
                };
                guard::check_cancel(&placement, &running.adding_replicas)?;
            }
            (None, None) => {
                return Err(Failure::new(format!("{partition} is not being moved")).into());
            }
        }
    }

    Ok(Vec::from_iter(stalls::warning(admin, &changes).await))
}
