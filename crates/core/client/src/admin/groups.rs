//! Admin calls for groups and committed offsets. ListGroups goes to every broker; all other
//! requests go to the group's coordinator.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::{DecodeError, Message, Reader};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::consumer_group_describe_response::{self, Assignment};
use ottla_wire::protocol::messages::leave_group_request::MemberIdentity;
use ottla_wire::protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_wire::protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use ottla_wire::protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerProtocolAssignment, DeleteGroupsRequest,
    DeleteGroupsResponse, DescribeGroupsRequest, LeaveGroupRequest, ListGroupsRequest,
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, describe_groups_response,
};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::{
    Admin, Results, authorized_operations, fail_all_items, group_offsets, per_item_results,
};
use crate::cluster::{AutoCreate, Topics};
use crate::committed::{OffsetAndMetadata, offset_commit_topics};
use crate::error::{ApiError, ClientError};
use crate::metadata::Broker;
use crate::pool::Use;

macro_rules! named {
    ($(#[$doc:meta])* $type:ident { $($variant:ident),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum $type { $($variant),* }

        impl $type {
            /// All values except `Unknown`.
            pub const ALL: &[$type] = &[$($type::$variant),*];

            /// Returns the name that the protocol and Kafka's tools use.
            pub fn name(self) -> &'static str {
                match self { $($type::$variant => stringify!($variant)),* }
            }

            /// Returns the value with this name, ignoring case, or else `Unknown`.
            pub fn parse(name: &str) -> $type {
                $type::ALL
                    .iter()
                    .copied()
                    .find(|variant| variant.name().eq_ignore_ascii_case(name))
                    .unwrap_or($type::Unknown)
            }
        }

        impl std::fmt::Display for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}
pub(super) use named;

named! {
    /// The state of a group.
    GroupState {
        Unknown,
        PreparingRebalance,
        CompletingRebalance,
        Stable,
        Dead,
        Empty,
        Assigning,
        Reconciling,
        NotReady
    }
}

named! {
    /// The type of a group.
    GroupType { Unknown, Consumer, Classic, Share, Streams }
}

/// A group in the result of [`Admin::list_groups`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupListing {
    pub group_id: String,
    /// `None` if the broker does not report it (before Kafka 3.8).
    pub type_: Option<GroupType>,
    /// The protocol type, such as `consumer` or `connect`. It may be empty.
    pub protocol: String,
    /// `None` if the broker does not report it (before Kafka 2.6).
    pub state: Option<GroupState>,
}

impl GroupListing {
    /// Returns whether the group has no members and only stores committed offsets.
    pub fn is_simple_consumer_group(&self) -> bool {
        self.type_.is_none_or(|type_| type_ == GroupType::Classic) && self.protocol.is_empty()
    }
}

/// Selects groups to list. An empty list matches all groups. The brokers filter by state and type,
/// and the client filters by protocol.
#[derive(Clone, Debug, Default)]
pub struct ListGroupsFilter {
    pub states: Vec<GroupState>,
    pub types: Vec<GroupType>,
    pub protocols: Vec<String>,
}

/// The groups that the brokers listed, sorted by id, and the errors of the brokers that failed.
#[derive(Clone, Debug, Default)]
pub struct ListedGroups {
    pub groups: Vec<GroupListing>,
    pub errors: Vec<(i32, ClientError)>,
}

/// The first versions of ListGroups that filter by state (Kafka 2.6) and by type (3.8).
const STATES_FILTER_VERSION: i16 = 4;
const TYPES_FILTER_VERSION: i16 = 5;

