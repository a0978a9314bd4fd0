//! Plans for the partitions that a user names, with the planner of the crate `balance`.

pub(crate) use ottla_balance::spread::{Broker, Brokers, State, Wish};

use ottla_cli::exit::Failure;

use super::{Assignment, Sizes, guard};

/// Returns the new replicas of `partitions`. `others` are the other partitions in the cluster,
/// which count as load.
pub(crate) fn spread(
    partitions: &Assignment,
    others: &Assignment,
    sizes: &Sizes,
    brokers: &Brokers,
    wish: Wish,
) -> Result<Assignment, Failure> {
    let planned = ottla_balance::spread::spread(partitions, others, sizes, brokers, wish);
    planned.map_err(|it| guard::too_few_brokers(&it.partition, it.count, it.usable, it.obstacle))
}
