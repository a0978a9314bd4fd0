//! Detects and diagnoses stalls.
//!
//! Clients retry silently for minutes, so each wait has a watchdog, and end offsets are polled.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::admin::OffsetSpec;
use ottla_client_core::cluster::{AutoCreate, Topics};
use ottla_client_core::{Admin, ClientError, ErrorCode, TopicPartition};
use ottla_wire::protocol::messages::metadata_response::MetadataResponseTopic;
use tokio::time::{Instant, sleep, timeout};

use super::application::{Application, Mode};
use super::config::isolation_of;
use super::fault::client_error;
use super::stalls::{TASK_STALL_TIME, WRITE_STALL_TIME};
use super::status::{StreamsState, TaskId, TaskRole, TaskStatus};
use crate::error::StreamsError;

/// The interval and timeout for diagnosing a blocked write.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The polling interval and timeout for the inputs' end offsets.
const END_OFFSETS_INTERVAL: Duration = Duration::from_secs(5);
const END_OFFSETS_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs a write or commit, reporting a stall if it is slow. Fails fast if an output topic is
/// deleted, instead of letting the producer wait for `delivery.timeout.ms`.
pub(super) async fn with_stall_detection<T>(
    app: &Application,
    thread: usize,
    what: &str,
    work: impl Future<Output = Result<T, StreamsError>>,
) -> Result<T, StreamsError> {
    let mut reported = None;
    let outcome = tokio::select! {
        biased;
        outcome = work => outcome,
        deleted = watch_write(app, thread, what, &mut reported) => Err(deleted),
    };
    if reported.is_some() {
        app.status().stalls.of_threads.remove(&thread);
        if outcome.is_ok() {
            tracing::info!(
                application = app.id,
                thread,
                "{what} completed after a stall"
            );
        }
    }
    outcome
}

/// Diagnoses a slow write; returns only on topic deletion. `reported` is the last logged cause.
async fn watch_write(
    app: &Application,
    thread: usize,
    what: &str,
    reported: &mut Option<String>,
) -> StreamsError {
    let began = Instant::now();
    loop {
        sleep(PROBE_INTERVAL).await;
        let cause = match Box::pin(diagnose_outputs(app, thread)).await {
            Ok(cause) => cause,
            Err(deleted) => return deleted,
        };
        if began.elapsed() >= WRITE_STALL_TIME && reported.as_ref() != Some(&cause) {
            let stall = format!(
                "{what} has been waiting for more than {} s: {cause}",
                WRITE_STALL_TIME.as_secs()
            );
            tracing::warn!(application = app.id, thread, "{stall}");
            app.status().stalls.of_threads.insert(thread, stall);
            *reported = Some(cause);
        }
    }
}

/// Diagnoses a thread's output topics from broker metadata. Fails if one was deleted.
async fn diagnose_outputs(app: &Application, thread: usize) -> Result<String, StreamsError> {
    let outputs = app
        .status()
        .stalls
        .outputs
        .get(&thread)
        .cloned()
        .unwrap_or_default();

    let names = Vec::from_iter(outputs.keys().cloned());
    let response = match timeout(
        PROBE_TIMEOUT,
        app.cluster
            .refresh(Topics::Named(&names), AutoCreate::Never),
    )
    .await
    {
        Ok(Ok(response)) => response,
        Ok(Err(error)) => return Ok(client_error("no broker answers", &error).to_string()),
        Err(_) => return Ok("no broker answers".to_owned()),
    };

    let mut cause = None;
    for topic in &response.topics {
        let Some((name, known_id)) = topic
            .name
            .as_ref()
            .and_then(|name| outputs.get_key_value(name))
        else {
            continue;
        };

        let is_gone = match ErrorCode::from_code(topic.error_code) {
            ErrorCode::None => *known_id != Some(topic.topic_id),
            code => code == ErrorCode::UnknownTopicOrPartition,
        };
        if is_gone && known_id.is_some() {
            return Err(StreamsError::Unavailable(format!(
                "the topic {name} was deleted"
            )));
        }
        cause = cause.or_else(|| topic_problem(name, topic));
    }

    Ok(cause.unwrap_or_else(|| match names.is_empty() {
        true => "it waits for a coordinator or for map_async".to_owned(),
        false => format!(
            "it waits for a coordinator, for map_async, or for the leaders of {}",
            names.join(", ")
        ),
    }))
}

