//! Runs `--verify`, which reports reassignment status, and `--cancel`.
//!
//! Source: `ReassignPartitionsCommand.verifyAssignment`, `findPartitionReassignmentStates`,
//! `findLogDirMoveStates`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use ottla_cli::exit::Exit;
use ottla_cli::java_exception;
use ottla_cli::output::{Elide, Format, TableCell, Tone, number, print_json, text};
use ottla_cli::report::Report;
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, TopicPartitionReplica};
use ottla_operations::brokers::{RegisteredBrokers, down};
use ottla_operations::groups::partitions::{Require, check};
use ottla_operations::reassignment::format_ids;
use ottla_operations::reassignment::guard;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};

use super::plan::{LogDirs, Plan};
use super::{TerseError, print_status, throttles};
use crate::group_tools::behavior::Behavior;
use crate::group_tools::errors::worded;

/// The current and the planned replicas of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PartitionMoveState {
    current: Vec<i32>,
    target: Vec<i32>,
    is_moving: bool,
}

impl PartitionMoveState {
    fn text(&self, partition: &TopicPartition) -> String {
        if self.is_moving {
            format!("Reassignment of partition {partition} is still in progress.")
        } else if self.current == self.target {
            format!("Reassignment of partition {partition} is completed.")
        } else {
            let current = format_ids(&self.current);
            let target = format_ids(&self.target);
            format!(
                "There is no active reassignment of partition {partition}, but replica set is \
                 {current} rather than {target}."
            )
        }
    }

    fn word(&self) -> (&'static str, Tone) {
        match self {
            PartitionMoveState {
                is_moving: true, ..
            } => ("moving", Tone::Warning),
            PartitionMoveState { current, .. } if current.is_empty() => {
                ("does not exist", Tone::Bad)
            }
            PartitionMoveState {
                current, target, ..
            } if current == target => ("completed", Tone::Good),
            _ => ("not moving", Tone::Bad),
        }
    }
}

/// The current and the planned directory of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LogDirState {
    /// The replica was not found in any online log directory.
    Missing,
    Active {
        current: String,
        target: String,
        future: String,
    },
    Cancelled {
        current: String,
        target: String,
    },
    Completed,
}

impl LogDirState {
    fn is_done(&self) -> bool {
        matches!(self, LogDirState::Cancelled { .. } | LogDirState::Completed)
    }

    fn text(&self, replica: &TopicPartitionReplica) -> String {
        let TopicPartitionReplica {
            topic_partition: partition,
            broker_id: broker,
        } = replica;
        match self {
            LogDirState::Missing => format!(
                "Partition {partition} is not found in any live log dir on broker {broker}. There \
                 is likely an offline log directory on the broker."
            ),
            LogDirState::Active { target, future, .. } if target == future => {
                format!("Reassignment of replica {partition}-{broker} is still in progress.")
            }
            LogDirState::Active { target, future, .. } => {
                format!(
                    "Partition {partition} on broker {broker} is being moved to log dir {future} \
                     instead of {target}."
                )
            }
            LogDirState::Cancelled { current, target } => {
                format!(
                    "Partition {partition} on broker {broker} is not being moved from log dir \
                     {current} to {target}."
                )
            }
            LogDirState::Completed => {
                format!("Reassignment of replica {partition}-{broker} completed successfully.")
            }
        }
    }
}

/// Returns the state of each partition, and whether any partition in the cluster is moving.
async fn states(
    admin: &Admin,
    targets: &[(TopicPartition, Vec<i32>)],
    is_compat: bool,
) -> anyhow::Result<(BTreeMap<TopicPartition, PartitionMoveState>, bool)> {
    let under_way = admin
        .list_partition_reassignments(None)
        .await
        .map_err(java_exception::wrap_future_error)?;
    let topics: BTreeSet<String> = targets
        .iter()
        .filter(|(partition, _)| !under_way.contains_key(partition))
        .map(|(partition, _)| partition.topic.clone())
        .collect();
    let topics: Vec<String> = topics.into_iter().collect();
    let mut described = BTreeMap::new();

    for (topic, description) in admin.describe_topics(&topics).await {
        match description {
            Ok(description) => {
                described.insert(topic, description.partitions);
            }
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => {}
            Err(error) => return Err(java_exception::wrap_future_error(error)),
        }
    }

    let mut states = BTreeMap::new();
    for (partition, target) in targets {
        let (current, is_moving) = match under_way.get(partition) {
            Some(moving) => (moving.replicas.clone(), true),
            None => {
                let partitions = described
                    .get(&partition.topic)
                    .map(Vec::as_slice)
                    .unwrap_or_default();
                let at = usize::try_from(partition.partition).unwrap_or(usize::MAX);

                // Kafka's tool throws if the partition id equals the partition count.
                if is_compat && !partitions.is_empty() && at == partitions.len() {
                    return Err(anyhow::anyhow!("Index {at} out of bounds for length {at}"));
                }

                (
                    partitions
                        .get(at)
                        .map(|info| info.replicas.clone())
                        .unwrap_or_default(),
                    false,
                )
            }
        };

        states.insert(
            partition.clone(),
            PartitionMoveState {
                current,
                target: target.clone(),
                is_moving,
            },
        );
    }

    Ok((states, !under_way.is_empty()))
}