/// Source: `ListGroupsRequest.Builder.build`.
fn list_groups_request(
    filter: &ListGroupsFilter,
    version: i16,
) -> Result<ListGroupsRequest, ClientError> {
    let too_old = |needed: i16, what: String| {
        let message = format!(
            "The broker only supports ListGroups v{version}, but we need v{needed} or newer to \
             request groups by {what}."
        );
        Err(ApiError::new(ErrorCode::UnsupportedVersion, Some(message)).into())
    };
    if !filter.states.is_empty() && version < STATES_FILTER_VERSION {
        return too_old(STATES_FILTER_VERSION, "states".to_owned());
    }

    let mut types: &[GroupType] = &filter.types;
    if !types.is_empty() && version < TYPES_FILTER_VERSION {
        // Older brokers have only classic groups, so omit a filter that includes that type.
        let are_consumer_types = types
            .iter()
            .all(|type_| matches!(type_, GroupType::Classic | GroupType::Consumer));
        if !are_consumer_types || !types.contains(&GroupType::Classic) {
            let names: Vec<&str> = types.iter().map(|type_| type_.name()).collect();
            return too_old(
                TYPES_FILTER_VERSION,
                format!("type. Requested group types: [{}]", names.join(", ")),
            );
        }
        types = &[];
    }

    Ok(ListGroupsRequest {
        states_filter: filter
            .states
            .iter()
            .map(|state| state.name().to_owned())
            .collect(),
        types_filter: types.iter().map(|type_| type_.name().to_owned()).collect(),
        ..Default::default()
    })
}

/// A consumer group that uses either the classic or the KIP-848 protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupDescription {
    pub group_id: String,
    pub is_simple_consumer_group: bool,
    /// Sorted by member id.
    pub members: Vec<MemberDescription>,
    pub partition_assignor: String,
    pub type_: GroupType,
    pub state: GroupState,
    pub coordinator: Broker,
    pub authorized_operations: Option<i32>,
    /// `None` for a classic group.
    pub group_epoch: Option<i32>,
    pub target_assignment_epoch: Option<i32>,
}

/// A member of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    pub member_id: String,
    pub group_instance_id: Option<String>,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub host: String,
    pub assignment: BTreeSet<TopicPartition>,
    /// The member's target assignment; `None` in a classic group.
    pub target_assignment: Option<BTreeSet<TopicPartition>>,
    pub member_epoch: Option<i32>,
    /// Whether a member of a KIP-848 group uses that protocol rather than the classic one.
    pub upgraded: Option<bool>,
}

/// A classic group of any protocol type. Its members' metadata and assignments are not decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicGroupDescription {
    pub group_id: String,
    pub protocol: String,
    pub protocol_data: String,
    pub members: Vec<ClassicMemberDescription>,
    pub state: GroupState,
    pub coordinator: Broker,
    pub authorized_operations: Option<i32>,
}

impl ClassicGroupDescription {
    /// Converts to a consumer group description. `assignment` returns a member's partitions.
    pub fn into_consumer_group(
        self,
        assignment: impl Fn(&ClassicMemberDescription) -> Result<BTreeSet<TopicPartition>, ClientError>,
    ) -> Result<ConsumerGroupDescription, ClientError> {
        let members = self.members.into_iter().map(|member| {
            Ok(MemberDescription {
                assignment: assignment(&member)?,
                member_id: member.member_id,
                group_instance_id: member.group_instance_id,
                rack_id: None,
                client_id: member.client_id,
                host: member.host,
                target_assignment: None,
                member_epoch: None,
                upgraded: None,
            })
        });

        Ok(ConsumerGroupDescription {
            group_id: self.group_id,
            is_simple_consumer_group: self.protocol.is_empty(),
            members: members.collect::<Result<_, ClientError>>()?,
            partition_assignor: self.protocol_data,
            type_: GroupType::Classic,
            state: self.state,
            coordinator: self.coordinator,
            authorized_operations: self.authorized_operations,
            group_epoch: None,
            target_assignment_epoch: None,
        })
    }
}

/// A member of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicMemberDescription {
    pub member_id: String,
    pub group_instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    pub metadata: Bytes,
    pub assignment: Bytes,
}

/// A member to remove, identified by its member id or its group instance id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberToRemove {
    pub member_id: String,
    pub group_instance_id: Option<String>,
}

/// The groups that turned out not to use KIP-848, each with the broker's error message.
#[derive(Default)]
struct NonConsumerGroups(Mutex<BTreeMap<String, Option<String>>>);

impl NonConsumerGroups {
    fn insert(&self, group: String, message: Option<String>) {
        self.0.lock().insert(group, message);
    }

    fn contains(&self, group: &str) -> bool {
        self.0.lock().contains_key(group)
    }

    fn message(&self, group: &str) -> Option<String> {
        self.0.lock().get(group).cloned().flatten()
    }
}

