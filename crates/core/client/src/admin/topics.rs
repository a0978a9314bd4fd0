//! Lists, describes, creates and deletes topics, and adds partitions to them.

use std::collections::BTreeMap;

use ottla_wire::common::topic_owner::TopicOwner;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use ottla_wire::protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use ottla_wire::protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_wire::protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use ottla_wire::protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponsePartition;
use ottla_wire::protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_wire::protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, DescribeTopicPartitionsRequest, MetadataRequest,
};

use super::configs::{ConfigEntry, ConfigResource};
use super::{Admin, Results, authorized_operations, per_item_results};
use crate::cluster::{AutoCreate, Topics};
use crate::error::{ApiError, ClientError};
use crate::metadata::partition_metadata;

/// A topic in the result of [`Admin::list_topics`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicListing {
    pub name: String,
    pub topic_id: Uuid,
    pub is_internal: bool,
}

/// A topic to create. `None` means the broker's default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    pub num_partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    /// The replica assignment per partition. Mutually exclusive with the two counts above.
    pub replicas_assignments: BTreeMap<i32, Vec<i32>>,
    pub configs: BTreeMap<String, String>,
}

/// A topic that was created. Older brokers do not report these details.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    pub topic_id: Uuid,
    pub num_partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    pub configs: Option<Vec<ConfigEntry>>,
}

/// A topic's new number of partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewPartitions {
    pub total_count: i32,
    /// The brokers for each new partition; `None` lets the controller choose.
    pub assignments: Option<Vec<Vec<i32>>>,
}

/// A topic and its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDescription {
    pub name: String,
    pub topic_id: Uuid,
    pub is_internal: bool,
    /// Sorted by number.
    pub partitions: Vec<TopicPartitionInfo>,
    /// A bit set of the caller's authorized `AclOperation` codes; `None` if not reported.
    pub authorized_operations: Option<i32>,
}

/// A partition of a described topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPartitionInfo {
    pub partition: i32,
    pub leader: Option<i32>,
    pub leader_epoch: Option<i32>,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub offline_replicas: Vec<i32>,
    /// The eligible leader replicas; `None` if the broker does not report them.
    pub elr: Option<Vec<i32>>,
    pub last_known_elr: Option<Vec<i32>>,
}

const PARTITIONS_PER_PAGE: i32 = 2000;

impl Admin {
    /// Returns the service that owns an internal topic.
    pub async fn topic_owner(&self, topic: &str) -> Result<Option<TopicOwner>, ClientError> {
        let depends_on_others =
            TopicOwner::from_name(topic, &|_| true) != TopicOwner::from_name(topic, &|_| false);
        let others = if depends_on_others {
            self.list_topics().await?
        } else {
            Vec::new()
        };
        let owner =
            TopicOwner::from_name(topic, &|name| others.iter().any(|other| other.name == name));
        if owner.is_none() || !depends_on_others || topic.contains("connect") {
            return Ok(owner);
        }

        // Connect requires compaction. If the policy cannot be read, the topic stays protected.
        let described = self
            .describe_configs(&[ConfigResource::topic(topic)], None, false, false)
            .await;
        let policy = described
            .into_values()
            .flatten()
            .flatten()
            .find(|config| config.name == "cleanup.policy");
        Ok(owner.filter(|_| {
            policy
                .and_then(|config| config.value)
                .is_none_or(|value| value.contains("compact"))
        }))
    }

    /// Returns all topics, including internal ones, sorted by name.
    pub async fn list_topics(&self) -> Result<Vec<TopicListing>, ClientError> {
        let call = &self.call();
        let response = call
            .run_with_retries("listTopics", || async {
                call.cluster.refresh(Topics::All, AutoCreate::Never).await
            })
            .await?;
        let mut listings: Vec<TopicListing> = response
            .topics
            .into_iter()
            .filter_map(|topic| {
                Some(TopicListing {
                    name: topic.name?,
                    topic_id: topic.topic_id,
                    is_internal: topic.is_internal,
                })
            })
            .collect();
        listings.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(listings)
    }

    /// Describes topics by name, with pagination on Kafka 3.8 and later.
    pub async fn describe_topics(&self, names: &[String]) -> Results<String, TopicDescription> {
        self.describe_topics_by_pages_of(PARTITIONS_PER_PAGE, names)
            .await
    }

