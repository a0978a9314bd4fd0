//! Sends a plan to the controller in batches, to validate or to execute it.

use std::collections::BTreeMap;

use ottla_cli::propagation::{CommittedChanges, ExpectedTopic};
use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    Admin, AlterConfigOp, ConfigResource, NewPartitions, NewTopic, Results,
};
use ottla_operations::configs::changes::set_or_delete;
use ottla_wire::protocol::error_code::ErrorCode;

use super::file::TopicSpec;
use super::plan::{Action, TopicChange};

/// The metadata record budget per request. It is well below the controller's limit of 10,000
/// (`QuorumController.MAX_RECORDS_PER_USER_OP`), because the controller may add configs.
const RECORDS_PER_REQUEST: usize = 2_500;

/// Splits items into requests. `records` returns the number of metadata records that an item needs.
pub(super) fn batches<T>(
    items: impl IntoIterator<Item = T>,
    records: impl Fn(&T) -> usize,
) -> Vec<Vec<T>> {
    let mut batches: Vec<Vec<T>> = Vec::new();
    let mut batch_records = 0;
    for item in items {
        let needed = records(&item);
        batch_records += needed;

        match batches.last_mut() {
            Some(batch) if batch_records <= RECORDS_PER_REQUEST => batch.push(item),
            _ => {
                batches.push(vec![item]);
                batch_records = needed;
            }
        }
    }
    batches
}

/// Returns the number of metadata records of a new topic: its own, and one for each partition and
/// config.
pub(super) fn records_to_create(spec: &TopicSpec, default_partitions: i32) -> usize {
    let partitions = spec.partitions.unwrap_or(default_partitions);
    1 + partitions.unsigned_abs() as usize + spec.configs().count()
}

#[derive(Clone, Copy)]
enum Step {
    CreateTopics { default_partitions: i32 },
    AlterConfigs,
    CreatePartitions,
}

impl Step {
    /// Returns the number of metadata records for a topic, which is 0 if it does not need this
    /// step.
    fn records(self, change: &TopicChange) -> usize {
        match (self, change.action, change.partitions) {
            (Step::CreateTopics { default_partitions }, Action::Create, _) => {
                records_to_create(change.spec, default_partitions)
            }
            (Step::AlterConfigs, Action::Alter, _) => change.configs.len(),
            (Step::CreatePartitions, Action::Alter, Some(count)) => {
                usize::try_from(count.to - count.from.unwrap_or(0)).unwrap_or(0)
            }
            _ => 0,
        }
    }

    /// Sends this step's request for a batch of topics, and returns the result by topic name.
    async fn send(
        self,
        admin: &Admin,
        batch: &[&TopicChange<'_>],
        validate_only: bool,
    ) -> Results<String, ()> {
        match self {
            Step::CreateTopics { .. } => {
                let topics: Vec<NewTopic> =
                    batch.iter().map(|change| new_topic(change.spec)).collect();
                admin
                    .create_topics(&topics, validate_only)
                    .await
                    .into_iter()
                    .map(|(name, result)| (name, result.map(drop)))
                    .collect::<BTreeMap<_, _>>()
            }
            Step::AlterConfigs => {
                let ops = batch
                    .iter()
                    .map(|change| (ConfigResource::topic(change.topic), config_ops(change)))
                    .collect::<BTreeMap<_, _>>();
                let results = admin.incremental_alter_configs(&ops, validate_only).await;
                results
                    .into_iter()
                    .map(|(topic, result)| (topic.name, result))
                    .collect::<BTreeMap<_, _>>()
            }
            Step::CreatePartitions => {
                let counts = batch.iter().filter_map(|change| {
                    let partitions = NewPartitions {
                        total_count: change.partitions?.to,
                        assignments: None,
                    };
                    Some((change.topic.to_owned(), partitions))
                });
                admin
                    .create_partitions(&counts.collect::<BTreeMap<_, _>>(), validate_only)
                    .await
            }
        }
    }
}

fn new_topic(spec: &TopicSpec) -> NewTopic {
    NewTopic {
        name: spec.name.clone(),
        num_partitions: spec.partitions,
        replication_factor: spec.replication_factor,
        configs: spec
            .configs()
            .map(|(name, config)| (name.clone(), config.value.clone()))
            .collect(),
        ..NewTopic::default()
    }
}

pub(super) fn config_ops(change: &TopicChange) -> Vec<AlterConfigOp> {
    let configs = change.configs.iter();
    configs
        .map(|(name, config)| set_or_delete(name, config.to))
        .collect()
}

/// Returns what the brokers must show for the topics of an executed plan that have no errors.
pub(super) fn committed_changes(plan: &[TopicChange<'_>]) -> CommittedChanges {
    let mut committed = CommittedChanges::default();
    for change in plan.iter().filter(|change| change.errors.is_empty()) {
        let partitions = change.partitions.map_or(1, |count| count.to);
        committed.topics.insert(
            change.topic.to_owned(),
            ExpectedTopic::MinPartitions(partitions),
        );

        // A new topic appears together with its configs.
        if Step::AlterConfigs.records(change) > 0 {
            committed
                .topic_configs
                .insert(ConfigResource::topic(change.topic), config_ops(change));
        }
    }
    committed
}

/// Discovers `num.partitions` with a validate-only request, if a new topic needs the default.
async fn default_partitions(admin: &Admin, plan: &[TopicChange<'_>]) -> Option<i32> {
    let change = plan
        .iter()
        .find(|change| change.action == Action::Create && change.partitions.is_none())?;

    admin
        .create_topics(&[new_topic(change.spec)], true)
        .await
        .remove(change.topic)?
        .ok()?
        .num_partitions
}

/// Sends the plan and returns the first error for each rejected topic. Request-level errors, such
/// as a timeout or a read-only profile, abort the call.
pub(super) async fn send(
    admin: &Admin,
    plan: &[TopicChange<'_>],
    validate_only: bool,
) -> Result<BTreeMap<String, ClientError>, ClientError> {
    let default_partitions = default_partitions(admin, plan).await.unwrap_or(100);

    let mut errors = BTreeMap::new();
    for step in [
        Step::CreateTopics { default_partitions },
        Step::AlterConfigs,
        Step::CreatePartitions,
    ] {
        let pending = plan
            .iter()
            .filter(|change| step.records(change) > 0 && !errors.contains_key(change.topic));
        for mut batch in batches(pending, |change| step.records(change)) {
            // Repeat the request for the topics that the controller throttles.
            let mut attempts = admin.cluster().attempts("apply");
            loop {
                let sent = batch.len();
                let mut results = step.send(admin, &batch, validate_only).await;

                for change in std::mem::take(&mut batch) {
                    match results.remove(change.topic).and_then(Result::err) {
                        Some(error) if error.is(ErrorCode::ThrottlingQuotaExceeded) => {
                            batch.push(change)
                        }
                        Some(error @ ClientError::Api(_)) => {
                            errors.insert(change.topic.to_owned(), error);
                        }
                        Some(error) => return Err(error),
                        None => {}
                    }
                }
                if batch.is_empty() {
                    break;
                }

                // Throttling may cause timeouts, so retry as long as there is progress.
                if batch.len() < sent {
                    attempts = admin.cluster().attempts("apply");
                }
                attempts
                    .pause(ErrorCode::ThrottlingQuotaExceeded.into())
                    .await?;
            }
        }
    }

    Ok(errors)
}
