//! Resolves partition arguments and checks that the partitions exist.
//!
//! Source: `OffsetsUtils.checkAllTopicPartitionsValid`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli::args::Options;
use ottla_cli::exit::Failure;
use ottla_cli::java_exception;
use ottla_client_core::admin::Admin;
use ottla_client_core::{ApiError, ClientError};
use ottla_wire::common::suggest;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::behavior::Behavior;
use crate::topic_partitions::topic_partitions;

/// Returns the partitions of these topics, and the errors of the topics that cannot be described. A
/// topic may be given with its partitions, as in `topic:0,1,2`.
pub(super) async fn look_up(
    options: &Options,
    admin: &Admin,
    topics: &[&str],
) -> anyhow::Result<(BTreeSet<TopicPartition>, Vec<(String, ClientError)>)> {
    let mut partitions = BTreeSet::new();
    let mut whole_topics = Vec::new();
    for topic in topics {
        if topic.contains(':') {
            partitions.extend(topic_partitions(options, topic)?);
        } else {
            whole_topics.push((*topic).to_owned());
        }
    }

    let mut errors = Vec::new();
    for (topic, description) in admin.describe_topics(&whole_topics).await {
        match description {
            Ok(description) => {
                for info in description.partitions {
                    partitions.insert(TopicPartition::new(topic.clone(), info.partition));
                }
            }
            Err(error) => errors.push((topic, error)),
        }
    }

    Ok((partitions, errors))
}

/// Does the same as [`look_up`], but fails for the first topic that cannot be described.
pub(crate) async fn named_partitions(
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
    topics: &[&str],
) -> anyhow::Result<BTreeSet<TopicPartition>> {
    let (partitions, errors) = look_up(options, admin, topics).await?;
    match errors.into_iter().next() {
        Some((topic, error)) => Err(no_such_topic(behavior, admin, &topic, error).await),
        None => Ok(partitions),
    }
}

/// Explains a topic error. For a missing topic, suggests the most similar name.
pub async fn no_such_topic(
    behavior: Behavior,
    admin: &Admin,
    topic: &str,
    error: ClientError,
) -> anyhow::Error {
    if !behavior.explains_problems {
        return java_exception::wrap_cause(error);
    }
    if error.is(ErrorCode::InvalidTopicException) {
        let failure = Failure::new(format!("{topic:?} cannot be the name of a topic"));
        return failure
            .advise("names consist of letters, digits, '.', '_' and '-'")
            .into();
    }
    if !error.is(ErrorCode::UnknownTopicOrPartition) {
        return java_exception::wrap_cause(error);
    }

    let failure = Failure::new(format!("topic '{topic}' does not exist"))
        .with_code(ErrorCode::UnknownTopicOrPartition);
    let known = admin.list_topics().await.unwrap_or_default();
    match suggest::closest(topic, known.iter().map(|listing| listing.name.as_str())) {
        Some(closest) => failure.advise(format!("did you mean '{closest}'?")).into(),
        None => failure.into(),
    }
}

/// Returns the topics of these partitions, sorted and without duplicates.
fn topic_names(partitions: &BTreeSet<TopicPartition>) -> Vec<String> {
    let topics: BTreeSet<&str> = partitions
        .iter()
        .map(|partition| partition.topic.as_str())
        .collect();
    topics.into_iter().map(str::to_owned).collect()
}

/// Returns an error if one of the partitions does not exist. Topics that cannot be described are
/// skipped, because a user may have permission to change a topic but not to describe it.
pub(crate) async fn check_existence(
    behavior: Behavior,
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
) -> anyhow::Result<()> {
    let described = admin.describe_topics(&topic_names(partitions)).await;

    for partition in partitions {
        match described.get(&partition.topic) {
            Some(Ok(topic)) => {
                let count = topic.partitions.len();
                if !usize::try_from(partition.partition).is_ok_and(|number| number < count) {
                    return Err(no_such_partition(partition, count).into());
                }
            }
            Some(Err(error)) if error.is(ErrorCode::UnknownTopicOrPartition) => {
                return Err(no_such_topic(behavior, admin, &partition.topic, error.clone()).await);
            }
            _ => {}
        }
    }
    Ok(())
}

fn no_such_partition(partition: &TopicPartition, count: usize) -> Failure {
    let advice = if count == 1 {
        "it has only partition 0".to_owned()
    } else {
        format!("it has 0 to {}", count.saturating_sub(1))
    };
    Failure::new(format!(
        "topic '{}' has no partition {}",
        partition.topic, partition.partition
    ))
    .with_code(ErrorCode::UnknownTopicOrPartition)
    .advise(advice)
}

/// Returns an error unless every partition exists and has a leader.
pub async fn check_partitions(
    behavior: Behavior,
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
) -> anyhow::Result<()> {
    let mut existing = BTreeSet::new();
    let mut leaderless = BTreeSet::new();
    let mut counts = BTreeMap::new();

    for (topic, description) in admin.describe_topics(&topic_names(partitions)).await {
        let description = match description {
            Ok(description) => description,
            Err(error) if !behavior.explains_problems => {
                return Err(java_exception::wrap_rethrown(error));
            }
            Err(error) => return Err(no_such_topic(behavior, admin, &topic, error).await),
        };

        counts.insert(topic.clone(), description.partitions.len());
        for info in description.partitions {
            let partition = TopicPartition::new(topic.clone(), info.partition);
            if info.leader.is_none() {
                leaderless.insert(partition.clone());
            }
            existing.insert(partition);
        }
    }

    let missing: Vec<&TopicPartition> = partitions.difference(&existing).collect();
    if let Some(first) = missing.first() {
        if !behavior.explains_problems {
            return Err(kafka_error(
                ErrorCode::UnknownTopicOrPartition,
                &missing,
                "do not exist",
            ));
        }
        let count = counts.get(&first.topic).copied().unwrap_or(0);
        return Err(no_such_partition(first, count).into());
    }

    let leaderless: Vec<&TopicPartition> = partitions.intersection(&leaderless).collect();
    if !leaderless.is_empty() {
        return Err(kafka_error(
            ErrorCode::LeaderNotAvailable,
            &leaderless,
            "have no leader",
        ));
    }
    Ok(())
}

/// Returns the error with which Kafka's tools reject these partitions.
fn kafka_error(code: ErrorCode, partitions: &[&TopicPartition], problem: &str) -> anyhow::Error {
    let names: Vec<String> = partitions.iter().map(ToString::to_string).collect();
    let text = format!("The partitions \"{}\" {problem}", names.join(","));
    java_exception::wrap_cause(ApiError::new(code, Some(text)).into())
}