    /// As [`Admin::describe_topics`], with at most this many partitions in each response.
    pub async fn describe_topics_by_pages_of(
        &self,
        partitions: i32,
        names: &[String],
    ) -> Results<String, TopicDescription> {
        let call = &self.call();
        let outcome = call
            .run_with_retries("describeTopics", || async {
                if call.cluster.serves(ApiKey::DescribeTopicPartitions).await? {
                    call.describe_by_pages(partitions, names).await
                } else {
                    let topics = names.iter().map(|name| MetadataRequestTopic {
                        name: Some(name.clone()),
                        ..Default::default()
                    });
                    let found = call.describe_by_metadata(topics.collect()).await?;
                    Ok(found
                        .into_iter()
                        .map(|(name, _, outcome)| (name, outcome))
                        .collect::<BTreeMap<_, _>>())
                }
            })
            .await;

        per_item_results(names.iter().cloned(), outcome)
    }

    /// Describes topics by id.
    pub async fn describe_topics_by_id(&self, ids: &[Uuid]) -> Results<Uuid, TopicDescription> {
        let call = &self.call();
        let outcome = call
            .run_with_retries("describeTopics", || async {
                let topics = ids.iter().map(|id| MetadataRequestTopic {
                    topic_id: *id,
                    name: None,
                    ..Default::default()
                });
                let found = call.describe_by_metadata(topics.collect()).await?;
                Ok(found
                    .into_iter()
                    .map(|(_, id, outcome)| (id, outcome))
                    .collect::<BTreeMap<_, _>>())
            })
            .await;
        per_item_results(ids.iter().copied(), outcome)
    }

    /// Describes topics with DescribeTopicPartitions, following its cursor to the last page.
    async fn describe_by_pages(
        &self,
        partitions_per_page: i32,
        names: &[String],
    ) -> Result<Results<String, TopicDescription>, ClientError> {
        let mut sorted = names.to_vec();
        sorted.sort();
        sorted.dedup();
        let mut found: Results<String, TopicDescription> = BTreeMap::new();
        let mut cursor: Option<Cursor> = None;
        if sorted.is_empty() {
            return Ok(found);
        }

        loop {
            let from = cursor
                .as_ref()
                .map_or("", |cursor| cursor.topic_name.as_str());
            let topics = sorted.iter().filter(|name| name.as_str() >= from);
            let request = DescribeTopicPartitionsRequest {
                topics: topics
                    .map(|name| TopicRequest {
                        name: name.clone(),
                        ..Default::default()
                    })
                    .collect(),
                response_partition_limit: partitions_per_page,
                cursor: cursor.clone(),
                ..Default::default()
            };

            let response = self.cluster.send_to_any(&request).await?;
            for topic in response.topics {
                let Some(name) = topic.name else { continue };
                if let Err(error) = ApiError::check(topic.error_code, None) {
                    found.insert(name, Err(error));
                    continue;
                }

                let partitions = topic.partitions.into_iter().map(TopicPartitionInfo::from);
                match found.get_mut(&name) {
                    // A topic that does not fit into one page continues in the next.
                    Some(Ok(description)) => description.partitions.extend(partitions),
                    _ => {
                        let description = TopicDescription {
                            name: name.clone(),
                            topic_id: topic.topic_id,
                            is_internal: topic.is_internal,
                            partitions: partitions.collect(),
                            authorized_operations: authorized_operations(
                                topic.topic_authorized_operations,
                            ),
                        };
                        found.insert(name, Ok(description));
                    }
                }
            }

            let next = response.next_cursor.map(|next| Cursor {
                topic_name: next.topic_name,
                partition_index: next.partition_index,
                ..Default::default()
            });

            // If the cursor does not advance, this loop would never end.
            match (next, &cursor) {
                (None, _) => break,
                (Some(next), Some(old))
                    if (&next.topic_name, next.partition_index)
                        <= (&old.topic_name, old.partition_index) =>
                {
                    break;
                }
                (Some(next), _) => cursor = Some(next),
            }
        }

        for description in found.values_mut().flatten() {
            description
                .partitions
                .sort_by_key(|partition| partition.partition);
        }

        Ok(found)
    }