impl Admin {
    /// Lists groups on all brokers concurrently. If some brokers fail, the result has their errors
    /// and the remaining brokers' groups.
    pub async fn list_groups(
        &self,
        filter: &ListGroupsFilter,
    ) -> Result<ListedGroups, ClientError> {
        let call = &self.call();

        // Refresh the broker list first, because each group is listed only by its coordinator.
        call.run_with_retries("listGroups", || async {
            call.cluster.refresh(Topics::None, AutoCreate::Never).await
        })
        .await?;

        let metadata = call.cluster.metadata();
        let mut requests = JoinSet::new();
        for broker in metadata.brokers.keys().copied() {
            let call = call.clone();
            let filter = filter.clone();
            requests
                .spawn(async move { (broker, call.list_groups_on_broker(broker, &filter).await) });
        }

        let mut listed = ListedGroups::default();
        let mut seen = BTreeMap::new();
        for (broker, outcome) in requests.join_all().await {
            match outcome {
                Err(error) => listed.errors.push((broker, error)),
                Ok(groups) => seen.extend(
                    groups
                        .into_iter()
                        .map(|group| (group.group_id.clone(), group)),
                ),
            }
        }

        listed.errors.sort_by_key(|(broker, _)| *broker);
        listed.groups = seen.into_values().collect();
        Ok(listed)
    }

    async fn list_groups_on_broker(
        &self,
        broker: i32,
        filter: &ListGroupsFilter,
    ) -> Result<Vec<GroupListing>, ClientError> {
        let attempt = || async {
            let connection = self.cluster.connection(broker, Use::General).await?;
            let version = connection.version_of::<ListGroupsRequest>()?;
            let response = connection
                .send_at(&list_groups_request(filter, version)?, version)
                .await?;
            ApiError::check(response.error_code, None)?;
            Ok(response)
        };

        let response = self.run_with_retries("listGroups", attempt).await?;
        let groups = response.groups.into_iter().filter(|group| {
            filter.protocols.is_empty() || filter.protocols.contains(&group.protocol_type)
        });
        let listings = groups.map(|group| GroupListing {
            group_id: group.group_id,
            type_: (!group.group_type.is_empty()).then(|| GroupType::parse(&group.group_type)),
            protocol: group.protocol_type,
            state: (!group.group_state.is_empty()).then(|| GroupState::parse(&group.group_state)),
        });
        Ok(listings.collect())
    }

    /// Describes consumer groups of either protocol. From Kafka 4.0 on, a group that does not exist
    /// fails with [`ErrorCode::GroupIdNotFound`]. Older brokers describe it as
    /// [`GroupState::Dead`].
    pub async fn describe_consumer_groups(
        &self,
        groups: &[String],
    ) -> Results<String, ConsumerGroupDescription> {
        // Try ConsumerGroupDescribe first, and fall back to DescribeGroups for the groups that it
        // does not find and for brokers that lack it.
        let call = &self.call();
        let known_classic = &NonConsumerGroups::default();
        call.rounds(
            "describeConsumerGroups",
            groups.iter().cloned(),
            |pending: Vec<String>| async move {
                let (coordinators, mut results) = call.group_by_coordinator(&pending).await;
                let mut consumer_by_broker: BTreeMap<i32, Vec<String>> = BTreeMap::new();
                let mut classic_by_broker: BTreeMap<i32, Vec<String>> = BTreeMap::new();
                for (broker, groups) in coordinators {
                    let serves_new_api = match call.cluster.connection(broker, Use::General).await {
                        Ok(connection) => connection.served().serves(ApiKey::ConsumerGroupDescribe),
                        // The request below reports the error.
                        Err(_) => true,
                    };

                    for group in groups {
                        let by_broker = if serves_new_api && !known_classic.contains(&group) {
                            &mut consumer_by_broker
                        } else {
                            &mut classic_by_broker
                        };
                        by_broker.entry(broker).or_default().push(group);
                    }
                }

                let answers =
                    call.send_to_brokers(consumer_by_broker, |connection, groups: &[String]| {
                        let request = ConsumerGroupDescribeRequest {
                            group_ids: groups.to_vec(),
                            ..Default::default()
                        };
                        Ok((
                            request,
                            connection.version_of::<ConsumerGroupDescribeRequest>()?,
                        ))
                    });

                for (broker, groups, answer) in answers.await {
                    match answer {
                        Err(error) => results.extend(fail_all_items(groups, &error)),
                        Ok((response, _)) => {
                            for group in response.groups {
                                match ErrorCode::from_code(group.error_code) {
                                    ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion => {
                                        known_classic
                                            .insert(group.group_id.clone(), group.error_message);
                                        classic_by_broker
                                            .entry(broker)
                                            .or_default()
                                            .push(group.group_id);
                                    }
                                    code => {
                                        let outcome = ApiError::check(
                                            code.code(),
                                            group.error_message.clone(),
                                        );
                                        let id = group.group_id.clone();
                                        results.insert(
                                            id,
                                            outcome.map(|()| call.to_consumer_group(broker, group)),
                                        );
                                    }
                                }
                            }
                        }
                    }
                }

                for (id, outcome) in call.describe_classic_round(classic_by_broker).await {
                    let outcome = outcome.and_then(|group| call.classic_consumer_group(group));
                    let outcome =
                        outcome.map_err(|error| match (&error, known_classic.message(&id)) {
                            // Prefer the ConsumerGroupDescribe error message, which is more
                            // specific.
                            (
                                ClientError::Api(ApiError {
                                    code: ErrorCode::GroupIdNotFound,
                                    ..
                                }),
                                Some(message),
                            ) => ApiError::new(ErrorCode::GroupIdNotFound, Some(message)).into(),
                            _ => error,
                        });
                    results.insert(id, outcome);
                }

                results
            },
        )
        .await
    }

