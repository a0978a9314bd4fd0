//! Plans replica assignments for selected partitions with the `balance` crate.

pub(crate) use ottla_balance::spread::{Broker, Brokers, PlacementGoal, State};

use ottla_balance::PartitionName;
use ottla_cli::exit::Failure;
use ottla_operations::reassignment::guard;
use ottla_wire::common::topic_partition::TopicPartition;

use super::{Assignment, Sizes};

/// Assigns replicas for `partitions`. The remaining partitions, `others`, count as existing load.
pub(crate) fn spread(
    partitions: &Assignment,
    others: &Assignment,
    sizes: &Sizes,
    brokers: &Brokers,
    goal: PlacementGoal,
) -> Result<Assignment, Failure> {
    let name = |key: &TopicPartition| PartitionName {
        topic: key.topic.as_str().into(),
        partition: key.partition,
    };
    let planned = ottla_balance::spread::spread(partitions, others, sizes, brokers, goal, name);
    planned.map_err(|error| {
        guard::too_few_brokers(&error.partition, error.count, error.usable, error.obstacle)
    })
}
