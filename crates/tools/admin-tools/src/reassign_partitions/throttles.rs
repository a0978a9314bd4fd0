//! Sets replication throttles when a reassignment starts, and removes them when it completes.
//!
//! Source: `ReassignPartitionsCommand.modifyReassignmentThrottle`, `modifyLogDirThrottle`,
//! `clearAllThrottles`; KIP-73.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli::java_exception;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    Admin, AlterConfigOp, ConfigResource, ConfigResourceType, PartitionReassignment,
};
use ottla_operations::brokers::{RegisteredBrokers, down};
use ottla_operations::configs::changes::set_or_delete;
use ottla_wire::common::topic_partition::TopicPartition;

use super::print_status;
use crate::moves::Assignment;

const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const LOG_DIRS_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";

/// The source and destination brokers of a partition move.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Move {
    sources: BTreeSet<i32>,
    destinations: BTreeSet<i32>,
}

type Moves = BTreeMap<String, BTreeMap<i32, Move>>;

/// Returns the running moves together with the proposed ones. For a partition with both, this
/// combines the sources of the running move with the proposed destinations.
fn merge_moves(
    under_way: &BTreeMap<TopicPartition, PartitionReassignment>,
    proposed: &Assignment,
    current: &Assignment,
) -> Moves {
    let mut moves = Moves::new();
    for (partition, reassignment) in under_way {
        let destinations: BTreeSet<i32> = reassignment
            .adding_replicas
            .iter()
            .copied()
            .collect::<BTreeSet<_>>();
        let sources = reassignment
            .replicas
            .iter()
            .copied()
            .filter(|broker| !destinations.contains(broker))
            .collect();
        moves.entry(partition.topic.clone()).or_default().insert(
            partition.partition,
            Move {
                sources,
                destinations,
            },
        );
    }

    for (partition, replicas) in proposed {
        let of_topic = moves.entry(partition.topic.clone()).or_default();
        let sources: BTreeSet<i32> = match of_topic.get(&partition.partition) {
            Some(under_way) => under_way.sources.clone(),
            None => current
                .get(partition)
                .into_iter()
                .flatten()
                .copied()
                .collect(),
        };

        let destinations = replicas
            .iter()
            .copied()
            .filter(|broker| !sources.contains(broker))
            .collect();
        of_topic.insert(
            partition.partition,
            Move {
                sources,
                destinations,
            },
        );
    }

    moves
}

/// Returns `PARTITION:BROKER` for each replica to throttle, sorted as text.
fn throttled_replicas(
    moves: &BTreeMap<i32, Move>,
    brokers: impl Fn(&Move) -> &BTreeSet<i32>,
) -> String {
    let texts: BTreeSet<String> = moves
        .iter()
        .flat_map(|(partition, planned)| {
            brokers(planned)
                .iter()
                .map(move |broker| format!("{partition}:{broker}"))
        })
        .collect();
    texts.into_iter().collect::<Vec<_>>().join(",")
}

fn set(name: &str, value: impl ToString) -> AlterConfigOp {
    set_or_delete(name, Some(&value.to_string()))
}

fn delete(name: &str) -> AlterConfigOp {
    set_or_delete(name, None)
}

fn broker(id: &i32) -> ConfigResource {
    ConfigResource::new(ConfigResourceType::Broker, id.to_string())
}

/// Changes configs. Returns the error of the first resource that fails.
async fn alter(
    admin: &Admin,
    changes: BTreeMap<ConfigResource, Vec<AlterConfigOp>>,
) -> anyhow::Result<()> {
    let results = admin.incremental_alter_configs(&changes, false).await;
    results
        .into_values()
        .collect::<Result<(), ClientError>>()
        .map_err(java_exception::wrap_future_error)
}

