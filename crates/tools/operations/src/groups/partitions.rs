//! Finds the partitions of the topics that a request names, and checks that they exist.
//!
//! Source: `OffsetsUtils.checkAllTopicPartitionsValid`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::ClientError;
use ottla_client_core::admin::Admin;
use ottla_wire::common::suggest;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::error::{GroupError, TopicError, partitions_error};

/// The topics and single partitions that a request names.
#[derive(Clone, Debug, Default)]
pub struct Topics {
    pub whole: Vec<String>,
    pub partitions: BTreeSet<TopicPartition>,
}

impl Topics {
    pub fn is_empty(&self) -> bool {
        self.whole.is_empty() && self.partitions.is_empty()
    }

    pub fn contains(&self, partition: &TopicPartition) -> bool {
        self.whole.contains(&partition.topic) || self.partitions.contains(partition)
    }

    /// Returns all partitions, and the errors of the whole topics that cannot be described.
    pub async fn look_up(
        &self,
        admin: &Admin,
    ) -> (BTreeSet<TopicPartition>, Vec<(String, ClientError)>) {
        let mut partitions = self.partitions.clone();
        let mut errors = Vec::new();

        for (topic, description) in admin.describe_topics(&self.whole).await {
            match description {
                Ok(description) => {
                    for info in description.partitions {
                        partitions.insert(TopicPartition::new(topic.clone(), info.partition));
                    }
                }
                Err(error) => errors.push((topic, error)),
            }
        }
        (partitions, errors)
    }

    /// Like [`Topics::look_up`], but fails for the first topic that cannot be described.
    pub async fn resolve(&self, admin: &Admin) -> Result<BTreeSet<TopicPartition>, GroupError> {
        let (partitions, errors) = self.look_up(admin).await;
        match errors.into_iter().next() {
            Some((topic, error)) => Err(GroupError::Topic(diagnose(admin, &topic, error).await)),
            None => Ok(partitions),
        }
    }
}

/// Adds the most similar name to the error for a topic that does not exist.
pub async fn diagnose(admin: &Admin, topic: &str, error: ClientError) -> TopicError {
    let mut closest = None;
    if error.is(ErrorCode::UnknownTopicOrPartition) {
        let known = admin.list_topics().await.unwrap_or_default();
        let names = known.iter().map(|listing| listing.name.as_str());
        closest = suggest::closest(topic, names).map(str::to_owned);
    }

    TopicError {
        topic: topic.to_owned(),
        closest,
        error: Box::new(error),
    }
}

/// Returns the topics of these partitions, sorted and without duplicates.
pub(super) fn topic_names(partitions: &BTreeSet<TopicPartition>) -> Vec<String> {
    let topics: BTreeSet<&str> = partitions
        .iter()
        .map(|partition| partition.topic.as_str())
        .collect();
    topics.into_iter().map(str::to_owned).collect()
}

/// What [`check`] requires of each partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Require {
    /// It is not known to be missing. A user may have permission to change a topic, but not to
    /// describe it.
    Existence,
    Leader,
}

/// Returns an error for the first partition that does not meet the requirement.
pub async fn check(
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
    require: Require,
) -> Result<(), GroupError> {
    let mut existing = BTreeSet::new();
    let mut leaderless = BTreeSet::new();
    let mut counts = BTreeMap::new();

    for (topic, description) in admin.describe_topics(&topic_names(partitions)).await {
        let description = match description {
            Ok(description) => description,
            Err(error)
                if require == Require::Existence
                    && !error.is(ErrorCode::UnknownTopicOrPartition) =>
            {
                existing.extend(partitions.iter().filter(|it| it.topic == topic).cloned());
                continue;
            }
            Err(error) => {
                let error = diagnose(admin, &topic, error).await;
                return Err(GroupError::TopicOfPartition(error));
            }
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

    let missing: Vec<_> = partitions.difference(&existing).cloned().collect();
    if let Some(first) = missing.first().cloned() {
        return Err(GroupError::NoSuchPartitions {
            count: counts.get(&first.topic).copied().unwrap_or(0),
            first,
            all: missing,
        });
    }

    let leaderless: Vec<_> = partitions.intersection(&leaderless).cloned().collect();
    if require == Require::Leader && !leaderless.is_empty() {
        let error = partitions_error(ErrorCode::LeaderNotAvailable, &leaderless, "have no leader");
        return Err(GroupError::Leaderless(error));
    }
    Ok(())
}
