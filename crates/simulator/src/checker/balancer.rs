//! Checks the moves of the controller's balancer, identified by their throttle config markers.

use anyhow::Result;
use ottla_balance::marks::{self, FOLLOWER, CONTROLLER_MARK};
use ottla_log::metadata::image::{ConfigResource, MetadataImage, PartitionRegistration};

use crate::violation::require;

/// Returns whether this partition change starts a balancer move. Throttle markers briefly outlive a
/// move, so a change of the replication factor is attributed to the operator.
pub(super) fn has_begun(
    before: &MetadataImage,
    (topic, index): (&str, i32),
    old: &PartitionRegistration,
    new: &PartitionRegistration,
) -> bool {
    let list = before.configs.value(&ConfigResource::topic(topic), FOLLOWER.replicas).unwrap_or_default();
    let is_marked = |id: &i32| marks::entries(list).any(|it| marks::is_own(CONTROLLER_MARK, it) && marks::numbers(it) == Some((index, *id)));
    let keeps_factor = new.adding_replicas.len() == new.removing_replicas.len();
    !old.is_reassigning() && new.is_reassigning() && keeps_factor && new.adding_replicas.iter().all(is_marked)
}

/// Returns a throttle that is set. The operator sets none, so it is the balancer's.
pub(crate) fn throttle(image: &MetadataImage) -> Option<String> {
    let is_throttle = |name: &str| marks::SIDES.iter().any(|side| [side.replicas, side.rate].contains(&name));
    let mut all = image.configs.iter().flat_map(|(resource, configs)| configs.iter().map(move |(name, value)| (resource, name, value)));
    all.find(|(_, name, _)| is_throttle(name)).map(|(resource, name, value)| format!("{name}={value} of {}", resource.name))
}

pub(super) fn check_move(name: &str, old: &PartitionRegistration, new: &PartitionRegistration) -> Result<()> {
    let keeps_all = old.isr.iter().all(|id| new.isr.contains(id)) && old.replicas.iter().all(|id| new.replicas.contains(id));
    require!(old.has_leader() && keeps_all, "the_balancer_only_adds", "{name}: {old:?} became {new:?}");
    Ok(())
}
