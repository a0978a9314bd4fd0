//! Runs `--execute`, which starts the moves of a plan.
//!
//! Source: `ReassignPartitionsCommand.executeAssignment`, `executeMoves`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception;
use ottla_cli::output::{Elide, Format, Table, TableCell, number, print_json, text};
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, TopicPartitionReplica};
use ottla_client_core::{ApiError, ClientError};
use ottla_operations::brokers::RegisteredBrokers;
use ottla_operations::reassignment::format_ids;
use ottla_operations::reassignment::guard;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::plan::{self, LogDirs, Plan};
use super::{TerseError, message, print_status, throttles};
use crate::moves::disks::Disks;
use crate::moves::summary::Summary;
use crate::moves::{Assignment, warn_of_stalls};

/// The retry delay for a log directory move while the broker does not have the replica yet.
const RETRY_DELAY: Duration = Duration::from_millis(100);

const IN_PROGRESS_MESSAGE: &str = "Cannot execute because there is an existing partition \
                                   assignment.  Use --additional to override this and create a new \
                                   partition assignment in addition to the existing one. The \
                                   --additional flag can also be used to change the throttle by \
                                   resubmitting the current reassignment.";

const RUN_VERIFY_WARNING: &str = "Warning: You must run --verify periodically, until the \
                                  reassignment completes, to ensure the throttle is removed.";

pub(super) struct ExecuteOptions {
    pub(super) is_additional: bool,
    /// The inter-broker throttle in bytes per second. Negative means unthrottled.
    pub(super) throttle: i64,
    /// The throttle for log directory moves, in bytes per second.
    pub(super) log_dirs_throttle: i64,
    pub(super) timeout_ms: u64,
    pub(super) allows_factor_change: bool,
    pub(super) is_dry_run: bool,
    /// Whether the plan comes from flags, which Kafka's tool does not support.
    pub(super) is_by_flags: bool,
}

/// Returns the current replicas of partitions, or an error if a topic or partition does not exist.
pub(super) async fn current_assignment(
    session: &Session,
    admin: &Admin,
    partitions: BTreeSet<&TopicPartition>,
) -> anyhow::Result<Assignment> {
    let topics: BTreeSet<&String> = partitions
        .iter()
        .map(|partition| &partition.topic)
        .collect();
    let topics: Vec<String> = topics.into_iter().cloned().collect();
    let described = fetch_assignment(session, admin, &topics).await?;
    let missing: Vec<String> = partitions
        .iter()
        .filter(|partition| !described.contains_key(**partition))
        .map(ToString::to_string)
        .collect();

    if !missing.is_empty() {
        let text = format!("Unable to find partition: {}", missing.join(", "));
        return Err(java_exception::wrap_future_error(
            ApiError::new(ErrorCode::UnknownTopicOrPartition, Some(text)).into(),
        ));
    }

    Ok(described
        .into_iter()
        .filter(|(partition, _)| partitions.contains(partition))
        .collect::<BTreeMap<_, _>>())
}

/// Returns the current replicas of all partitions of these topics.
pub(super) async fn fetch_assignment(
    session: &Session,
    admin: &Admin,
    topics: &[String],
) -> anyhow::Result<Assignment> {
    let mut assignment = Assignment::new();
    for (topic, description) in session
        .with_progress("Describing topics", admin.describe_topics(topics))
        .await
    {
        let description =
            description.map_err(|error| match error.is(ErrorCode::UnknownTopicOrPartition) {
                true => ApiError::new(
                    ErrorCode::UnknownTopicOrPartition,
                    Some(format!("Topic {topic} not found.")),
                )
                .into(),
                false => error,
            });

        let partitions = description
            .map_err(java_exception::wrap_future_error)?
            .partitions;
        assignment.extend(partitions.into_iter().map(|info| {
            (
                TopicPartition::new(topic.clone(), info.partition),
                info.replicas,
            )
        }));
    }

    Ok(assignment)
}

/// Returns the directories of the replicas on brokers that are running.
pub(super) async fn log_dirs(admin: &Admin, assignment: &Assignment) -> anyhow::Result<LogDirs> {
    let live = admin.cluster().metadata();
    let replicas = assignment.iter().flat_map(|(partition, brokers)| {
        brokers
            .iter()
            .map(move |broker| plan::replica(partition, *broker))
    });
    let replicas: Vec<TopicPartitionReplica> = replicas
        .filter(|replica| live.brokers.contains_key(&replica.broker_id))
        .collect();
    if replicas.is_empty() {
        return Ok(LogDirs::new());
    }

    let mut log_dirs = LogDirs::new();
    for (replica, info) in admin.describe_replica_log_dirs(&replicas).await {
        if let Some(path) = info
            .map_err(java_exception::wrap_future_error)?
            .current_log_dir
        {
            log_dirs.insert(replica, path);
        }
    }

    Ok(log_dirs)
}