    /// Describes classic groups of any protocol type.
    pub async fn describe_classic_groups(
        &self,
        groups: &[String],
    ) -> Results<String, ClassicGroupDescription> {
        let call = &self.call();
        call.rounds(
            "describeClassicGroups",
            groups.iter().cloned(),
            |pending: Vec<String>| async move {
                let (coordinators, mut results) = call.group_by_coordinator(&pending).await;
                results.extend(call.describe_classic_round(coordinators).await);
                results
            },
        )
        .await
    }

    /// Sends one DescribeGroups request to each coordinator. `groups` is keyed by broker id.
    async fn describe_classic_round(
        &self,
        groups: BTreeMap<i32, Vec<String>>,
    ) -> Results<String, ClassicGroupDescription> {
        let mut results = BTreeMap::new();
        let answers = self.send_to_brokers(groups, |connection, groups: &[String]| {
            let request = DescribeGroupsRequest {
                groups: groups.to_vec(),
                ..Default::default()
            };
            Ok((request, connection.version_of::<DescribeGroupsRequest>()?))
        });

        for (broker, groups, answer) in answers.await {
            match answer {
                Err(error) => results.extend(fail_all_items(groups, &error)),
                Ok((response, _)) => {
                    for group in response.groups {
                        let outcome =
                            ApiError::check(group.error_code, group.error_message.clone());
                        let id = group.group_id.clone();
                        results.insert(id, outcome.map(|()| self.classic_group(broker, group)));
                    }
                }
            }
        }

        results
    }

    pub(super) fn coordinator_node(&self, broker: i32) -> Broker {
        let unknown = Broker {
            id: broker,
            host: String::new(),
            port: -1,
            rack: None,
        };
        self.cluster
            .metadata()
            .brokers
            .get(&broker)
            .cloned()
            .unwrap_or(unknown)
    }

    fn to_consumer_group(
        &self,
        broker: i32,
        group: consumer_group_describe_response::DescribedGroup,
    ) -> ConsumerGroupDescription {
        let partitions = |assignment: &Assignment| {
            let topics = assignment.topic_partitions.iter();
            topics
                .flat_map(|topic| {
                    topic
                        .partitions
                        .iter()
                        .map(|index| TopicPartition::new(topic.topic_name.clone(), *index))
                })
                .collect()
        };

        let mut members: Vec<MemberDescription> = group
            .members
            .into_iter()
            .map(|member| MemberDescription {
                assignment: partitions(&member.assignment),
                target_assignment: Some(partitions(&member.target_assignment)),
                member_id: member.member_id,
                group_instance_id: member.instance_id,
                rack_id: member.rack_id,
                client_id: member.client_id,
                host: member.client_host,
                member_epoch: Some(member.member_epoch),
                // The member type is -1 for unknown, 0 for classic and 1 for consumer.
                upgraded: (member.member_type != -1).then_some(member.member_type == 1),
            })
            .collect();
        members.sort_by(|a, b| a.member_id.cmp(&b.member_id));

        ConsumerGroupDescription {
            group_id: group.group_id,
            is_simple_consumer_group: false,
            members,
            partition_assignor: group.assignor_name,
            type_: GroupType::Consumer,
            state: GroupState::parse(&group.group_state),
            coordinator: self.coordinator_node(broker),
            authorized_operations: authorized_operations(group.authorized_operations),
            group_epoch: Some(group.group_epoch),
            target_assignment_epoch: Some(group.assignment_epoch),
        }
    }

