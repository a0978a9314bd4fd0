//! The throttles of `add-broker`, `drain` and `decommission`, which remove only what they have set.
//!
//! A command may be killed and run again on another machine, so the cluster itself must say which
//! throttles are the command's. Brokers read the entries of a topic's list of throttled replicas as
//! numbers, and leading zeros mean nothing to them. The commands use them as marks: `07:3` is their
//! entry for partition 7 on broker 3, and `07:03` says that they have set that broker's rate too.
//!
//! Invariant: the marks are written before a rate, and removed after it.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::internal::Collect;

use crate::brokers::{Registered, down};
use crate::client::ClientError;
use crate::client::admin::{Admin, AlterConfigOp, AlterConfigOpType, ConfigResource, ConfigResourceType, ConfigSource};
use crate::exit::Failure;
use crate::moves::summary::Move;
use crate::protocol::error_code::ErrorCode;
use crate::session::Session;

/// The names of the configs for one side of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Side {
    replicas: &'static str,
    rate: &'static str,
}

const LEADER: Side = Side { replicas: "leader.replication.throttled.replicas", rate: "leader.replication.throttled.rate" };
const FOLLOWER: Side = Side { replicas: "follower.replication.throttled.replicas", rate: "follower.replication.throttled.rate" };
const SIDES: [Side; 2] = [LEADER, FOLLOWER];

/// The throttled replicas of topics.
type Lists = BTreeMap<(String, Side), BTreeSet<String>>;

type Changes = BTreeMap<ConfigResource, Vec<AlterConfigOp>>;

fn is_marked(number: &str) -> bool {
    number.len() > 1 && number.starts_with('0')
}

fn is_own(entry: &str) -> bool {
    entry.split_once(':').is_some_and(|(partition, _)| is_marked(partition))
}

/// Returns the broker of an own entry if its rate is the command's too.
fn rate_of(entry: &str) -> Option<i32> {
    entry.split_once(':').filter(|(_, broker)| is_marked(broker))?.1.parse().ok()
}

pub(super) fn broker(id: i32) -> ConfigResource {
    ConfigResource::new(ConfigResourceType::Broker, id.to_string())
}

fn change(changes: &mut Changes, resource: ConfigResource, name: &str, type_: AlterConfigOpType, value: Option<String>) {
    changes.entry(resource).or_default().push(AlterConfigOp { name: name.to_owned(), type_, value });
}

/// Changes configs. A topic may have been deleted meanwhile.
async fn alter(admin: &Admin, changes: &Changes) -> Result<(), ClientError> {
    let mut errors = admin.incremental_alter_configs(changes, false).await.into_values().filter_map(Result::err);
    errors.find(|error| !error.is(ErrorCode::UnknownTopicOrPartition)).map_or(Ok(()), Err)
}

/// Returns the lists that are not empty, of the topics whose configs the user may read.
async fn lists(admin: &Admin, topics: BTreeSet<&str>) -> Result<Lists, ClientError> {
    let topics: Vec<ConfigResource> = topics.into_iter().map(ConfigResource::topic).collect();
    let names = SIDES.map(|side| side.replicas.to_owned());
    let mut lists = Lists::new();
    for (topic, configs) in admin.describe_configs(&topics, Some(names.as_slice()), false, false).await {
        let configs = match configs {
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) || error.is(ErrorCode::TopicAuthorizationFailed) => continue,
            other => other?,
        };
        for side in SIDES {
            let value = configs.iter().find(|config| config.name == side.replicas).and_then(|config| config.value.as_deref());
            for entry in value.unwrap_or_default().split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
                lists.entry((topic.name.clone(), side)).or_default().insert(entry.to_owned());
            }
        }
    }
    Ok(lists)
}

/// The throttles that this command or an interrupted one has set.
#[derive(Debug)]
pub(super) struct Throttles {
    /// The limit of each broker in bytes per second.
    rate: Option<u64>,
    own: Lists,
    /// The rates that somebody else has set. They stay as they are.
    foreign_rates: BTreeSet<(i32, Side)>,
}

impl Throttles {
    /// Reads what is set on the brokers and on `topics`. Returns an error if `moves` cannot get the
    /// rate.
    pub(super) async fn read(
        session: &mut Session,
        admin: &Admin,
        topics: BTreeSet<&str>,
        moves: &[Move],
        rate: Option<u64>,
    ) -> anyhow::Result<Throttles> {
        let mut own = lists(admin, topics).await?;
        for ((topic, side), entries) in &mut own {
            if rate.is_some() && entries.contains("*") && moves.iter().any(|it| it.partition.topic == *topic) {
                let failure = Failure::new(format!("topic '{topic}' has a throttle of its own, {}=*", side.replicas));
                return Err(failure.advise("delete that config, or leave out --throttle and set the rates with kafka-configs").into());
            }
            entries.retain(|entry| is_own(entry));
        }
        own.retain(|_, entries| !entries.is_empty());
        let mut throttles = Throttles { rate, own, foreign_rates: BTreeSet::new() };
        if rate.is_none() || moves.is_empty() {
            return Ok(throttles);
        }
        let own_rates = throttles.own_rates();
        let names = SIDES.map(|side| side.rate.to_owned());
        let running: Vec<ConfigResource> = Registered::of(admin).await?.running().into_iter().map(broker).collect();
        for (resource, configs) in admin.describe_configs(&running, Some(names.as_slice()), false, false).await {
            let (id, configs) = (resource.name.parse::<i32>()?, configs?);
            for side in SIDES {
                let is_set = configs.iter().any(|config| config.name == side.rate && config.source == ConfigSource::DynamicBrokerConfig);
                if is_set && !own_rates.contains(&(id, side)) {
                    session.warn(format_args!("broker {id} has its own {}, which stays and counts instead of --throttle", side.rate));
                    throttles.foreign_rates.insert((id, side));
                }
            }
        }
        Ok(throttles)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.own.is_empty()
    }