/// Starts the moves. Returns the exit code, and whether there are moves to watch. `disks` is the
/// disk usage used for planning, unless the plan comes from a file.
pub(super) async fn run(
    session: &mut Session,
    admin: &Admin,
    plan: &Plan,
    execution: &ExecuteOptions,
    disks: Option<Disks>,
) -> anyhow::Result<(Exit, bool)> {
    let proposed = plan.checked()?;
    let under_way = admin
        .list_partition_reassignments(None)
        .await
        .map_err(java_exception::wrap_future_error)?;

    if !execution.is_additional && !under_way.is_empty() {
        return Err(in_progress_error(session, under_way.keys()));
    }

    let registered = RegisteredBrokers::fetch(admin)
        .await
        .map_err(java_exception::wrap_future_error)?;
    let running = registered.running();
    let is_known = |id: i32| running.contains(&id) || (registered.is_down(id) && !session.compat());

    if let Some(unknown) = proposed
        .values()
        .flatten()
        .find(|broker| !is_known(**broker))
    {
        return Err(Failure::new(format!("Unknown broker id {unknown}")).into());
    }

    let current = current_assignment(session, admin, proposed.keys().collect()).await?;
    if !session.compat() {
        check_brokers_online(&registered, plan, &proposed, &current)?;
        check(admin, plan, &proposed, &current, execution).await?;
        let moving = proposed
            .iter()
            .filter(|(partition, replicas)| current.get(*partition) != Some(*replicas))
            .count();

        if execution.is_dry_run {
            print_moves(session, &current, &proposed)?;
            session.out.flush()?;
        }

        if moving > 0 && (session.terminals.stderr || execution.is_by_flags || execution.is_dry_run)
        {
            let disks = match disks {
                Some(disks) => disks,
                None => Disks::read(session, admin, &registered).await,
            };
            summarize(session, admin, &current, &proposed, &disks, execution).await?;
        }

        if execution.is_dry_run {
            return Ok((Exit::SUCCESS, false));
        }

        if moving > 0
            && !session.confirm(&format!("Move {moving} partitions?"), execution.is_by_flags)?
        {
            return Ok((Exit::FAILURE, false));
        }
    }

    let rollback = plan::plan_json(&current, &log_dirs(admin, &current).await?);
    if session.format() != Format::Json {
        let text = ottla_cli::java_json::text(&rollback);
        writeln!(
            session.out,
            "Current partition replica assignment\n\n{text}\n"
        )?;
        writeln!(
            session.out,
            "Save this to use as the --reassignment-json-file option during rollback"
        )?;
    }

    if execution.throttle >= 0 || execution.log_dirs_throttle >= 0 {
        print_status(session, RUN_VERIFY_WARNING)?;
        if execution.throttle >= 0 {
            throttles::set_inter_broker(
                session,
                admin,
                &under_way,
                &proposed,
                &current,
                execution.throttle,
            )
            .await?;
        }

        if execution.log_dirs_throttle >= 0 {
            let brokers = plan
                .log_dirs
                .keys()
                .map(|replica| replica.broker_id)
                .collect();
            throttles::set_between_log_dirs(session, admin, &brokers, execution.log_dirs_throttle)
                .await?;
        }
    }

    let targets = proposed
        .iter()
        .map(|(partition, replicas)| (partition.clone(), Some(replicas.clone())))
        .collect::<BTreeMap<_, _>>();
    let results = admin
        .alter_partition_reassignments_with(&targets, execution.allows_factor_change)
        .await;
    let started: Vec<String> = results
        .iter()
        .filter(|(_, result)| result.is_ok())
        .map(|(partition, _)| partition.to_string())
        .collect();
    let failed: Vec<(&TopicPartition, &ClientError)> = results
        .iter()
        .filter_map(|(partition, result)| Some((partition, result.as_ref().err()?)))
        .collect();

    if session.format() == Format::Json {
        let to_json = |(partition, error): &(&TopicPartition, &ClientError)| {
            json!({
                "partition": partition.to_string(),
                "error": message(error),
            })
        };
        let failed: Vec<Value> = failed.iter().map(to_json).collect();
        let result = json!({"rollback": rollback, "started": started, "failed": failed});
        print_json(session, &result)?;
    }

    if !failed.is_empty() {
        let lines: Vec<String> = failed
            .iter()
            .map(|(partition, error)| format!("{partition}: {}", message(error)))
            .collect();
        if session.compat() {
            return Err(TerseError::new("Error reassigning partition(s):", lines).into());
        }
        return Ok((report_partial(session, &started, lines, execution), false));
    }

    let plural = if proposed.len() == 1 { "" } else { "s" };
    print_status(
        session,
        &format!(
            "Successfully started partition reassignment{plural} for {}",
            started.join(",")
        ),
    )?;

    if !plan.log_dirs.is_empty() {
        move_log_dirs(session, admin, plan.log_dirs.clone(), execution.timeout_ms).await?;
    }

    Ok((Exit::SUCCESS, true))
}