    fn classic_group(
        &self,
        broker: i32,
        group: describe_groups_response::DescribedGroup,
    ) -> ClassicGroupDescription {
        let mut members: Vec<ClassicMemberDescription> = group
            .members
            .into_iter()
            .map(|member| ClassicMemberDescription {
                member_id: member.member_id,
                group_instance_id: member.group_instance_id,
                client_id: member.client_id,
                host: member.client_host,
                metadata: member.member_metadata,
                assignment: member.member_assignment,
            })
            .collect();
        members.sort_by(|a, b| a.member_id.cmp(&b.member_id));

        ClassicGroupDescription {
            group_id: group.group_id,
            protocol: group.protocol_type,
            protocol_data: group.protocol_data,
            members,
            state: GroupState::parse(&group.group_state),
            coordinator: self.coordinator_node(broker),
            authorized_operations: authorized_operations(group.authorized_operations),
        }
    }

    fn classic_consumer_group(
        &self,
        group: ClassicGroupDescription,
    ) -> Result<ConsumerGroupDescription, ClientError> {
        if !matches!(group.protocol.as_str(), "consumer" | "") {
            let message = format!(
                "GroupId {} is not a consumer group ({}).",
                group.group_id, group.protocol
            );
            return Err(ApiError::new(ErrorCode::InconsistentGroupProtocol, Some(message)).into());
        }
        group.into_consumer_group(|member| {
            decode_assignment(&member.assignment).map_err(|error| {
                let message = format!(
                    "the assignment of member {} is malformed: {error}",
                    member.member_id
                );
                ApiError::new(ErrorCode::UnknownServerError, Some(message)).into()
            })
        })
    }

    /// Deletes groups and their committed offsets. A group that has members fails.
    pub async fn delete_groups(&self, groups: &[String]) -> Results<String, ()> {
        let call = &self.call();
        let request = |groups: &[String]| DeleteGroupsRequest {
            groups_names: groups.to_vec(),
            ..Default::default()
        };

        let read = |_, response: DeleteGroupsResponse| {
            response
                .results
                .into_iter()
                .map(|result| {
                    (
                        result.group_id,
                        ApiError::check(result.error_code, result.error_message),
                    )
                })
                .collect::<BTreeMap<_, _>>()
        };

        call.send_to_coordinators(
            "deleteConsumerGroups",
            groups.iter().cloned(),
            request,
            read,
        )
        .await
    }

