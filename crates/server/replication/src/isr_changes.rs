//! Sends pending ISR changes to the controller in batches, one AlterPartition request at a time.
//! Source: `AlterPartitionManager`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_log::metadata::image::LeaderRecoveryState;
use ottla_log::storage::stall_ended;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_partition_request::{
    BrokerState, PartitionData, TopicData,
};
use ottla_wire::protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, alter_partition_response,
};
use tokio::time::MissedTickBehavior;
use tracing::{debug, warn};

use super::host::Host;
use super::leader::IsrChange;
use super::partition::{AcceptedIsr, Partition};
use super::replicas::Replicas;
use super::stall_bypass::{self, BypassableWork};

/// The backoff after a top-level AlterPartition error.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const CATCH_UP_AFTER_STALL: Duration = Duration::from_secs(5);

/// Sends ISR changes and checks for lagging followers until cancelled. `alter_partition` must set
/// the broker epoch and send the request to the active controller.
pub async fn run<R>(replicas: &Replicas, alter_partition: impl Fn(AlterPartitionRequest) -> R)
where
    R: Future<Output = AlterPartitionResponse>,
{
    let host = replicas.host();
    let mut check = tokio::time::interval(Duration::from_millis((host.max_lag_ms / 2).max(1)));
    check.set_missed_tick_behavior(MissedTickBehavior::Delay);

    let mut is_postponed = false;
    loop {
        tokio::select! {
            biased;
            () = host.wait_for_isr_change() => {}
            // Followers could not fetch during the stall, so they get time to catch up. Only once
            // per check, or frequent stalls would keep a dead follower in the ISR.
            () = stall_ended(), if !is_postponed => {
                check.reset_after(CATCH_UP_AFTER_STALL);
                is_postponed = true;
            }
            _ = check.tick() => {
                is_postponed = false;
                shrink_isrs(replicas);
            }
        }

        let changes = pending_changes(replicas);
        if changes.is_empty() {
            continue;
        }

        let response = alter_partition(request(host.broker_id, &changes)).await;
        if apply_response(host, &changes, &response) {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// The ISR changes in one AlterPartition request.
type Changes = Vec<(Arc<Partition>, IsrChange)>;

/// Applies the controller's response. Returns whether some changes need a retry after backoff.
fn apply_response(host: &Arc<Host>, changes: &Changes, response: &AlterPartitionResponse) -> bool {
    let error = ErrorCode::from_code(response.error_code);
    let results = response.topics.iter().flat_map(|topic| &topic.partitions);
    let applied = results
        .filter(|result| error == ErrorCode::None && result.error_code == ErrorCode::None.code())
        .count();
    host.counters.failed_isr_updates.fetch_add(
        changes.len().saturating_sub(applied) as u64,
        Ordering::Relaxed,
    );

    if error != ErrorCode::None {
        debug!(
            "the controller refused to change {} partitions: {}",
            changes.len(),
            error.name()
        );
        for (partition, _) in changes {
            host.request_isr_change(partition.topic_partition());
        }
        return true;
    }

    let results = changes.iter().map(|(partition, change)| {
        let result = find_partition_result(response, partition);
        (Arc::clone(partition), (change.clone(), result))
    });
    let to_retry = for_each_partition(host, results, |partition, (change, result)| {
        let needs_retry = match result {
            Some(result) => partition.end_isr_change(change, result.clone()),
            None => true,
        };
        needs_retry.then(|| Arc::clone(partition))
    });

    if let Some(first) = to_retry.first() {
        warn!(
            partitions = to_retry.len(),
            first = %first.topic_partition(),
            "the controller did not apply some ISR changes, retrying"
        );
    }
    for partition in &to_retry {
        host.request_isr_change(partition.topic_partition());
    }

    !to_retry.is_empty()
}

fn pending_changes(replicas: &Replicas) -> Changes {
    let names = replicas.host().take_isr_changes().into_iter();
    let partitions = names
        .filter_map(|name| replicas.partition(&name.topic, name.partition).ok())
        .map(|partition| (partition, ()));
    for_each_partition(replicas.host(), partitions, |partition, ()| {
        Some((Arc::clone(partition), partition.pending_isr_change()?))
    })
}

fn shrink_isrs(replicas: &Replicas) {
    let lagging = replicas
        .take_lagging()
        .into_iter()
        .map(|partition| (partition, ()));
    for_each_partition(replicas.host(), lagging, |partition, ()| {
        partition.maybe_shrink_isr();
        None::<()>
    });
}

/// Runs `work` on each partition, deferring those on stalled disks. Their followers lag only
/// because of the leader's disk, so they must stay eligible for election.
fn for_each_partition<A: Send + Sync + 'static, T: Send + 'static>(
    host: &Arc<Host>,
    partitions: impl Iterator<Item = (Arc<Partition>, A)>,
    work: fn(&Arc<Partition>, &A) -> Option<T>,
) -> Vec<T> {
    let host = Arc::clone(host);
    let outputs = stall_bypass::run_all(PartitionWork { host, work }, partitions.collect());
    outputs.into_iter().flatten().collect()
}

struct PartitionWork<A, T> {
    host: Arc<Host>,
    work: fn(&Arc<Partition>, &A) -> Option<T>,
}

impl<A: Send + Sync + 'static, T: Send + 'static> BypassableWork for PartitionWork<A, T> {
    type Item = (Arc<Partition>, A);
    type Output = Option<T>;

    fn run(&self, (partition, argument): &Self::Item) -> Option<T> {
        if partition.is_stalled() {
            self.host.defer_partition(partition.topic_partition());
            return None;
        }
        (self.work)(partition, argument)
    }

    fn finish_abandoned(&self, (partition, _): &Self::Item) {
        self.host.defer_partition(partition.topic_partition());
    }
}

/// Returns the request for `changes`, without this broker's epoch.
fn request(broker_id: i32, changes: &Changes) -> AlterPartitionRequest {
    let mut request = AlterPartitionRequest {
        broker_id,
        ..Default::default()
    };
    for (partition, change) in changes {
        let topic_id = partition.topic_id();
        if request
            .topics
            .last()
            .is_none_or(|topic| topic.topic_id != topic_id)
        {
            request.topics.push(TopicData {
                topic_id,
                ..Default::default()
            });
        }
        let Some(topic) = request.topics.last_mut() else {
            continue;
        };

        let member = |&(broker_id, broker_epoch): &(i32, i64)| BrokerState {
            broker_id,
            broker_epoch,
            ..Default::default()
        };
        topic.partitions.push(PartitionData {
            partition_index: partition.topic_partition().partition,
            leader_epoch: change.leader_epoch,
            new_isr_with_epochs: change.isr.iter().map(member).collect(),
            // Always RECOVERED: an uncleanly elected leader needs no recovery once it leads.
            leader_recovery_state: LeaderRecoveryState::Recovered.code(),
            partition_epoch: change.partition_epoch,
            ..Default::default()
        });
    }

    request
}

fn find_partition_result(
    response: &AlterPartitionResponse,
    partition: &Partition,
) -> Option<Result<AcceptedIsr, ErrorCode>> {
    let topic = response
        .topics
        .iter()
        .find(|topic| topic.topic_id == partition.topic_id())?;
    let found = topic
        .partitions
        .iter()
        .find(|result| result.partition_index == partition.topic_partition().partition)?;
    Some(to_accepted_isr(found))
}

fn to_accepted_isr(
    data: &alter_partition_response::PartitionData,
) -> Result<AcceptedIsr, ErrorCode> {
    match ErrorCode::from_code(data.error_code) {
        ErrorCode::None => Ok(AcceptedIsr {
            isr: data.isr.clone(),
            leader_epoch: data.leader_epoch,
            partition_epoch: data.partition_epoch,
            leader_recovery_state: LeaderRecoveryState::from_code(data.leader_recovery_state)
                .ok_or(ErrorCode::UnknownServerError)?,
        }),
        error => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_log::metadata::image::PartitionRegistration;
    use ottla_wire::common::clock::SystemClock;
    use ottla_wire::common::topic_partition::TopicPartition;
    use ottla_wire::common::uuid::Uuid;

    #[test]
    fn a_change_that_the_controller_has_not_made_is_counted() {
        let host = Arc::new(Host::new(1, SystemClock::shared(), 1000));
        let topic_id = Uuid::from_u128(1000);

        let registration = PartitionRegistration {
            replicas: vec![1, 2],
            directories: Vec::new(),
            isr: vec![1, 2],
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            leader: 1,
            leader_recovery_state: LeaderRecoveryState::Recovered,
            leader_epoch: 0,
            partition_epoch: 0,
        };

        let partition = Arc::new(Partition::new(
            &host,
            TopicPartition::new("t", 0),
            topic_id,
            Arc::new(registration),
            None,
        ));

        let changes: Changes = vec![(
            partition,
            IsrChange {
                leader_epoch: 0,
                partition_epoch: 0,
                isr: vec![(1, -1)],
            },
        )];

        let failed_after = |of_request: ErrorCode, of_partition: ErrorCode| {
            let partitions = vec![alter_partition_response::PartitionData {
                error_code: of_partition.code(),
                ..Default::default()
            }];
            let topics = vec![alter_partition_response::TopicData {
                topic_id,
                partitions,
                ..Default::default()
            }];

            apply_response(
                &host,
                &changes,
                &AlterPartitionResponse {
                    error_code: of_request.code(),
                    topics,
                    ..Default::default()
                },
            );

            host.counters.failed_isr_updates.load(Ordering::Relaxed)
        };

        assert_eq!(failed_after(ErrorCode::None, ErrorCode::None), 0);
        assert_eq!(
            failed_after(ErrorCode::None, ErrorCode::IneligibleReplica),
            1
        );
        assert_eq!(failed_after(ErrorCode::NotController, ErrorCode::None), 2);
    }
}
