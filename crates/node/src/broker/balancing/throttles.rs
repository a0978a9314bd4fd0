//! Compares the throttles in the metadata with those that the balancer's moves need.
//!
//! Nothing is remembered: the [`marks`] say which throttles are the balancer's. So a new controller
//! cleans up after the last one, and a throttle that somebody has removed is set again.

use std::collections::{BTreeMap, BTreeSet};

use ottla_balance::Move;
use ottla_balance::marks::{self, DIRECTORY, LISTS, OF_CONTROLLER, OF_REBALANCING, OF_RESIZING, SIDES, Side};

use super::poll::Report;
use crate::controller::balancer::Throttles;
use crate::metadata::image::{ConfigResource, ConfigResourceType, MetadataImage};

/// Returns each broker that sends or receives a copy of a move.
pub(super) fn sides(one: &Move) -> impl Iterator<Item = (i32, Side)> {
    let shifts = one.copies.iter().filter(|it| one.from.contains(&it.broker)).map(|it| (it.broker, DIRECTORY));
    marks::senders_and_receivers(&one.from, &one.to).into_iter().chain(shifts)
}

/// Returns each list of throttled replicas, with its topic and its name.
fn lists(image: &MetadataImage) -> impl Iterator<Item = (&str, &'static str, &str)> {
    let topics = image.configs.iter().filter(|(resource, _)| resource.type_ == ConfigResourceType::Topic);
    topics.flat_map(|(topic, configs)| {
        LISTS.into_iter().filter_map(move |list| Some((topic.name.as_str(), list, configs.get(list)?.as_str())))
    })
}

/// Returns the rates that a balancer has set on registered brokers.
fn own_rates(image: &MetadataImage) -> impl Iterator<Item = (i32, &'static str)> {
    let all = image.cluster.brokers.keys().flat_map(|id| SIDES.map(|side| (*id, side.rate)));
    all.filter(|(id, name)| image.configs.value(&ConfigResource::broker(*id), name).is_some_and(|rate| marks::mark(rate) == OF_CONTROLLER))
}

/// Returns whether a balancer has left throttles, and so perhaps moves.
pub(super) fn are_left(image: &MetadataImage) -> bool {
    own_rates(image).next().is_some() || lists(image).any(|(.., list)| marks::entries(list).any(|it| marks::is_own(OF_CONTROLLER, it)))
}

pub(super) struct Needs<'a> {
    pub(super) moves: Vec<&'a Move>,
    pub(super) bytes_per_second: u64,
    pub(super) do_others_move: bool,
}

/// Returns the changes, and a note on each rate of somebody else that counts instead of the balancer's.
pub(super) fn changes(image: &MetadataImage, reports: &BTreeMap<i32, Report>, needs: &Needs<'_>) -> (Throttles, Vec<String>) {
    let (mut changes, mut rates, mut notes) = (Throttles::default(), BTreeSet::new(), Vec::new());
    for one in needs.moves.iter().filter(|one| image.topics.topic(&one.name.topic).is_some()) {
        for (id, side) in sides(one) {
            let entry = format!("{OF_CONTROLLER}{}:{id}", one.name.partition);
            changes.lists.entry((one.name.topic.to_string(), side.replicas)).or_default().insert(entry);
            rates.extend(image.cluster.broker(id).map(|_| (id, side.rate)));
        }
    }
    // A command that has found the balancer's rate relies on it, also between its moves.
    let mut keeps_rates = needs.do_others_move;
    for (topic, name, list) in lists(image) {
        keeps_rates |= marks::entries(list).any(|it| marks::is_own(OF_RESIZING, it) || marks::is_own(OF_REBALANCING, it));
        let own: BTreeSet<String> = marks::entries(list).filter(|it| marks::is_own(OF_CONTROLLER, it)).map(str::to_owned).collect();
        let key = (topic.to_owned(), name);
        if *changes.lists.entry(key.clone()).or_default() == own {
            changes.lists.remove(&key);
        }
    }
    let wanted = format!("{OF_CONTROLLER}{}", needs.bytes_per_second);
    for &(id, name) in &rates {
        let present = image.configs.value(&ConfigResource::broker(id), name);
        let of_person =
            present.or_else(|| image.configs.value(&ConfigResource::broker_default(), name)).filter(|it| marks::mark(it) != OF_CONTROLLER);
        if of_person.is_some() || (name == DIRECTORY.rate && reports.get(&id).is_some_and(|it| it.has_directory_rate)) {
            notes.push(format!("broker {id} has its own {name}, which counts instead of balancer.throttle.bytes.per.second"));
        } else if present != Some(&wanted) {
            changes.rates.insert((id, name), Some(wanted.clone()));
        }
    }
    changes.rates.extend(own_rates(image).filter(|rate| !keeps_rates && !rates.contains(rate)).map(|rate| (rate, None)));
    (changes, notes)
}