    fn own_rates(&self) -> BTreeSet<(i32, Side)> {
        let mut rates: BTreeSet<(i32, Side)> = BTreeSet::new();
        for ((_, side), entries) in &self.own {
            rates.extend(entries.iter().filter_map(|entry| rate_of(entry)).map(|id| (id, *side)));
        }
        rates
    }

    /// Limits the copies of these moves. A broker that is down cannot take a rate, and needs none.
    pub(super) async fn set(&mut self, admin: &Admin, moves: &[Move]) -> Result<(), ClientError> {
        let Some(rate) = self.rate else { return Ok(()) };
        let running = Registered::of(admin).await?.running();
        let mut new = Lists::new();
        for one in moves.iter().filter(|it| !it.added().is_empty()) {
            for (side, brokers) in [(LEADER, one.from.clone()), (FOLLOWER, one.added())] {
                for id in brokers.into_iter().filter(|id| running.contains(id)) {
                    let mark = if self.foreign_rates.contains(&(id, side)) { "" } else { "0" };
                    new.entry((one.partition.topic.clone(), side)).or_default().insert(format!("0{}:{mark}{id}", one.partition.partition));
                }
            }
        }
        let mut topics = Changes::new();
        for ((topic, side), entries) in new {
            let own = self.own.entry((topic.clone(), side)).or_default();
            let entries: Vec<String> = entries.into_iter().filter(|entry| own.insert(entry.clone())).collect();
            if !entries.is_empty() {
                change(&mut topics, ConfigResource::topic(topic), side.replicas, AlterConfigOpType::Append, Some(entries.join(",")));
            }
        }
        alter(admin, &topics).await?;
        let mut brokers = Changes::new();
        for (id, side) in self.own_rates().into_iter().filter(|(id, _)| running.contains(id)) {
            change(&mut brokers, broker(id), side.rate, AlterConfigOpType::Set, Some(rate.to_string()));
        }
        alter(admin, &brokers).await
    }

    /// Removes the command's throttles. The marks of a broker that is down stay for the next run,
    /// unless it is `leaving` the cluster.
    pub(super) async fn clear(&mut self, session: &mut Session, admin: &Admin, leaving: &[i32]) -> Result<(), ClientError> {
        if self.own.is_empty() {
            return Ok(());
        }
        let registered = Registered::of(admin).await?;
        let (running, rates) = (registered.running(), self.own_rates());
        let mut brokers = Changes::new();
        for (id, side) in rates.iter().filter(|(id, _)| running.contains(id)) {
            change(&mut brokers, broker(*id), side.rate, AlterConfigOpType::Delete, None);
        }
        alter(admin, &brokers).await?;
        for id in rates.iter().map(|(id, _)| *id).filter(|id| registered.is_down(*id)).collect_set() {
            // Only a broker itself takes a change of its configs.
            session.warn(down(id).advise(if leaving.contains(&id) {
                "its throttled rate stays and limits nothing; if its id is used again, delete the rate with kafka-configs"
            } else {
                "run this command again when it is back, to remove its throttle"
            }));
        }
        let now = lists(admin, self.own.keys().map(|(topic, _)| topic.as_str()).collect_set()).await?;
        let mut topics = Changes::new();
        for (key, own) in &mut self.own {
            let stays = |entry: &String| rate_of(entry).is_some_and(|id| registered.is_down(id) && !leaving.contains(&id));
            let gone: Vec<String> = own.iter().filter(|entry| !stays(entry)).cloned().collect();
            let has_others = now.get(key).is_some_and(|entries| !entries.is_subset(own));
            own.retain(stays);
            let (topic, name) = (ConfigResource::topic(&key.0), key.1.replicas);
            if own.is_empty() && !has_others {
                change(&mut topics, topic, name, AlterConfigOpType::Delete, None);
            } else if !gone.is_empty() {
                change(&mut topics, topic, name, AlterConfigOpType::Subtract, Some(gone.join(",")));
            }
        }
        self.own.retain(|_, entries| !entries.is_empty());
        alter(admin, &topics).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leading_zero_is_a_mark() {
        assert_eq!(["0:1", "10:0", "*", "00:1", "07:00"].map(is_own), [false, false, false, true, true]);
        assert_eq!(["00:0", "00:10", "00:00", "07:03"].map(rate_of), [None, None, Some(0), Some(3)]);
    }
}
