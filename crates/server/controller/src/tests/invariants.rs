//! The invariants that every operation of the controller preserves. Each has a function.

use std::collections::BTreeSet;

use ottla_log::metadata::image::Provenance;
use ottla_log::metadata::loader::MetadataLoader;
use ottla_log::metadata::snapshot;

use super::*;
use crate::operation::{Operation, OperationResponse};

/// An operation and its results.
pub(super) struct ExecutedOperation {
    pub(super) operation: Operation,
    pub(super) response: OperationResponse,
    pub(super) records: Vec<VersionedRecord>,
    /// The number of partitions that were counted towards the client's quota.
    pub(super) charged: usize,
    pub(super) before: Arc<MetadataImage>,
    pub(super) after: Arc<MetadataImage>,
}

impl ExecutedOperation {
    pub(super) fn check(&self) {
        refused_operations_write_nothing(self);
        validate_only_writes_nothing(self);
        every_partition_is_charged_to_the_quota(self);
        epochs_rise_with_every_change(self);
        partitions_are_consistent(&self.after);
        only_active_brokers_lead(&self.after);
        names_do_not_collide(&self.after);
    }

    /// Returns whether repeating the operation must change nothing.
    pub(super) fn is_idempotent(&self) -> bool {
        match &self.operation {
            // Each request gets a new block.
            Operation::AllocateProducerIds(_) => false,
            // These operations advance one step at a time. For example, a reassignment that elects
            // a leader is completed only by the next change.
            Operation::AlterPartitionReassignments(_)
            | Operation::BrokerHeartbeat(_)
            | Operation::Periodic(_) => false,
            _ => true,
        }
    }
}

/// Returns a response's error codes: one per item, or one if the whole request failed.
fn error_codes(response: &OperationResponse) -> Vec<i16> {
    use OperationResponse as Response;

    match response {
        Response::AllocateProducerIds(response) => vec![response.error_code],
        Response::AlterClientQuotas(response) => response
            .entries
            .iter()
            .map(|result| result.error_code)
            .collect(),
        Response::AlterConfigs(response) => response
            .responses
            .iter()
            .map(|result| result.error_code)
            .collect(),
        Response::AlterPartition(response) if response.error_code != 0 => vec![response.error_code],
        Response::AlterPartition(response) => {
            // NEW_LEADER_ELECTED counts as success, because the change was applied.
            let code = |code: i16| {
                if code == ErrorCode::NewLeaderElected.code() {
                    0
                } else {
                    code
                }
            };

            response
                .topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .map(|result| code(result.error_code))
                .collect()
        }
        Response::AlterPartitionReassignments(response) => response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|result| result.error_code)
            .collect(),
        Response::AlterUserScramCredentials(response) => response
            .results
            .iter()
            .map(|result| result.error_code)
            .collect(),
        Response::AssignReplicasToDirs(response) if response.error_code != 0 => {
            vec![response.error_code]
        }
        Response::AssignReplicasToDirs(response) => {
            let topics = response
                .directories
                .iter()
                .flat_map(|directory| &directory.topics);
            topics
                .flat_map(|topic| &topic.partitions)
                .map(|result| result.error_code)
                .collect()
        }
        Response::BrokerHeartbeat(response) => vec![response.error_code],
        Response::BrokerRegistration(response) => vec![response.error_code],
        Response::ControllerRegistration(response) => vec![response.error_code],
        Response::CreateAcls(response) => response
            .results
            .iter()
            .map(|result| result.error_code)
            .collect(),
        Response::CreatePartitions(response) => response
            .results
            .iter()
            .map(|result| result.error_code)
            .collect(),
        Response::CreateTopics(response) => response
            .topics
            .iter()
            .map(|result| result.error_code)
            .collect(),
        Response::DeleteAcls(response) => response
            .filter_results
            .iter()
            .map(|result| result.error_code)
            .collect(),
        Response::DeleteTopics(response) => response
            .responses
            .iter()
            .map(|result| result.error_code)
            .collect(),
        Response::ElectLeaders(response) if response.error_code != 0 => vec![response.error_code],
        Response::ElectLeaders(response) => response
            .replica_election_results
            .iter()
            .flat_map(|topic| &topic.partition_result)
            .map(|result| result.error_code)
            .collect(),
        Response::EndSession(code) => vec![code.code()],
        Response::IncrementalAlterConfigs(response) => response
            .responses
            .iter()
            .map(|result| result.error_code)
            .collect(),
        Response::Balance(_) | Response::Periodic(_) | Response::SweepTokens(_) => vec![0],
        Response::UnregisterBroker(response) => vec![response.error_code],
        Response::UnregisterController(response) => vec![response.error_code],
        Response::UpdateFeatures(response) => vec![response.error_code],
        Response::CreateDelegationToken(response) => vec![response.error_code],
        Response::ExpireDelegationToken(response) => vec![response.error_code],
        Response::RenewDelegationToken(response) => vec![response.error_code],
    }
}

fn refused_operations_write_nothing(step: &ExecutedOperation) {
    if error_codes(&step.response).iter().all(|&code| code != 0) {
        assert_eq!(
            step.records,
            [],
            "{:?} was refused: {:?}",
            step.operation,
            step.response
        );
    }
}