    /// Describes topics with a Metadata request. Returns each topic's name, id and outcome.
    async fn describe_by_metadata(
        &self,
        topics: Vec<MetadataRequestTopic>,
    ) -> Result<Vec<(String, Uuid, Result<TopicDescription, ClientError>)>, ClientError> {
        let connection = self.cluster.any_connection().await?;
        let version = connection.version_of::<MetadataRequest>()?;
        let request = MetadataRequest {
            topics: Some(topics),
            // Before version 4, a request cannot forbid auto-creation.
            allow_auto_topic_creation: version < 4,
            ..Default::default()
        };
        let response = connection.send(&request).await?;
        ApiError::check(response.error_code, None)?;

        let described = response.topics.into_iter().map(|topic| {
            let name = topic.name.unwrap_or_default();
            let id = topic.topic_id;
            let outcome = ApiError::check(topic.error_code, None).map(|()| {
                let mut partitions: Vec<TopicPartitionInfo> = topic
                    .partitions
                    .iter()
                    .map(|partition| partition_metadata(partition).into())
                    .collect();
                partitions.sort_by_key(|partition| partition.partition);
                TopicDescription {
                    name: name.clone(),
                    topic_id: id,
                    is_internal: topic.is_internal,
                    partitions,
                    authorized_operations: authorized_operations(topic.topic_authorized_operations),
                }
            });

            (name, id, outcome)
        });

        Ok(described.collect())
    }

    /// Creates topics. With `validate_only` the controller only validates the request.
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Results<String, CreatedTopic> {
        let call = &self.call();
        let build = |version, timeout_ms| {
            check_defaults(topics, version)?;
            Ok(CreateTopicsRequest {
                topics: topics.iter().map(to_creatable_topic).collect(),
                timeout_ms,
                validate_only,
                ..Default::default()
            })
        };

        let code = |response: &CreateTopicsResponse| {
            first_error_code(response.topics.iter().map(|topic| topic.error_code))
        };
        let outcome = call.call_controller("createTopics", build, code).await;
        let results = outcome.map(|response| {
            let results = response.topics.into_iter().map(|topic| {
                let created = CreatedTopic {
                    topic_id: topic.topic_id,
                    num_partitions: (topic.num_partitions >= 0).then_some(topic.num_partitions),
                    replication_factor: (topic.replication_factor >= 0)
                        .then_some(topic.replication_factor),
                    configs: topic
                        .configs
                        .map(|configs| configs.into_iter().map(ConfigEntry::from).collect()),
                };
                (
                    topic.name,
                    ApiError::check(topic.error_code, topic.error_message).map(|()| created),
                )
            });

            results.collect::<BTreeMap<_, _>>()
        });

        per_item_results(topics.iter().map(|topic| topic.name.clone()), results)
    }

    /// Deletes topics by name.
    pub async fn delete_topics(&self, names: &[String]) -> Results<String, ()> {
        let call = &self.call();

        // The field for the names depends on the version, and filling the wrong one is an error.
        let build = |version, timeout_ms| {
            let state = |name: &String| DeleteTopicState {
                name: Some(name.clone()),
                ..Default::default()
            };
            Ok(match version >= DELETE_BY_STATE_VERSION {
                true => DeleteTopicsRequest {
                    topics: names.iter().map(state).collect(),
                    timeout_ms,
                    ..Default::default()
                },
                false => DeleteTopicsRequest {
                    topic_names: names.to_vec(),
                    timeout_ms,
                    ..Default::default()
                },
            })
        };

        let code = |response: &DeleteTopicsResponse| {
            first_error_code(response.responses.iter().map(|topic| topic.error_code))
        };
        let outcome = call.call_controller("deleteTopics", build, code).await;
        let results = outcome.map(|response| {
            let results = response.responses.into_iter().filter_map(|topic| {
                Some((
                    topic.name?,
                    ApiError::check(topic.error_code, topic.error_message),
                ))
            });
            results.collect::<BTreeMap<_, _>>()
        });
        per_item_results(names.iter().cloned(), results)
    }