/// Returns the error for a plan that must wait for the reassignments of these partitions.
fn in_progress_error<'a>(
    session: &Session,
    partitions: impl ExactSizeIterator<Item = &'a TopicPartition>,
) -> anyhow::Error {
    const MAX_NAMES: usize = 5;
    if session.compat() {
        return TerseError::new(IN_PROGRESS_MESSAGE, Vec::new()).into();
    }

    let more = if partitions.len() > MAX_NAMES {
        " and others"
    } else {
        ""
    };
    let names: Vec<String> = partitions
        .take(MAX_NAMES)
        .map(ToString::to_string)
        .collect();
    let names = names.join(", ");

    Failure::new(format!(
        "reassignments are already in progress for {names}{more}"
    ))
    .advise(
        "use --list to see them, or --additional to start this plan anyway or change their \
             throttle",
    )
    .into()
}

/// Says on standard error what the moves will copy, and what could stall them.
async fn summarize(
    session: &mut Session,
    admin: &Admin,
    current: &Assignment,
    proposed: &Assignment,
    disks: &Disks,
    execution: &ExecuteOptions,
) -> anyhow::Result<()> {
    let summary = Summary::new(
        current,
        proposed,
        disks,
        u64::try_from(execution.throttle).ok(),
    );

    if !execution.is_dry_run && !session.quiet() {
        let table = summary
            .moves_report()
            .table()
            .render(session.width(), false);
        writeln!(session.err, "{table}")?;
    }

    summary.announce(session)?;
    summary.warn(session, disks);
    warn_of_stalls(session, admin, &summary.moves).await;
    Ok(())
}

/// After a partial failure, reports which moves started and how to continue.
fn report_partial(
    session: &mut Session,
    started: &[String],
    failed: Vec<String>,
    execution: &ExecuteOptions,
) -> Exit {
    let mut exit = Exit::FAILURE;
    let failed_count = failed.len();
    for line in failed {
        exit = session.report(&anyhow::Error::msg(line));
    }
    if started.is_empty() {
        session.warn("nothing was moved");
    } else {
        let started_names = started.join(",");
        session.warn(format_args!(
            "{} partitions are being moved: {started_names}; {failed_count} are not",
            started.len()
        ));
        session.warn("fix the plan and run it again with --additional, or roll back with --cancel");
    }
    // A negative rate means no throttle.
    if execution.throttle >= 0 || execution.log_dirs_throttle >= 0 {
        session.warn("the throttles are set; run --verify after the moves finish to remove them");
    }
    exit
}

fn check_brokers_online(
    registered: &RegisteredBrokers,
    plan: &Plan,
    proposed: &Assignment,
    current: &Assignment,
) -> Result<(), Failure> {
    for (partition, replicas) in proposed {
        guard::check_targets(
            registered,
            current
                .get(partition)
                .map(Vec::as_slice)
                .unwrap_or_default(),
            replicas,
        )?;
    }
    plan.log_dirs
        .keys()
        .try_for_each(|replica| registered.check(replica.broker_id))
}