/// Returns the state of each replica for which the plan names a directory.
pub(super) async fn log_dir_states(
    admin: &Admin,
    targets: &LogDirs,
) -> anyhow::Result<BTreeMap<TopicPartitionReplica, LogDirState>> {
    if targets.is_empty() {
        return Ok(BTreeMap::new());
    }

    let replicas: Vec<TopicPartitionReplica> = targets.keys().cloned().collect();
    let mut states = BTreeMap::new();
    for (replica, info) in admin.describe_replica_log_dirs(&replicas).await {
        let info = info.map_err(java_exception::wrap_future_error)?;
        let target = targets.get(&replica).cloned().unwrap_or_default();
        let state = match (info.current_log_dir, info.future_log_dir) {
            (None, _) => LogDirState::Missing,
            (Some(current), Some(future)) => LogDirState::Active {
                current,
                target,
                future,
            },
            (Some(current), None) if current == target => LogDirState::Completed,
            (Some(current), None) => LogDirState::Cancelled { current, target },
        };
        states.insert(replica, state);
    }

    Ok(states)
}

/// Returns the plan's log dirs on live brokers. Offline brokers are reported and set the exit code.
async fn live_broker_log_dirs(
    session: &mut Session,
    admin: &Admin,
    plan: &Plan,
) -> anyhow::Result<(LogDirs, Exit)> {
    let mut log_dirs = plan.log_dirs.clone();
    let mut exit = Exit::SUCCESS;
    if !log_dirs.is_empty() && !session.compat() {
        for id in RegisteredBrokers::fetch(admin).await?.down() {
            if log_dirs.keys().any(|replica| replica.broker_id == id) {
                exit = session.report(
                    &down(id)
                        .advise("skipping the moves between its directories")
                        .into(),
                );
                log_dirs.retain(|replica, _| replica.broker_id != id);
            }
        }
    }
    Ok((log_dirs, exit))
}

/// Prints the state of each move. Removes the throttles once no reassignment in the cluster is
/// running and the directory moves are done, unless `preserve_throttles` is set.
pub(super) async fn run(
    session: &mut Session,
    admin: &Admin,
    plan: &Plan,
    preserve_throttles: bool,
) -> anyhow::Result<Exit> {
    let (partitions, is_any_moving) = states(admin, &plan.partitions, session.compat()).await?;
    if session.format() == Format::Plain {
        let texts = partitions
            .iter()
            .map(|(partition, state)| state.text(partition));
        let lines: Vec<String> = ["Status of partition reassignment:".to_owned()]
            .into_iter()
            .chain(texts)
            .collect();
        print_status(session, &lines.join("\n"))?;
    }

    let (targets, exit) = live_broker_log_dirs(session, admin, plan).await?;
    let log_dirs = log_dir_states(admin, &targets).await?;
    let is_done =
        !is_any_moving && exit == Exit::SUCCESS && log_dirs.values().all(LogDirState::is_done);
    let by_broker = || {
        let mut states: Vec<_> = log_dirs.iter().collect();
        states.sort_by(|(a, _), (b, _)| {
            (a.broker_id, &a.topic_partition).cmp(&(b.broker_id, &b.topic_partition))
        });
        states
    };

    let rows = Vec::from_iter(&partitions);
    let report = Report::new(&rows)
        .column("topic", text("TOPIC").cut(Elide::Middle), |(key, _)| {
            &key.topic
        })
        .column("partition", number("PARTITION").or("PART"), |(key, _)| {
            key.partition
        })
        .column("replicas", text("REPLICAS"), |(_, state)| &state.current)
        .shown_as(|(_, state)| format_ids(&state.current))
        .column("target", text("TARGET"), |(_, state)| &state.target)
        .column("state", text("STATE"), |(_, state)| state.word().0)
        .shown_as(|(_, state)| {
            let (word, tone) = state.word();
            TableCell::with_tone(word, tone)
        });

    match session.format() {
        Format::Plain => {
            let texts: Vec<String> = by_broker()
                .into_iter()
                .map(|(replica, state)| state.text(replica))
                .collect();
            print_status(session, &texts.join("\n"))?;
        }
        Format::Table => {
            report.print(session)?;
            for (replica, state) in by_broker() {
                print_status(session, &state.text(replica))?;
            }
        }
        Format::Json => {
            let moves = |(replica, state): (&TopicPartitionReplica, &LogDirState)| {
                let TopicPartitionReplica {
                    topic_partition: partition,
                    broker_id,
                } = replica;
                let text = state.text(replica);
                json!({
                    "topic": partition.topic,
                    "partition": partition.partition,
                    "nodeId": broker_id,
                    "done": state.is_done(),
                    "state": text,
                })
            };

            let log_dirs: Vec<Value> = by_broker().into_iter().map(moves).collect();
            print_json(
                session,
                &json!({"partitions": report.json(), "logDirs": log_dirs, "done": is_done}),
            )?;
        }
    }

    // Remove the throttles even if a topic was deleted during its move.
    let cleared = if is_done && !preserve_throttles {
        throttles::clear(session, admin, &plan.partitions).await
    } else {
        Ok(())
    };

    if !session.compat() {
        let missing = partitions
            .iter()
            .filter(|(_, state)| state.current.is_empty());
        check(
            admin,
            &missing.map(|(partition, _)| partition.clone()).collect(),
            Require::Existence,
        )
        .await
        .map_err(|error| worded(Behavior::of(session), error))?;
    }

    cleared?;
    Ok(exit)
}