fn validate_only_writes_nothing(step: &ExecutedOperation) {
    let validate_only = match &step.operation {
        Operation::AlterClientQuotas(operation) => operation.request.validate_only,
        Operation::AlterConfigs(request) => request.validate_only,
        Operation::CreatePartitions(request) => request.validate_only,
        Operation::CreateTopics(request) => request.validate_only,
        Operation::IncrementalAlterConfigs(request) => request.validate_only,
        Operation::UpdateFeatures(request) => request.validate_only,
        _ => false,
    };
    assert!(
        !validate_only || step.records.is_empty(),
        "{:?} was only to be validated",
        step.operation
    );
}

fn partitions(image: &MetadataImage) -> BTreeSet<(Uuid, i32)> {
    image
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.keys().map(|&index| (topic.id, index)))
        .collect()
}

fn every_partition_is_charged_to_the_quota(step: &ExecutedOperation) {
    if !step.records.is_empty() {
        let changed = partitions(&step.before)
            .symmetric_difference(&partitions(&step.after))
            .count();
        assert_eq!(
            changed, step.charged,
            "partitions that {:?} created or deleted",
            step.operation
        );
    }
}

fn epochs_rise_with_every_change(step: &ExecutedOperation) {
    for topic in step.after.topics.iter() {
        let Some(old) = step.before.topics.topic_by_id(topic.id) else {
            continue;
        };
        for (index, new) in &topic.partitions {
            let Some(old) = old.partitions.get(index) else {
                continue;
            };
            let name = format!("{}-{index}: {old:?} became {new:?}", topic.name);
            assert!(
                new.leader_epoch >= old.leader_epoch && new.partition_epoch >= old.partition_epoch,
                "{name}"
            );
            assert!(
                new == old || new.partition_epoch > old.partition_epoch,
                "{name}"
            );
            assert!(
                new.leader == old.leader || new.leader_epoch > old.leader_epoch,
                "{name}"
            );
        }
    }

    for (id, new) in &step.after.cluster.brokers {
        assert!(
            step.before
                .cluster
                .broker(*id)
                .is_none_or(|old| new.epoch >= old.epoch),
            "the epoch of broker {id} fell"
        );
    }
}

fn partitions_are_consistent(image: &MetadataImage) {
    for topic in image.topics.iter() {
        assert_eq!(
            image.topics.topic_by_id(topic.id).map(|topic| &topic.name),
            Some(&topic.name)
        );
        assert!(
            topic
                .partitions
                .keys()
                .copied()
                .eq(0..topic.partition_count() as i32),
            "{} has gaps",
            topic.name
        );

        for (index, partition) in &topic.partitions {
            let name = format!("{}-{index}: {partition:?}", topic.name);
            let replicas: BTreeSet<i32> = partition.replicas.iter().copied().collect();
            assert!(
                !replicas.is_empty() && replicas.len() == partition.replicas.len(),
                "{name}"
            );
            assert_eq!(
                partition.directories.len(),
                partition.replicas.len(),
                "{name}"
            );
            assert!(
                partition
                    .isr
                    .iter()
                    .chain(&partition.elr)
                    .all(|id| replicas.contains(id)),
                "{name}"
            );
            assert!(
                !partition.isr.iter().any(|id| partition.elr.contains(id)),
                "{name}"
            );
            assert!(
                !partition.has_leader() || partition.isr.contains(&partition.leader),
                "{name}"
            );
            assert!(
                partition
                    .adding_replicas
                    .iter()
                    .chain(&partition.removing_replicas)
                    .all(|id| replicas.contains(id)),
                "{name}"
            );
        }
    }
}

fn only_active_brokers_lead(image: &MetadataImage) {
    for topic in image.topics.iter() {
        for (index, partition) in &topic.partitions {
            let led_by = partition.leader;
            assert!(
                !partition.has_leader() || image.cluster.is_active(led_by),
                "{}-{index} is led by {led_by}",
                topic.name
            );
        }
    }
}

fn names_do_not_collide(image: &MetadataImage) {
    let names: BTreeSet<String> = image
        .topics
        .iter()
        .map(|topic| topic_name::without_dots(&topic.name))
        .collect();
    assert_eq!(names.len(), image.topics.len());
}

/// Checks that replaying `log` (batches with base offsets) yields `image`.
pub(super) fn the_image_is_replay_of_the_log(
    log: &[(i64, Vec<MetadataRecord>)],
    image: &MetadataImage,
) {
    let mut delta = MetadataDelta::new(Arc::default());
    for record in log.iter().flat_map(|(_, records)| records) {
        if !matches!(
            record,
            MetadataRecord::BeginTransaction(_) | MetadataRecord::EndTransaction(_)
        ) {
            delta.replay(record).expect("replayed");
        }
    }
    assert!(
        delta.apply(image.provenance).same_state(image),
        "the log says something else than the image"
    );
}

pub(super) fn a_snapshot_holds_the_whole_image(image: &MetadataImage) {
    let records: Vec<MetadataRecord> = snapshot::records(image)
        .into_iter()
        .map(|record| record.record)
        .collect();
    let mut loader = MetadataLoader::new(Arc::default());
    loader
        .load_snapshot(
            &records,
            Provenance {
                offset: 0,
                epoch: 0,
                timestamp_ms: 0,
            },
        )
        .expect("loaded");
    assert!(
        loader.next().same_state(image),
        "the snapshot says something else than the image"
    );
}
