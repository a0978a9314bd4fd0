//! Checks the moves of the controller's balancer, identified by their throttle config markers.

use anyhow::Result;
use ottla_balance::throttle_markers::{self, CONTROLLER_MARK, FOLLOWER};
use ottla_log::metadata::image::{ConfigResource, MetadataImage, PartitionRegistration};

use crate::violation::require;

/// Returns whether this partition change starts a balancer move. Throttle markers briefly outlive a
/// move, so a change of the replication factor is attributed to the operator.
pub(super) fn starts_balancer_move(
    before: &MetadataImage,
    (topic, index): (&str, i32),
    old: &PartitionRegistration,
    new: &PartitionRegistration,
) -> bool {
    let throttled_replicas = before
        .configs
        .value(&ConfigResource::topic(topic), FOLLOWER.replicas)
        .unwrap_or_default();
    let is_marked = |id: &i32| {
        throttle_markers::entries(throttled_replicas).any(|entry| {
            throttle_markers::has_marker(CONTROLLER_MARK, entry)
                && throttle_markers::parse_entry(entry) == Some((index, *id))
        })
    };
    let keeps_factor = new.adding_replicas.len() == new.removing_replicas.len();
    !old.is_reassigning()
        && new.is_reassigning()
        && keeps_factor
        && new.adding_replicas.iter().all(is_marked)
}

/// Returns any configured throttle. Outside a routine operation, only the balancer sets one.
pub(crate) fn find_throttle(image: &MetadataImage) -> Option<String> {
    let is_throttle = |name: &str| {
        throttle_markers::SIDES
            .iter()
            .any(|side| [side.replicas, side.rate].contains(&name))
    };
    let mut all = image.configs.iter().flat_map(|(resource, configs)| {
        configs
            .iter()
            .map(move |(name, value)| (resource, name, value))
    });
    all.find(|(_, name, _)| is_throttle(name))
        .map(|(resource, name, value)| format!("{name}={value} of {}", resource.name))
}

pub(super) fn check_move(
    name: &str,
    old: &PartitionRegistration,
    new: &PartitionRegistration,
) -> Result<()> {
    let keeps_all = old.isr.iter().all(|id| new.isr.contains(id))
        && old.replicas.iter().all(|id| new.replicas.contains(id));
    require!(
        old.has_leader() && keeps_all,
        "the_balancer_only_adds",
        "{name}: {old:?} became {new:?}"
    );
    Ok(())
}