    /// Returns a group's committed offsets for `partitions`, or all of them if that is `None`. A
    /// partition without a committed offset has `Ok(None)`. With `require_stable` this waits for
    /// open transactions that contain offsets.
    pub async fn list_group_offsets(
        &self,
        group: &str,
        partitions: Option<&[TopicPartition]>,
        require_stable: bool,
    ) -> Result<Results<TopicPartition, Option<OffsetAndMetadata>>, ClientError> {
        let call = &self.call();
        let topics = partitions.map(|partitions| {
            by_topic(
                partitions
                    .iter()
                    .map(|partition| (partition.topic.clone(), partition.partition)),
            )
        });

        // From version 10 on, requests identify topics by id, but the caller gives only names.
        let build = |connection: &crate::conn::Connection| {
            let version = connection.version_up_to::<OffsetFetchRequest>(9)?;
            let mut request = OffsetFetchRequest {
                require_stable: require_stable && version >= 7,
                ..Default::default()
            };

            if version >= 8 {
                let topics = topics.as_ref().map(|topics| {
                    let topics = topics
                        .iter()
                        .map(|(name, partitions)| OffsetFetchRequestTopics {
                            name: name.clone(),
                            partition_indexes: partitions.clone(),
                            ..Default::default()
                        });
                    topics.collect()
                });

                request.groups = vec![OffsetFetchRequestGroup {
                    group_id: group.to_owned(),
                    topics,
                    ..Default::default()
                }];
            } else {
                request.group_id = group.to_owned();
                request.topics = topics.as_ref().map(|topics| {
                    let topics = topics
                        .iter()
                        .map(|(name, partitions)| OffsetFetchRequestTopic {
                            name: name.clone(),
                            partition_indexes: partitions.clone(),
                            ..Default::default()
                        });
                    topics.collect()
                });
            }

            Ok((request, version))
        };

        let code = |response: &ottla_wire::protocol::messages::OffsetFetchResponse,
                    version: i16| {
            let code = if version >= 8 {
                response.groups.first().map_or(0, |group| group.error_code)
            } else {
                response.error_code
            };
            let unstable =
                |code: i16| ErrorCode::from_code(code) == ErrorCode::UnstableOffsetCommit;
            let mut partitions = response.groups.iter().flat_map(|group| {
                group
                    .topics
                    .iter()
                    .flat_map(|topic| topic.partitions.iter())
            });

            match ErrorCode::from_code(code) {
                ErrorCode::None if partitions.any(|partition| unstable(partition.error_code)) => {
                    ErrorCode::UnstableOffsetCommit
                }
                code => code,
            }
        };

        let (response, _) = call
            .call_coordinator("listConsumerGroupOffsets", group, build, code)
            .await?;

        // A response has groups from version 8 on, and topics before that.
        let mut results = response
            .groups
            .into_iter()
            .flat_map(group_offsets::extract_offsets)
            .collect::<BTreeMap<_, _>>();

        for topic in response.topics {
            for partition in topic.partitions {
                let offset = group_offsets::to_committed_offset(
                    partition.committed_offset,
                    partition.committed_leader_epoch,
                    partition.metadata,
                    partition.error_code,
                );
                results.insert(
                    TopicPartition::new(&topic.name, partition.partition_index),
                    offset,
                );
            }
        }

        Ok(results)
    }

    /// Commits offsets for a group, which must have no members.
    pub async fn alter_group_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, OffsetAndMetadata>,
    ) -> Results<TopicPartition, ()> {
        let call = &self.call();
        let build = |connection: &crate::conn::Connection| {
            let request = OffsetCommitRequest {
                group_id: group.to_owned(),
                generation_id_or_member_epoch: -1,
                topics: offset_commit_topics(offsets),
                ..Default::default()
            };
            Ok((request, connection.version_up_to::<OffsetCommitRequest>(9)?))
        };

        let code = |response: &ottla_wire::protocol::messages::OffsetCommitResponse, _: i16| {
            coordinator_error_code(response.topics.iter().flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(|partition| partition.error_code)
            }))
        };

        let outcome = call
            .call_coordinator("alterConsumerGroupOffsets", group, build, code)
            .await
            .map(|(response, _)| {
                let results = response.topics.into_iter().flat_map(|topic| {
                    topic.partitions.into_iter().map(move |partition| {
                        (
                            TopicPartition::new(topic.name.clone(), partition.partition_index),
                            ApiError::check(partition.error_code, None),
                        )
                    })
                });
                results.collect::<BTreeMap<_, _>>()
            });

        per_item_results(offsets.keys().cloned(), outcome)
    }

    /// Deletes a group's committed offsets. A partition fails if a member subscribes to its topic.
    pub async fn delete_group_offsets(
        &self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<Results<TopicPartition, ()>, ClientError> {
        let call = &self.call();
        let build = |connection: &crate::conn::Connection| {
            let topics = by_topic(partitions.iter().map(|partition| {
                let entry = OffsetDeleteRequestPartition {
                    partition_index: partition.partition,
                    ..Default::default()
                };
                (partition.topic.clone(), entry)
            }));

            let topics = topics
                .into_iter()
                .map(|(name, partitions)| OffsetDeleteRequestTopic {
                    name,
                    partitions,
                    ..Default::default()
                });

            let request = OffsetDeleteRequest {
                group_id: group.to_owned(),
                topics: topics.collect(),
                ..Default::default()
            };
            Ok((request, connection.version_of::<OffsetDeleteRequest>()?))
        };

        let code = |response: &ottla_wire::protocol::messages::OffsetDeleteResponse, _: i16| {
            ErrorCode::from_code(response.error_code)
        };
        let (response, _) = call
            .call_coordinator("deleteConsumerGroupOffsets", group, build, code)
            .await?;

        let results = response.topics.into_iter().flat_map(|topic| {
            topic.partitions.into_iter().map(move |partition| {
                (
                    TopicPartition::new(topic.name.clone(), partition.partition_index),
                    ApiError::check(partition.error_code, None),
                )
            })
        });

        Ok(per_item_results(
            partitions.iter().cloned(),
            Ok(results.collect::<BTreeMap<_, _>>()),
        ))
    }

    /// Removes members from a group. Returns a result for each member, in the same order.
    pub async fn remove_members_from_group(
        &self,
        group: &str,
        members: &[MemberToRemove],
    ) -> Result<Vec<(MemberToRemove, Result<(), ClientError>)>, ClientError> {
        let call = &self.call();
        let build = |connection: &crate::conn::Connection| {
            let identity = |member: &MemberToRemove| MemberIdentity {
                member_id: member.member_id.clone(),
                group_instance_id: member.group_instance_id.clone(),
                ..Default::default()
            };
            let members = members.iter().map(identity).collect();
            let request = LeaveGroupRequest {
                group_id: group.to_owned(),
                members,
                ..Default::default()
            };
            Ok((request, connection.version_of::<LeaveGroupRequest>()?))
        };

        let code = |response: &ottla_wire::protocol::messages::LeaveGroupResponse, _: i16| {
            ErrorCode::from_code(response.error_code)
        };
        let (response, _) = call
            .call_coordinator("removeMembersFromConsumerGroup", group, build, code)
            .await?;
        let outcomes = response.members.into_iter().map(|member| {
            let removed = MemberToRemove {
                member_id: member.member_id,
                group_instance_id: member.group_instance_id,
            };
            (removed, ApiError::check(member.error_code, None))
        });
        Ok(outcomes.collect())
    }
}