/// Returns a likely reason why the topic is not accepting writes.
fn topic_problem(name: &str, topic: &MetadataResponseTopic) -> Option<String> {
    match ErrorCode::from_code(topic.error_code) {
        ErrorCode::None => {}
        ErrorCode::UnknownTopicOrPartition => {
            return Some(format!("the topic {name} does not exist"));
        }
        code => {
            return Some(format!(
                "the topic {name} cannot be used: {}",
                code.message()
            ));
        }
    }

    if let Some(partition) = topic
        .partitions
        .iter()
        .find(|partition| partition.leader_id < 0)
    {
        return Some(format!(
            "{name}-{} has no leader",
            partition.partition_index
        ));
    }

    let partition = topic
        .partitions
        .iter()
        .find(|partition| partition.isr_nodes.len() < partition.replica_nodes.len())?;
    let in_sync = partition.isr_nodes.len();
    let replicas = partition.replica_nodes.len();
    Some(format!(
        "{name}-{} has only {in_sync} of its {replicas} replicas in sync",
        partition.partition_index
    ))
}

/// Polls the inputs' end offsets, and reports lagging tasks that make no progress.
pub(super) async fn watch_inputs(app: Arc<Application>) {
    if app.mode == Mode::UntilEnd {
        return;
    }
    let mut tracker = StallTracker::default();
    let mut unassigned_since = None;
    let idle = Duration::from_millis(app.settings.max_task_idle_ms.max(0).unsigned_abs());
    let threshold = (TASK_STALL_TIME + app.config.commit_interval).saturating_add(idle);
    loop {
        sleep(END_OFFSETS_INTERVAL).await;
        let listing_error = refresh_end_offsets(&app)
            .await
            .err()
            .map(|error| error.to_string());

        let is_unassigned = *app.state.borrow() == StreamsState::Rebalancing;
        unassigned_since = is_unassigned.then(|| unassigned_since.unwrap_or_else(Instant::now));
        let unassigned = unassigned_since
            .filter(|since| since.elapsed() >= TASK_STALL_TIME)
            .map(|_| {
                let warning = app
                    .status()
                    .stalls
                    .group_warning
                    .as_ref()
                    .map(|warning| format!(": {warning}"))
                    .unwrap_or_default();
                format!(
                    "the group has given a thread no assignment for {} s{warning}",
                    TASK_STALL_TIME.as_secs()
                )
            });

        let mut tasks = app.status().tasks(true);
        tasks.retain(|task| should_advance(&app, task));
        let stuck = tracker
            .find_stalled_task(&tasks, Instant::now(), threshold)
            .map(|task| {
                let verb = if task.role == TaskRole::Restoring {
                    "restored"
                } else {
                    "committed"
                };
                let behind = Vec::from_iter(
                    task.inputs
                        .iter()
                        .filter(|input| input.offset < input.end_offset)
                        .map(|input| input.topic.as_str()),
                );
                format!(
                    "the task {} has {verb} nothing for {} s, although it is behind in {}",
                    task.id,
                    threshold.as_secs(),
                    behind.join(", ")
                )
            });

        let stall = listing_error.or(unassigned).or(stuck);
        let before = std::mem::replace(&mut app.status().stalls.of_inputs, stall.clone());
        match stall {
            Some(stall) if before.as_ref() != Some(&stall) => {
                tracing::warn!(application = app.id, "no progress: {stall}")
            }
            None if before.is_some() => {
                tracing::info!(application = app.id, "processing resumed after a stall")
            }
            _ => {}
        }
    }
}

/// Returns whether a lagging task is currently expected to make progress.
fn should_advance(app: &Application, task: &TaskStatus) -> bool {
    match task.role {
        TaskRole::Restoring | TaskRole::Global => true,
        TaskRole::Standby => false,
        // Groupless tasks are exempt, since in-memory queues may apply backpressure.
        TaskRole::Active => app.mode == Mode::Grouped && app.may_process(),
    }
}