/// Validates the plan up front, so that it does not fail after some moves have started.
async fn check(
    admin: &Admin,
    plan: &Plan,
    proposed: &Assignment,
    current: &Assignment,
    execution: &ExecuteOptions,
) -> anyhow::Result<()> {
    if !execution.allows_factor_change {
        let changed = proposed.iter().find(|(partition, replicas)| {
            current
                .get(*partition)
                .is_some_and(|assigned| assigned.len() != replicas.len())
        });

        if let Some((partition, replicas)) = changed {
            let old = current.get(partition).map_or(0, Vec::len);
            let new = replicas.len();
            let failure = Failure::new(format!(
                "the plan changes the replication factor of {partition} from {old} to {new}"
            ));
            return Err(failure
                .advise("remove --disallow-replication-factor-change to allow that")
                .into());
        }
    }

    let brokers: BTreeSet<i32> = plan
        .log_dirs
        .keys()
        .map(|replica| replica.broker_id)
        .collect();
    if brokers.is_empty() {
        return Ok(());
    }

    let brokers: Vec<i32> = brokers.into_iter().collect();
    let described = admin.describe_log_dirs(&brokers, Some(&[])).await;
    for (replica, path) in &plan.log_dirs {
        let Some(Ok(directories)) = described.get(&replica.broker_id) else {
            continue;
        };
        if !directories.is_empty() && !directories.contains_key(path) {
            let known: Vec<&str> = directories.keys().map(String::as_str).collect();
            let failure = Failure::new(format!(
                "broker {} has no log directory {path}",
                replica.broker_id
            ));
            return Err(failure
                .advise(format!("it has {}", known.join(", ")))
                .into());
        }
    }

    Ok(())
}

/// Sends AlterReplicaLogDirs, retrying until all moves have started. Retries are needed because a
/// reassigned replica may not exist on its new broker yet.
pub(super) async fn move_log_dirs(
    session: &mut Session,
    admin: &Admin,
    mut pending: LogDirs,
    timeout_ms: u64,
) -> anyhow::Result<()> {
    let started = Instant::now();
    loop {
        let results = admin.alter_replica_log_dirs(&pending).await;
        let mut begun = Vec::new();
        for (replica, result) in results {
            match result {
                Ok(()) => begun.push(replica),
                Err(error) if error.is(ErrorCode::ReplicaNotAvailable) => {}
                Err(error) => {
                    let name = format!("{}-{}", replica.topic_partition, replica.broker_id);
                    let failure = Failure::new(format!("Failed to alter dir for {name}"));
                    return Err(match session.compat() {
                        true => failure,
                        false => failure.advise(error.to_string()),
                    }
                    .into());
                }
            }
        }

        begun.sort_by(|a, b| {
            (a.broker_id, &a.topic_partition).cmp(&(b.broker_id, &b.topic_partition))
        });

        for replica in begun {
            let TopicPartitionReplica {
                topic_partition: partition,
                broker_id: broker,
            } = &replica;
            let path = pending.remove(&replica).unwrap_or_default();
            print_status(
                session,
                &format!(
                    "Successfully started moving log directory to {path} for replica {partition} \
                     with broker {broker} "
                ),
            )?;
        }

        if pending.is_empty() {
            return Ok(());
        }

        if started.elapsed() >= Duration::from_millis(timeout_ms) {
            let plural = if pending.len() == 1 { "" } else { "s" };
            let names: Vec<String> = pending
                .keys()
                .map(|replica| format!("{}-{}", replica.topic_partition, replica.broker_id))
                .collect();
            let text = format!(
                "Timed out before log directory move{plural} could be started for: {}",
                names.join(",")
            );
            if session.compat() {
                return Err(TerseError::new(text, Vec::new()).into());
            }

            let advice = "the moves between brokers continue; run the plan again with --additional \
                          when --verify reports them complete";
            return Err(Failure::new(text).advise(advice).into());
        }

        tokio::time::sleep(RETRY_DELAY).await;
    }
}

fn moves_table(current: &Assignment, proposed: &Assignment) -> Table {
    let mut table = Table::new([
        text("TOPIC").cut(Elide::Middle),
        number("PARTITION").or("PART"),
        text("REPLICAS"),
        text("NEW-REPLICAS"),
    ]);

    for (partition, replicas) in proposed {
        let now = current
            .get(partition)
            .map(Vec::as_slice)
            .unwrap_or_default();
        if now != replicas.as_slice() {
            table.row([
                TableCell::from(&partition.topic),
                partition.partition.into(),
                format_ids(now).into(),
                format_ids(replicas).into(),
            ]);
        }
    }

    table
}

fn print_moves(
    session: &mut Session,
    current: &Assignment,
    proposed: &Assignment,
) -> anyhow::Result<()> {
    match session.format() {
        Format::Json => print_json(session, &plan::plan_json(proposed, &BTreeMap::new()))?,
        _ => moves_table(current, proposed).print(session)?,
    }
    Ok(())
}
