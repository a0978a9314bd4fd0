//! Compares the throttles in the metadata with those that the balancer's moves need.
//!
//! This module is stateless: [`throttle_markers`] identify the balancer's throttles. So a new
//! controller cleans up after its predecessor, and manually removed throttles are reapplied.

use std::collections::{BTreeMap, BTreeSet};

use ottla_balance::Move;
use ottla_balance::throttle_markers::{
    self, CONTROLLER_MARK, DIRECTORY, REPLICA_LIST_CONFIGS, SIDES, ThrottleSide,
};
use ottla_control_plane::balancing::poll::BrokerReport;
use ottla_controller::balancer::Throttles;
use ottla_log::metadata::image::{ConfigResource, ConfigResourceType, MetadataImage};

/// The prefix of the broker id in a throttle entry that marks a move between log directories.
const DIR_MOVE_PREFIX: &str = "0";

/// Returns the source and destination brokers of a move, each with the side to throttle.
fn throttled_brokers(movement: &Move) -> impl Iterator<Item = (i32, ThrottleSide)> {
    let dir_moves = movement
        .copies
        .iter()
        .filter(|copy| movement.from.contains(&copy.broker))
        .map(|copy| (copy.broker, DIRECTORY));
    throttle_markers::senders_and_receivers(&movement.from, &movement.to)
        .into_iter()
        .chain(dir_moves)
}

/// Returns (topic, config name, value) for each throttled replicas config.
fn throttled_replica_lists(
    image: &MetadataImage,
) -> impl Iterator<Item = (&str, &'static str, &str)> {
    let topics = image
        .configs
        .iter()
        .filter(|(resource, _)| resource.type_ == ConfigResourceType::Topic);
    topics.flat_map(|(topic, configs)| {
        REPLICA_LIST_CONFIGS
            .into_iter()
            .filter_map(move |list| Some((topic.name.as_str(), list, configs.get(list)?.as_str())))
    })
}

/// Returns the throttle rate configs set by the balancer, including on unregistered brokers.
fn rates_set_by_balancer(image: &MetadataImage) -> impl Iterator<Item = (i32, &'static str)> {
    let brokers = image
        .configs
        .iter()
        .filter(|(resource, _)| resource.type_ == ConfigResourceType::Broker);
    brokers.flat_map(|(broker, configs)| {
        let is_own = |side: &ThrottleSide| {
            configs
                .get(side.rate)
                .is_some_and(|rate| throttle_markers::owner_marker(rate) == CONTROLLER_MARK)
        };
        SIDES
            .into_iter()
            .filter(is_own)
            .filter_map(|side| Some((broker.name.parse().ok()?, side.rate)))
    })
}

/// Returns a throttle entry's broker if it sent no report, so its log dir move may still be
/// running.
fn unreported_dir_move(
    image: &MetadataImage,
    reports: &BTreeMap<i32, BrokerReport>,
    topic: &str,
    entry: &str,
) -> Option<i32> {
    let (partition, id) = throttle_markers::parse_entry(entry)?;
    let (_, marked_id) = entry.split_once(':')?;
    if throttle_markers::owner_marker(marked_id) != DIR_MOVE_PREFIX {
        return None;
    }

    let has_reported = image.cluster.is_active(id)
        && reports
            .get(&id)
            .is_some_and(|report| !report.directories.is_empty());
    let replicas = &image.topics.partition(topic, partition)?.replicas;
    (!has_reported && replicas.contains(&id)).then_some(id)
}

/// Returns whether balancer throttles remain in the metadata, which may indicate unfinished moves.
pub(super) fn has_leftover_throttles(image: &MetadataImage) -> bool {
    rates_set_by_balancer(image).next().is_some()
        || throttled_replica_lists(image).any(|(.., list)| {
            throttle_markers::entries(list)
                .any(|entry| throttle_markers::has_marker(CONTROLLER_MARK, entry))
        })
}