    /// Adds partitions to topics. With `validate_only` the controller only validates the request.
    pub async fn create_partitions(
        &self,
        topics: &BTreeMap<String, NewPartitions>,
        validate_only: bool,
    ) -> Results<String, ()> {
        let call = &self.call();
        let assignment = |brokers: &Vec<i32>| CreatePartitionsAssignment {
            broker_ids: brokers.clone(),
            ..Default::default()
        };

        let build = |_, timeout_ms| {
            let topics = topics.iter().map(|(name, new)| CreatePartitionsTopic {
                name: name.clone(),
                count: new.total_count,
                assignments: new
                    .assignments
                    .as_ref()
                    .map(|assignments| assignments.iter().map(assignment).collect()),
                ..Default::default()
            });

            Ok(CreatePartitionsRequest {
                topics: topics.collect(),
                timeout_ms,
                validate_only,
                ..Default::default()
            })
        };

        let code = |response: &CreatePartitionsResponse| {
            first_error_code(response.results.iter().map(|result| result.error_code))
        };
        let outcome = call.call_controller("createPartitions", build, code).await;
        let results = outcome.map(|response| {
            let results = response.results.into_iter().map(|topic| {
                (
                    topic.name,
                    ApiError::check(topic.error_code, topic.error_message),
                )
            });
            results.collect::<BTreeMap<_, _>>()
        });
        per_item_results(topics.keys().cloned(), results)
    }
}

/// The first version of DeleteTopics that identifies topics by id or by name.
const DELETE_BY_STATE_VERSION: i16 = 6;

/// The first CreateTopics version with default partition and replica counts (Kafka 2.4).
const MIN_VERSION_WITH_DEFAULTS: i16 = 4;

/// Fails if a topic relies on the broker's defaults, which this request version cannot express.
fn check_defaults(topics: &[NewTopic], version: i16) -> Result<(), ClientError> {
    let needs_defaults = |topic: &&NewTopic| {
        topic.replicas_assignments.is_empty()
            && (topic.num_partitions.is_none() || topic.replication_factor.is_none())
    };
    let names: Vec<&str> = topics
        .iter()
        .filter(needs_defaults)
        .map(|topic| topic.name.as_str())
        .collect();
    if names.is_empty() || version >= MIN_VERSION_WITH_DEFAULTS {
        return Ok(());
    }
    let message = format!(
        "Creating topics with default partitions/replication factor are only supported in \
         CreateTopicRequest version 4+. The following topics need values for partitions and \
         replicas: [{}]",
        names.join(", ")
    );
    Err(ApiError::new(ErrorCode::UnsupportedVersion, Some(message)).into())
}

/// Returns the first item's error code. NOT_CONTROLLER is always returned for all items.
fn first_error_code(codes: impl Iterator<Item = i16>) -> ErrorCode {
    codes
        .map(ErrorCode::from_code)
        .next()
        .unwrap_or(ErrorCode::None)
}

fn to_creatable_topic(topic: &NewTopic) -> CreatableTopic {
    let assignment = |(partition, brokers): (&i32, &Vec<i32>)| CreatableReplicaAssignment {
        partition_index: *partition,
        broker_ids: brokers.clone(),
        ..Default::default()
    };
    let config = |(name, value): (&String, &String)| CreatableTopicConfig {
        name: name.clone(),
        value: Some(value.clone()),
        ..Default::default()
    };
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions: topic.num_partitions.unwrap_or(-1),
        replication_factor: topic.replication_factor.unwrap_or(-1),
        assignments: topic.replicas_assignments.iter().map(assignment).collect(),
        configs: topic.configs.iter().map(config).collect(),
        ..Default::default()
    }
}

impl From<DescribeTopicPartitionsResponsePartition> for TopicPartitionInfo {
    fn from(partition: DescribeTopicPartitionsResponsePartition) -> TopicPartitionInfo {
        TopicPartitionInfo {
            partition: partition.partition_index,
            leader: (partition.leader_id >= 0).then_some(partition.leader_id),
            leader_epoch: (partition.leader_epoch >= 0).then_some(partition.leader_epoch),
            replicas: partition.replica_nodes,
            isr: partition.isr_nodes,
            offline_replicas: partition.offline_replicas,
            elr: partition.eligible_leader_replicas,
            last_known_elr: partition.last_known_elr,
        }
    }
}

impl From<crate::metadata::PartitionMetadata> for TopicPartitionInfo {
    fn from(partition: crate::metadata::PartitionMetadata) -> TopicPartitionInfo {
        TopicPartitionInfo {
            partition: partition.partition,
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replicas,
            isr: partition.isr,
            offline_replicas: partition.offline_replicas,
            elr: None,
            last_known_elr: None,
        }
    }
}