/// Sets the inter-broker throttle, which also applies to ongoing reassignments.
pub(super) async fn set_inter_broker(
    session: &mut Session,
    admin: &Admin,
    under_way: &BTreeMap<TopicPartition, PartitionReassignment>,
    proposed: &Assignment,
    current: &Assignment,
    rate: i64,
) -> anyhow::Result<()> {
    let moves = merge_moves(under_way, proposed, current);
    let topic = |(topic, moves): (&String, &BTreeMap<i32, Move>)| {
        let leaders = set(
            LEADER_REPLICAS,
            throttled_replicas(moves, |planned| &planned.sources),
        );
        let followers = set(
            FOLLOWER_REPLICAS,
            throttled_replicas(moves, |planned| &planned.destinations),
        );
        (ConfigResource::topic(topic), vec![leaders, followers])
    };

    let mut brokers: BTreeSet<i32> = moves
        .values()
        .flat_map(BTreeMap::values)
        .flat_map(|planned| planned.sources.union(&planned.destinations))
        .copied()
        .collect();

    if !session.compat() {
        // An offline broker's configs cannot be changed, but moves away from it must proceed.
        let running = RegisteredBrokers::fetch(admin).await?.running();
        for id in brokers.difference(&running) {
            session.warn(down(*id).advise("it will not be throttled"));
        }
        brokers.retain(|id| running.contains(id));
    }

    alter(admin, moves.iter().map(topic).collect::<BTreeMap<_, _>>()).await?;
    let rates = |id: &i32| {
        (
            broker(id),
            vec![set(LEADER_RATE, rate), set(FOLLOWER_RATE, rate)],
        )
    };
    alter(admin, brokers.iter().map(rates).collect::<BTreeMap<_, _>>()).await?;
    print_status(
        session,
        &format!("The inter-broker throttle limit was set to {rate} B/s"),
    )
}

/// Sets the log directory move throttle on these brokers.
pub(super) async fn set_between_log_dirs(
    session: &mut Session,
    admin: &Admin,
    brokers: &BTreeSet<i32>,
    rate: i64,
) -> anyhow::Result<()> {
    alter(
        admin,
        brokers
            .iter()
            .map(|id| (broker(id), vec![set(LOG_DIRS_RATE, rate)]))
            .collect::<BTreeMap<_, _>>(),
    )
    .await?;
    print_status(
        session,
        &format!("The replica-alter-dir throttle limit was set to {rate} B/s"),
    )
}

/// Removes all throttles, because it is unknown which brokers and partitions had them.
pub(super) async fn clear(
    session: &mut Session,
    admin: &Admin,
    targets: &[(TopicPartition, Vec<i32>)],
) -> anyhow::Result<()> {
    let registered = RegisteredBrokers::fetch(admin)
        .await
        .map_err(java_exception::wrap_future_error)?;
    let mut brokers = registered.running();
    if session.compat() {
        brokers.extend(targets.iter().flat_map(|(_, replicas)| replicas));
    } else {
        for id in registered.down() {
            session
                .warn(down(id).advise("if it has a throttle, run --verify again when it is back"));
        }
    }

    let plural = |count: usize| if count == 1 { "" } else { "s" };
    let ids: Vec<String> = brokers.iter().map(ToString::to_string).collect();
    print_status(
        session,
        &format!(
            "Clearing broker-level throttles on broker{} {}",
            plural(ids.len()),
            ids.join(",")
        ),
    )?;

    let rates = [LEADER_RATE, FOLLOWER_RATE, LOG_DIRS_RATE];
    alter(
        admin,
        brokers
            .iter()
            .map(|id| (broker(id), rates.map(delete).into()))
            .collect::<BTreeMap<_, _>>(),
    )
    .await?;

    let topics: BTreeSet<&str> = targets
        .iter()
        .map(|(partition, _)| partition.topic.as_str())
        .collect();
    let names: Vec<&str> = topics.iter().copied().collect();

    print_status(
        session,
        &format!(
            "Clearing topic-level throttles on topic{} {}",
            plural(names.len()),
            names.join(",")
        ),
    )?;

    alter(
        admin,
        topics
            .into_iter()
            .map(|topic| {
                (
                    ConfigResource::topic(topic),
                    [LEADER_REPLICAS, FOLLOWER_REPLICAS].map(delete).into(),
                )
            })
            .collect::<BTreeMap<_, _>>(),
    )
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttles_source_and_new_replicas() {
        let partition = |number| TopicPartition::new("t", number);
        let under_way = PartitionReassignment {
            replicas: vec![1, 2, 3],
            adding_replicas: vec![3],
            removing_replicas: vec![1],
        };
        let under_way = BTreeMap::from([(partition(0), under_way)]);
        let proposed = Assignment::from([(partition(0), vec![2, 4]), (partition(10), vec![1, 2])]);
        let current = Assignment::from([(partition(0), vec![1, 2, 3]), (partition(10), vec![1])]);
        let moves = merge_moves(&under_way, &proposed, &current);
        assert_eq!(
            throttled_replicas(&moves["t"], |planned| &planned.sources),
            "0:1,0:2,10:1"
        );
        assert_eq!(
            throttled_replicas(&moves["t"], |planned| &planned.destinations),
            "0:4,10:2"
        );
    }
}