pub(super) struct ThrottleNeeds<'a> {
    pub(super) moves: Vec<&'a Move>,
    pub(super) bytes_per_second: u64,
    pub(super) has_other_moves: bool,
}

/// Returns the throttle changes, and a note for each externally set rate that overrides the
/// balancer's.
pub(super) fn changes(
    image: &MetadataImage,
    reports: &BTreeMap<i32, BrokerReport>,
    needs: &ThrottleNeeds<'_>,
) -> (Throttles, Vec<String>) {
    let mut changes = Throttles::default();
    let mut rates = BTreeSet::new();

    // Throttle each move on the brokers that take part in it.
    for movement in needs
        .moves
        .iter()
        .filter(|movement| image.topics.topic(&movement.name.topic).is_some())
    {
        for (id, side) in throttled_brokers(movement) {
            let prefix = if side == DIRECTORY {
                DIR_MOVE_PREFIX
            } else {
                ""
            };
            let entry = format!("{CONTROLLER_MARK}{}:{prefix}{id}", movement.name.partition);
            changes
                .lists
                .entry((movement.name.topic.to_string(), side.replicas))
                .or_default()
                .insert(entry);

            // A restarting broker keeps its rate, because it fetches before it is active again.
            let has_rate = image
                .configs
                .value(&ConfigResource::broker(id), side.rate)
                .is_some();
            if side == DIRECTORY || has_rate || image.cluster.is_active(id) {
                rates.insert((id, side.rate));
            }
        }
    }

    // Compare with the stored lists. An empty list removes the balancer's entries.
    for (topic, name, list) in throttled_replica_lists(image) {
        let own: BTreeSet<String> = throttle_markers::entries(list)
            .filter(|entry| throttle_markers::has_marker(CONTROLLER_MARK, entry))
            .map(str::to_owned)
            .collect();
        let key = (topic.to_owned(), name);
        let wanted = changes.lists.entry(key.clone()).or_default();

        for entry in &own {
            if let Some(id) = unreported_dir_move(image, reports, topic, entry) {
                wanted.insert(entry.clone());
                rates.insert((id, DIRECTORY.rate));
            }
        }

        if *wanted == own {
            changes.lists.remove(&key);
        }
    }

    // Keep the throttle rates during manual reassignments, which may rely on them.
    changes.rates.extend(
        rates_set_by_balancer(image)
            .filter(|rate| !needs.has_other_moves && !rates.contains(rate))
            .map(|rate| (rate, None)),
    );

    let notes = set_rates(&mut changes, image, reports, rates, needs.bytes_per_second);
    (changes, notes)
}

/// Adds the changes that give each (broker, config name) in `rates` the balancer's rate. Returns a
/// note for each that an operator has set, which is left alone.
fn set_rates(
    changes: &mut Throttles,
    image: &MetadataImage,
    reports: &BTreeMap<i32, BrokerReport>,
    rates: BTreeSet<(i32, &'static str)>,
    bytes_per_second: u64,
) -> Vec<String> {
    let wanted = format!("{CONTROLLER_MARK}{bytes_per_second}");
    let mut notes = Vec::new();
    for (id, name) in rates {
        let present = image.configs.value(&ConfigResource::broker(id), name);
        let is_own =
            present.is_some_and(|rate| throttle_markers::owner_marker(rate) == CONTROLLER_MARK);
        let is_foreign = present.is_some() && !is_own;
        let is_in_file = name == DIRECTORY.rate
            && reports
                .get(&id)
                .is_some_and(|report| report.has_directory_rate);
        let default = image.configs.value(&ConfigResource::broker_default(), name);

        if is_in_file || is_foreign || default.is_some() {
            notes.push(format!(
                "broker {id} has its own {name}, which counts instead of \
                 balancer.throttle.bytes.per.second"
            ));
            if is_own {
                changes.rates.insert((id, name), None);
            }
        } else if present != Some(&wanted) {
            changes.rates.insert((id, name), Some(wanted.clone()));
        }
    }
    notes
}