/// Returns the coordinator-level error, if any. A coordinator repeats it for every item.
fn coordinator_error_code(mut codes: impl Iterator<Item = i16>) -> ErrorCode {
    let coordinators = [
        ErrorCode::NotCoordinator,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::CoordinatorLoadInProgress,
    ];
    match codes.next().map(ErrorCode::from_code) {
        Some(code) if coordinators.contains(&code) => code,
        _ => ErrorCode::None,
    }
}

/// Decodes a classic consumer's assignment: a version, then a `ConsumerProtocolAssignment`. An
/// unknown version is read as the newest known one.
fn decode_assignment(bytes: &Bytes) -> Result<BTreeSet<TopicPartition>, DecodeError> {
    if bytes.is_empty() {
        return Ok(BTreeSet::new());
    }
    let mut reader = Reader::new(bytes.clone());
    let range = ConsumerProtocolAssignment::VERSIONS;
    let version = reader.i16()?.clamp(range.min, range.max);
    let assignment = ConsumerProtocolAssignment::decode(&mut reader, version)?;
    let topics = assignment.assigned_partitions.into_iter();
    Ok(topics
        .flat_map(|topic| {
            topic
                .partitions
                .into_iter()
                .map(move |index| TopicPartition::new(topic.topic.clone(), index))
        })
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_and_types_parse_in_any_case() {
        assert_eq!(
            GroupState::parse("preparingrebalance"),
            GroupState::PreparingRebalance
        );
        assert_eq!(GroupState::parse("x"), GroupState::Unknown);
        assert_eq!(GroupType::parse("SHARE").to_string(), "Share");
    }

    #[test]
    fn an_assignment_of_a_newer_version_is_read() {
        let bytes = Bytes::from_static(&[
            0, 9, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 0, 0, 0, 3, 0xff, 0xff, 0xff, 0xff,
        ]);
        assert_eq!(
            decode_assignment(&bytes),
            Ok(BTreeSet::from([TopicPartition::new("t", 3)]))
        );
        assert_eq!(decode_assignment(&Bytes::new()), Ok(BTreeSet::new()));
        assert!(decode_assignment(&Bytes::from_static(&[0, 0, 0, 0, 0xff, 0xff])).is_err());
    }
}
