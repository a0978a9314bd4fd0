//! Manages replication throttles for `add-broker`, `drain`, `decommission` and `rebalance`. These
//! commands remove only their own throttles.
//!
//! A command may be killed and run again on another machine, so it finds its throttles by their
//! [`throttle_markers`].
//!
//! Invariant: the ownership markers are written before a rate, and removed after it.

use std::collections::{BTreeMap, BTreeSet};

use ottla_balance::throttle_markers::{
    self, DIRECTORY, FOLLOWER, LEADER, REBALANCE_MARK, REPLICA_LIST_CONFIGS, RESIZE_MARK, SIDES,
    ThrottleSide, has_marker, owner_marker, parse_entry,
};
use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    Admin, AlterConfigOp, AlterConfigOpType, ConfigResource, ConfigResourceType, ConfigSource,
    TopicPartitionReplica,
};
use ottla_operations::brokers::{RegisteredBrokers, down};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::Instant;

use crate::moves::start::PROPAGATION_TIMEOUT;
use crate::moves::summary::Move;

/// The topics whose throttle could not be set. `rebalance` continues with the others.
pub(super) type TopicErrors = BTreeMap<String, ClientError>;

/// The throttled replicas, by topic and config.
type ReplicaLists = BTreeMap<(String, &'static str), BTreeSet<String>>;

type Changes = BTreeMap<ConfigResource, Vec<AlterConfigOp>>;

/// Returns the broker rate that this throttled-replicas entry marks as owned by the command.
fn parse_rate_marker(list: &str, entry: &str) -> Option<(i32, ThrottleSide)> {
    let (_, broker) = entry.split_once(':')?;
    broker.parse().ok().zip(
        SIDES
            .into_iter()
            .find(|side| side.replicas == list && side.mark == owner_marker(broker)),
    )
}

pub(super) fn broker_resource(id: i32) -> ConfigResource {
    ConfigResource::new(ConfigResourceType::Broker, id.to_string())
}

fn add_change(
    changes: &mut Changes,
    resource: ConfigResource,
    name: &str,
    type_: AlterConfigOpType,
    value: Option<String>,
) {
    changes.entry(resource).or_default().push(AlterConfigOp {
        name: name.to_owned(),
        type_,
        value,
    });
}

/// Alters configs, ignoring topics that no longer exist.
async fn alter(admin: &Admin, changes: &Changes) -> Result<(), ClientError> {
    let mut errors = admin
        .incremental_alter_configs(changes, false)
        .await
        .into_values()
        .filter_map(Result::err);
    errors
        .find(|error| !error.is(ErrorCode::UnknownTopicOrPartition))
        .map_or(Ok(()), Err)
}

/// Returns the non-empty throttled-replica lists of the topics whose configs the user may read.
async fn fetch_replica_lists(
    admin: &Admin,
    topics: BTreeSet<&str>,
) -> Result<ReplicaLists, ClientError> {
    let topics: Vec<ConfigResource> = topics.into_iter().map(ConfigResource::topic).collect();
    let names = REPLICA_LIST_CONFIGS.map(str::to_owned);
    let mut lists = ReplicaLists::new();
    for (topic, configs) in admin
        .describe_configs(&topics, Some(names.as_slice()), false, false)
        .await
    {
        let configs = match configs {
            Err(error)
                if error.is(ErrorCode::UnknownTopicOrPartition)
                    || error.is(ErrorCode::TopicAuthorizationFailed) =>
            {
                continue;
            }
            other => other?,
        };

        for list in REPLICA_LIST_CONFIGS {
            let value = configs
                .iter()
                .find(|config| config.name == list)
                .and_then(|config| config.value.as_deref());
            for entry in throttle_markers::entries(value.unwrap_or_default()) {
                lists
                    .entry((topic.name.clone(), list))
                    .or_default()
                    .insert(entry.to_owned());
            }
        }
    }

    Ok(lists)
}

/// The throttles set by this run or by an earlier, interrupted run.
#[derive(Debug, Default)]
pub(super) struct Throttles {
    owner: &'static str,
    /// The per-broker throttle rate, in bytes per second.
    rate: Option<u64>,
    own: ReplicaLists,
    /// The rates that this command did not set. They are left unchanged.
    foreign_rates: BTreeSet<(i32, ThrottleSide)>,
    /// The values this command wrote to each rate. Brokers briefly keep returning an old value.
    own_values: BTreeMap<(i32, ThrottleSide), BTreeSet<String>>,
    /// When each rate was deleted. A value still seen after a grace period is treated as
    /// operator-set.
    deleted_at: BTreeMap<(i32, ThrottleSide), Instant>,
    /// The broker rates already set to this run's throttle value.
    written: BTreeSet<(i32, ThrottleSide)>,
    /// The offline brokers with a leftover rate that the user was already warned about.
    warned_offline: BTreeSet<i32>,
}

impl Throttles {
    fn from_lists(owner: &'static str, mut lists: ReplicaLists, rate: Option<u64>) -> Throttles {
        lists
            .values_mut()
            .for_each(|entries| entries.retain(|entry| has_marker(owner, entry)));
        lists.retain(|_, entries| !entries.is_empty());
        Throttles {
            owner,
            rate,
            own: lists,
            ..Throttles::default()
        }
    }

    /// Reads the existing broker and topic throttles. Fails if `moves` cannot be throttled.
    pub(super) async fn read(
        session: &mut Session,
        admin: &Admin,
        topics: BTreeSet<&str>,
        moves: &[Move],
        rate: Option<u64>,
    ) -> anyhow::Result<Throttles> {
        let lists = fetch_replica_lists(admin, topics).await?;
        for ((topic, list), entries) in &lists {
            if rate.is_some()
                && entries.contains("*")
                && moves
                    .iter()
                    .any(|planned| planned.partition.topic == *topic)
            {
                let failure =
                    Failure::new(format!("topic '{topic}' already has a throttle, {list}=*"));
                return Err(failure
                    .advise(
                        "delete that config, or omit --throttle and set the rates with \
                         kafka-configs",
                    )
                    .into());
            }
        }

        let mut throttles = Throttles::from_lists(RESIZE_MARK, lists, rate);
        if rate.is_some() && !moves.is_empty() {
            let running = RegisteredBrokers::fetch(admin).await?.running();
            throttles
                .read_rates(
                    session,
                    admin,
                    running
                        .into_iter()
                        .flat_map(|id| [(id, LEADER), (id, FOLLOWER)])
                        .collect::<BTreeSet<_>>(),
                )
                .await?;
        }

        Ok(throttles)
    }

    /// Loads the throttles that an earlier `rebalance` left on `topics`.
    pub(super) async fn load_for_rebalance(
        admin: &Admin,
        topics: BTreeSet<&str>,
        rate: u64,
    ) -> Result<Throttles, ClientError> {
        Ok(Throttles::from_lists(
            REBALANCE_MARK,
            fetch_replica_lists(admin, topics).await?,
            Some(rate),
        ))
    }

    /// Detects which of these rates were set externally, and warns once.
    async fn read_rates(
        &mut self,
        session: &mut Session,
        admin: &Admin,
        rates: BTreeSet<(i32, ThrottleSide)>,
    ) -> Result<(), ClientError> {
        // Once a deletion has propagated, a value that is still seen was set by someone else.
        for (key, _) in self
            .deleted_at
            .extract_if(.., |_, at| at.elapsed() > PROPAGATION_TIMEOUT)
        {
            self.own_values.remove(&key);
        }

        let marked_as_own = self.own_rates();
        let names = SIDES.map(|side| side.rate.to_owned());
        let brokers: Vec<ConfigResource> = rates
            .iter()
            .map(|(id, _)| *id)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .map(broker_resource)
            .collect();

        let described = admin
            .describe_configs(&brokers, Some(names.as_slice()), false, false)
            .await;
        for key @ (id, side) in rates {
            let Some(configs) = described.get(&broker_resource(id)) else {
                continue;
            };
            let config = configs
                .as_ref()
                .map_err(ClientError::clone)?
                .iter()
                .find(|config| config.name == side.rate);

            // Only the log directory rate can also be a static config or a cluster-wide default.
            let is_set = |source: ConfigSource| {
                source == ConfigSource::DynamicBrokerConfig
                    || (side == DIRECTORY && source != ConfigSource::DefaultConfig)
            };
            let value = config
                .filter(|config| is_set(config.source))
                .map(|config| config.value.clone().unwrap_or_default());

            // The controller's balancer yields to any other rate, and restores its own afterwards.
            let Some(value) =
                value.filter(|value| owner_marker(value) != throttle_markers::CONTROLLER_MARK)
            else {
                self.foreign_rates.remove(&key);
                self.written.remove(&key);
                continue;
            };

            if marked_as_own.contains(&key) {
                self.own_values
                    .entry(key)
                    .or_insert_with(|| BTreeSet::from([value.clone()]));
            }

            if self
                .own_values
                .get(&key)
                .is_some_and(|values| values.contains(&value))
            {
                self.foreign_rates.remove(&key);
            } else if self.foreign_rates.insert(key) {
                session.warn(format_args!(
                    "broker {id} has its own {}, which overrides --throttle",
                    side.rate
                ));
            }
        }

        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.own.is_empty()
    }

    /// Returns the brokers in the throttled-replica entries that this command owns.
    pub(super) fn brokers(&self) -> BTreeSet<i32> {
        self.own
            .values()
            .flatten()
            .filter_map(|entry| parse_entry(entry))
            .map(|(_, id)| id)
            .collect()
    }

    /// Returns whether this command throttled the move of a partition to a broker.
    pub(super) fn owns_throttle(&self, partition: &TopicPartition, id: i32) -> bool {
        let entries = self.own.get(&(partition.topic.clone(), FOLLOWER.replicas));
        entries
            .into_iter()
            .flatten()
            .any(|entry| parse_entry(entry) == Some((partition.partition, id)))
    }

    fn own_rates(&self) -> BTreeSet<(i32, ThrottleSide)> {
        self.own
            .iter()
            .flat_map(|((_, list), entries)| {
                entries
                    .iter()
                    .filter_map(move |entry| parse_rate_marker(list, entry))
            })
            .collect()
    }

    /// Like [`Throttles::set`], for long runs: first checks for rates that operators set meanwhile.
    pub(super) async fn set_checked(
        &mut self,
        session: &mut Session,
        admin: &Admin,
        moves: &[Move],
        shifts: &[TopicPartitionReplica],
    ) -> Result<TopicErrors, ClientError> {
        let running = RegisteredBrokers::fetch(admin).await?.running();
        let mut rates = self.own_rates();
        rates.extend(
            replicas_to_throttle(moves, shifts)
                .into_iter()
                .map(|(_, id, side)| (id, side)),
        );
        rates.retain(|(id, _)| running.contains(id));
        self.read_rates(session, admin, rates).await?;
        self.set(admin, moves, shifts).await
    }

    /// Throttles these moves and the `shifts` between log directories. An offline broker cannot be
    /// given a rate, and needs none.
    pub(super) async fn set(
        &mut self,
        admin: &Admin,
        moves: &[Move],
        shifts: &[TopicPartitionReplica],
    ) -> Result<TopicErrors, ClientError> {
        let mut refusals = TopicErrors::new();
        let Some(rate) = self.rate else {
            return Ok(refusals);
        };

        let running = RegisteredBrokers::fetch(admin).await?.running();
        let mut new_entries = ReplicaLists::new();
        for (partition, id, side) in replicas_to_throttle(moves, shifts)
            .into_iter()
            .filter(|(_, id, _)| running.contains(id))
        {
            let mark = if self.foreign_rates.contains(&(id, side)) {
                ""
            } else {
                side.mark
            };
            new_entries
                .entry((partition.topic.clone(), side.replicas))
                .or_default()
                .insert(format!("{}{}:{mark}{id}", self.owner, partition.partition));
        }

        let mut topic_changes = Changes::new();
        for ((topic, list), entries) in new_entries {
            // Brokers skip appended entries that are already in the list.
            let value = entries
                .iter()
                .map(String::as_str)
                .collect::<Vec<_>>()
                .join(",");
            add_change(
                &mut topic_changes,
                ConfigResource::topic(&topic),
                list,
                AlterConfigOpType::Append,
                Some(value),
            );
            self.own.entry((topic, list)).or_default().extend(entries);
        }

        for (topic, result) in admin.incremental_alter_configs(&topic_changes, false).await {
            let Some(error) = result
                .err()
                .filter(|error| !error.is(ErrorCode::UnknownTopicOrPartition))
            else {
                continue;
            };

            let is_refused = error.is(ErrorCode::TopicAuthorizationFailed)
                || error.is(ErrorCode::PolicyViolation);
            let can_skip_topic = self.owner == REBALANCE_MARK && is_refused;
            if !can_skip_topic {
                return Err(error);
            }

            self.own.retain(|(name, _), _| *name != topic.name);
            refusals.insert(topic.name, error);
        }

        let mut broker_changes = Changes::new();
        let mut rates = self.own_rates();
        rates.retain(|key| {
            running.contains(&key.0)
                && !self.foreign_rates.contains(key)
                && !self.written.contains(key)
        });

        for &(id, side) in &rates {
            add_change(
                &mut broker_changes,
                broker_resource(id),
                side.rate,
                AlterConfigOpType::Set,
                Some(rate.to_string()),
            );
            self.deleted_at.remove(&(id, side));
            self.own_values
                .entry((id, side))
                .or_default()
                .insert(rate.to_string());
        }

        alter(admin, &broker_changes).await?;
        self.written.append(&mut rates);
        Ok(refusals)
    }

    /// Removes this command's throttles. An offline broker's ownership markers are kept for the
    /// next run, unless the broker is in `leaving`.
    pub(super) async fn clear(
        &mut self,
        session: &mut Session,
        admin: &Admin,
        leaving: &[i32],
    ) -> Result<(), ClientError> {
        self.clear_except(session, admin, leaving, ReplicaLists::new())
            .await
    }

    /// Unthrottles all partitions except `moving`. With `keeps_rates`, keeps each broker rate and
    /// one ownership marker, because external reassignments may rely on the rate.
    pub(super) async fn release(
        &mut self,
        session: &mut Session,
        admin: &Admin,
        moving: &BTreeSet<TopicPartition>,
        keeps_rates: bool,
    ) -> Result<(), ClientError> {
        let mut kept = self.own.clone();
        let mut rates = BTreeSet::new();
        for ((topic, list), entries) in &mut kept {
            let is_moving = |entry: &str| {
                parse_entry(entry).is_some_and(|(number, _)| {
                    moving.contains(&TopicPartition::new(topic.as_str(), number))
                })
            };
            entries.retain(|entry| {
                is_moving(entry)
                    || (keeps_rates
                        && parse_rate_marker(list, entry).is_some_and(|rate| rates.insert(rate)))
            });
        }
        self.clear_except(session, admin, &[], kept).await
    }

    /// Removes this command's throttles, except the entries in `kept` and the rates that they mark.
    /// `leaving` lists the brokers that will not come back.
    async fn clear_except(
        &mut self,
        session: &mut Session,
        admin: &Admin,
        leaving: &[i32],
        mut kept: ReplicaLists,
    ) -> Result<(), ClientError> {
        kept.retain(|_, entries| !entries.is_empty());
        if kept == self.own {
            return Ok(());
        }

        let registered = RegisteredBrokers::fetch(admin).await?;
        let running = registered.running();

        let mut rates = self.own_rates();
        for ((_, list), entries) in &kept {
            entries
                .iter()
                .filter_map(|entry| parse_rate_marker(list, entry))
                .for_each(|rate| _ = rates.remove(&rate));
        }

        self.warned_offline.retain(|id| registered.is_down(*id));
        let mut offline_rates: BTreeSet<(i32, ThrottleSide)> = rates
            .iter()
            .copied()
            .filter(|(id, _)| registered.is_down(*id))
            .collect();
        rates.retain(|(id, _)| running.contains(id));
        self.read_rates(session, admin, rates.clone()).await?;

        let mut broker_changes = Changes::new();
        for (id, side) in rates.difference(&self.foreign_rates) {
            add_change(
                &mut broker_changes,
                broker_resource(*id),
                side.rate,
                AlterConfigOpType::Delete,
                None,
            );
        }

        self.written.retain(|rate| !rates.contains(rate));
        alter(admin, &broker_changes).await?;
        self.deleted_at
            .extend(rates.iter().map(|rate| (*rate, Instant::now())));

        for id in offline_rates
            .iter()
            .map(|(id, _)| *id)
            .filter(|id| self.warned_offline.insert(*id))
        {
            // A broker's configs can only be changed while it is running.
            session.warn(down(id).advise(if leaving.contains(&id) {
                "its throttle rate remains but has no effect; if you reuse its id, delete the rate \
                 with kafka-configs"
            } else {
                "run this command again when it is back, to remove its throttle"
            }));
        }

        // Keep one marker for each rate of an offline broker, so that a later run finds it.
        offline_rates.retain(|(id, _)| !leaving.contains(id));
        for (key, entries) in &self.own {
            for entry in entries.iter().filter(|entry| {
                parse_rate_marker(key.1, entry).is_some_and(|rate| offline_rates.remove(&rate))
            }) {
                kept.entry(key.clone()).or_default().insert(entry.clone());
            }
        }

        let changed: Vec<_> = self
            .own
            .iter()
            .filter(|(key, entries)| kept.get(*key) != Some(*entries))
            .collect();

        let current_lists = fetch_replica_lists(
            admin,
            changed
                .iter()
                .map(|((topic, _), _)| topic.as_str())
                .collect::<BTreeSet<_>>(),
        )
        .await?;

        let mut topic_changes = Changes::new();
        for (key, entries) in changed {
            let (topic_name, list) = key;
            let topic = ConfigResource::topic(topic_name);
            let kept_entries = kept.get(key);
            // Delete the whole config only if it holds nobody else's entries.
            if kept_entries.is_none()
                && current_lists
                    .get(key)
                    .into_iter()
                    .flatten()
                    .all(|entry| has_marker(self.owner, entry))
            {
                add_change(
                    &mut topic_changes,
                    topic,
                    list,
                    AlterConfigOpType::Delete,
                    None,
                );
            } else {
                let removed: Vec<&str> = entries
                    .iter()
                    .filter(|entry| kept_entries.is_none_or(|kept| !kept.contains(*entry)))
                    .map(String::as_str)
                    .collect();
                add_change(
                    &mut topic_changes,
                    topic,
                    list,
                    AlterConfigOpType::Subtract,
                    Some(removed.join(",")),
                );
            }
        }

        alter(admin, &topic_changes).await?;
        self.own = kept;
        Ok(())
    }
}

/// Returns the source and destination replicas of the moves, and the replicas in `shifts`, which
/// move between log directories.
fn replicas_to_throttle<'a>(
    moves: &'a [Move],
    shifts: &'a [TopicPartitionReplica],
) -> Vec<(&'a TopicPartition, i32, ThrottleSide)> {
    let mut all: Vec<_> = shifts
        .iter()
        .map(|shift| (&shift.topic_partition, shift.broker_id, DIRECTORY))
        .collect();
    for planned in moves {
        all.extend(
            throttle_markers::senders_and_receivers(&planned.from, &planned.to)
                .into_iter()
                .map(|(id, side)| (&planned.partition, id, side)),
        );
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leading_zeros_identify_the_throttle_owner() {
        let entries = [
            "0:1", "10:0", "*", ":", "é:1", "00:1", "07:00", "000:1", "007:1",
        ];
        let of = |owner| {
            entries
                .into_iter()
                .filter(|entry| has_marker(owner, entry))
                .collect::<Vec<_>>()
        };
        assert_eq!(
            [of(RESIZE_MARK), of(REBALANCE_MARK)],
            [["00:1", "07:00"], ["000:1", "007:1"]]
        );
        assert_eq!(
            ["00:0", "00:10", "00:00", "07:03", "007:003"]
                .map(|entry| parse_rate_marker(FOLLOWER.replicas, entry)),
            [
                None,
                None,
                Some((0, FOLLOWER)),
                Some((3, FOLLOWER)),
                Some((3, DIRECTORY))
            ]
        );
    }
}