/// Fetches the end offsets of the tasks' inputs. After an error, earlier offsets are kept too.
async fn refresh_end_offsets(app: &Application) -> Result<(), StreamsError> {
    let admin = Admin::new(app.cluster.until(Instant::now() + END_OFFSETS_TIMEOUT));
    let tasks = app.status().tasks(true);
    let mut ends = BTreeMap::new();
    let mut outcome = Ok(());
    for (role, config) in [
        (TaskRole::Active, &app.config.input),
        (TaskRole::Global, &app.config.global),
    ] {
        let mut specs = BTreeMap::new();
        for task in tasks.iter().filter(|task| task.role == role) {
            specs.extend(task.inputs.iter().map(|input| {
                (
                    TopicPartition::new(&input.topic, task.id.partition),
                    OffsetSpec::Latest,
                )
            }));
        }

        if specs.is_empty() {
            continue;
        }

        for (partition, listed) in admin.list_offsets(&specs, isolation_of(config)).await {
            match listed {
                Ok(listed) => drop(ends.insert(partition, listed.offset)),
                Err(error) => outcome = outcome.and(Err(end_offset_error(&partition, error))),
            }
        }
    }

    let known = &mut app.status().ends;
    if outcome.is_ok() {
        known.clear();
    }

    known.extend(ends);
    outcome
}

/// Omits timeout details, which cite the admin client's timeout, not [`END_OFFSETS_TIMEOUT`].
fn end_offset_error(partition: &TopicPartition, error: ClientError) -> StreamsError {
    let what = format!("no broker returned the end offset of {partition}");
    match error {
        ClientError::TimedOut { last: None, .. } => StreamsError::Unavailable(what),
        ClientError::TimedOut {
            last: Some(last), ..
        } => client_error(what, &last),
        error => client_error(what, &error),
    }
}

/// For each lagging task, the sum of its offsets and when that sum last changed.
#[derive(Default)]
struct StallTracker(BTreeMap<TaskId, (i64, Instant)>);

impl StallTracker {
    /// Updates the tracked progress, and returns a task that has been stalled for too long.
    fn find_stalled_task<'a>(
        &mut self,
        tasks: &'a [TaskStatus],
        now: Instant,
        threshold: Duration,
    ) -> Option<&'a TaskStatus> {
        let before = std::mem::take(&mut self.0);
        for task in tasks.iter().filter(|task| task.lag() > 0) {
            let offset_sum = task.inputs.iter().map(|input| input.offset).sum();
            let since = before
                .get(&task.id)
                .filter(|(known, _)| *known == offset_sum)
                .map_or(now, |(_, since)| *since);
            self.0.insert(task.id, (offset_sum, since));
        }
        let (id, _) = self
            .0
            .iter()
            .filter(|(_, (_, since))| now - *since >= threshold)
            .min_by_key(|(_, (_, since))| *since)?;
        tasks.iter().find(|task| task.id == *id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::status::InputStatus;

    #[test]
    fn task_stalls_only_with_lag_and_no_progress() {
        let mut standstills = StallTracker::default();
        let start = Instant::now();
        let mut is_stuck = |seconds: u64, offsets: [i64; 2]| {
            let inputs = offsets
                .map(|offset| InputStatus {
                    topic: "t".to_owned(),
                    offset,
                    end_offset: 9,
                })
                .into();

            let task = TaskStatus {
                id: TaskId::new(0, 0),
                role: TaskRole::Active,
                inputs,
                stream_time: None,
                warnings: Vec::new(),
            };

            standstills
                .find_stalled_task(
                    &[task],
                    start + Duration::from_secs(seconds),
                    TASK_STALL_TIME,
                )
                .is_some()
        };

        let looks = [
            (0, [0, 0]),
            (29, [0, 0]),
            (30, [0, 0]),
            (60, [0, 1]),
            (90, [0, 1]),
            (120, [9, 9]),
            (150, [9, 9]),
        ];
        assert_eq!(
            looks.map(|(seconds, offsets)| is_stuck(seconds, offsets)),
            [false, false, true, false, true, false, false]
        );
    }
}