/// Runs `--cancel`, reverting replicas to their original brokers and log directories.
pub(super) async fn cancel(
    session: &mut Session,
    admin: &Admin,
    plan: &Plan,
    options: &super::CancelOptions,
) -> anyhow::Result<Exit> {
    let partitions: Vec<TopicPartition> = plan
        .partitions
        .iter()
        .map(|(partition, _)| partition.clone())
        .collect();

    // In the request, an empty list means all partitions.
    let under_way = match partitions.is_empty() {
        true => BTreeMap::new(),
        false => admin
            .list_partition_reassignments(Some(&partitions))
            .await
            .map_err(java_exception::wrap_future_error)?,
    };

    // Skip the check when connected to controllers, which cannot describe topics.
    if !under_way.is_empty() && !session.compat() && !admin.cluster().is_of_controllers() {
        for placement in guard::placements(admin).await? {
            if let Some(moving) = under_way.get(&placement.partition) {
                guard::check_cancel(&placement, &moving.adding_replicas)?;
            }
        }
    }

    let moving: Vec<TopicPartition> = under_way
        .into_iter()
        .filter(|(_, moving)| {
            !moving.adding_replicas.is_empty() || !moving.removing_replicas.is_empty()
        })
        .map(|(partition, _)| partition)
        .collect();

    let names = moving
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",");

    if options.is_dry_run {
        let what = if moving.is_empty() {
            "No reassignment".to_owned()
        } else {
            format!("The reassignment of {names}")
        };
        print_status(session, &format!("{what} would be cancelled."))?;
        return Ok(Exit::SUCCESS);
    }

    if !moving.is_empty() && !session.confirm(&format!("Stop moving {names}?"), false)? {
        return Ok(Exit::FAILURE);
    }

    if moving.is_empty() {
        print_status(
            session,
            "None of the specified partition reassignments are active.",
        )?;
    } else {
        let results = admin
            .alter_partition_reassignments(
                &moving
                    .iter()
                    .map(|partition| (partition.clone(), None))
                    .collect::<BTreeMap<_, _>>(),
            )
            .await;

        let plural = |count: usize| if count == 1 { "" } else { "s" };
        let failed: Vec<String> = results
            .iter()
            .filter_map(|(partition, result)| {
                Some(format!(
                    "{partition}: {}",
                    super::message(result.as_ref().err()?)
                ))
            })
            .collect();

        if !failed.is_empty() {
            let text = format!(
                "Error cancelling partition reassignment{} for:",
                plural(failed.len())
            );
            return Err(TerseError::new(text, failed).into());
        }

        print_status(
            session,
            &format!(
                "Successfully cancelled partition reassignment{} for: {names}",
                plural(moving.len())
            ),
        )?;
    }

    // A move between directories is cancelled by moving the replica to its current directory.
    let active = |(replica, state)| match state {
        LogDirState::Active { current, .. } => Some((replica, current)),
        _ => None,
    };
    let (targets, exit) = live_broker_log_dirs(session, admin, plan).await?;
    let moving: LogDirs = log_dir_states(admin, &targets)
        .await?
        .into_iter()
        .filter_map(active)
        .collect::<BTreeMap<_, _>>();

    if !moving.is_empty() {
        super::execute::move_log_dirs(session, admin, moving, options.timeout_ms).await?;
    } else if session.format() == Format::Plain {
        // Kafka's tool prints no newline after this message.
        write!(
            session.out,
            "None of the specified partition moves are active."
        )?;
    }

    if !options.preserve_throttles {
        throttles::clear(session, admin, &plan.partitions).await?;
    }

    Ok(exit)
}
