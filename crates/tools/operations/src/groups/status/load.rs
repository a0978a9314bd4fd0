//! Loads groups of all types with their members, committed offsets and log offsets. Requests are
//! batched, and a failed request affects only the fields it would have filled.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::admin::{
    Admin, GroupState, GroupType, IsolationLevel, ListGroupsFilter, ListedOffset, OffsetSpec,
    Results,
};
use ottla_client_core::lag::{LogOffsets, Position};
use ottla_client_core::{ClientError, offsets_of_groups};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::group::{GroupStatus, Member, PartitionStatus};
use crate::groups::describe::describe_existing;
use crate::groups::streams::member_partitions;

/// The log offsets of each topic, indexed by partition.
pub type LogOffsetsByTopic = BTreeMap<String, Vec<LogOffsets>>;

/// ListOffsets parameters, and an accessor for the field that stores the result.
pub type OffsetQuery = (
    OffsetSpec,
    IsolationLevel,
    fn(&mut LogOffsets) -> &mut Option<i64>,
);

pub(super) const END_OFFSET_QUERY: &[OffsetQuery] = ALL_OFFSETS.split_at(1).0;
pub(super) const END_AND_START_QUERIES: &[OffsetQuery] = ALL_OFFSETS.split_at(2).0;
pub const ALL_OFFSETS: &[OffsetQuery] = &[
    (OffsetSpec::Latest, IsolationLevel::ReadUncommitted, |log| {
        &mut log.end
    }),
    (
        OffsetSpec::Earliest,
        IsolationLevel::ReadUncommitted,
        |log| &mut log.start,
    ),
    (OffsetSpec::Latest, IsolationLevel::ReadCommitted, |log| {
        &mut log.stable
    }),
];

/// Lists groups, sorted, without members or offsets. On error, the list may be partial.
pub async fn list(admin: &Admin) -> (Vec<GroupStatus>, Option<ClientError>) {
    let listed = match admin.list_groups(&ListGroupsFilter::default()).await {
        Ok(listed) => listed,
        Err(error) => return (Vec::new(), Some(error)),
    };
    let first_error = listed.errors.into_iter().next().map(|(_, error)| error);

    let groups = listed.groups.into_iter().map(|listing| {
        GroupStatus::new(
            listing.group_id,
            listing.type_.unwrap_or(GroupType::Classic),
            listing.protocol,
            listing.state.unwrap_or(GroupState::Unknown),
        )
    });
    (groups.collect(), first_error)
}

/// Describes groups of any type, without offsets, and without a request about any other group.
pub async fn named(admin: &Admin, names: &[String]) -> Results<String, GroupStatus> {
    let mut groups = Results::new();
    for (name, described) in describe_existing(admin, names).await {
        let group = match described {
            Ok(group) => Ok(group.into()),
            Err(error) => of_other_type(admin, &name, &error).await.ok_or(error),
        };
        groups.insert(name, group);
    }
    groups
}

/// Returns whether a group that fails to be described as a consumer group with this error can still
/// be described as a classic one: it has another protocol, malformed assignments or an empty id.
fn is_classic_only(error: &ClientError) -> bool {
    error.is(ErrorCode::InconsistentGroupProtocol)
        || error.is(ErrorCode::UnknownServerError)
        || error.is(ErrorCode::InvalidGroupId)
}

/// Describes a group that could not be described as a consumer group because of `error`.
async fn of_other_type(admin: &Admin, name: &str, error: &ClientError) -> Option<GroupStatus> {
    let kinds: &[GroupType] = if error.is(ErrorCode::GroupIdNotFound) {
        &[GroupType::Share, GroupType::Streams]
    } else if is_classic_only(error) {
        &[GroupType::Classic]
    } else {
        &[]
    };

    for &kind in kinds {
        let group = GroupStatus::new(name.into(), kind, "unknown".into(), GroupState::Unknown);
        let mut described = describe(admin, std::slice::from_ref(&group)).await;
        if let Ok((state, members)) = described.remove(name)? {
            return Some(GroupStatus {
                state,
                members: Some(members),
                ..group
            });
        }
    }
    None
}

impl GroupStatus {
    /// Returns whether the members are consumers rather than, for example, Connect workers.
    pub fn has_consumer_protocol(&self) -> bool {
        self.kind != GroupType::Classic || matches!(self.protocol.as_str(), "" | "consumer")
    }
}

fn names(groups: &[GroupStatus], is_wanted: fn(&GroupStatus) -> bool) -> Vec<String> {
    groups
        .iter()
        .filter(|group| is_wanted(group))
        .map(|group| group.name.clone())
        .collect()
}

/// Returns the state and the members of each group, with one call for each type of group.
async fn describe(
    admin: &Admin,
    groups: &[GroupStatus],
) -> Results<String, (GroupState, Vec<Member>)> {
    let mut all = Results::new();
    let mut classic = names(groups, |group| !group.has_consumer_protocol());

    let consumers = names(groups, |group| {
        group.has_consumer_protocol()
            && matches!(group.kind, GroupType::Classic | GroupType::Consumer)
    });
    for (name, group) in admin.describe_consumer_groups(&consumers).await {
        match group {
            Err(error) if is_classic_only(&error) => classic.push(name),
            group => {
                let described = group
                    .map(GroupStatus::from)
                    .map(|group| (group.state, group.members.unwrap_or_default()));
                all.insert(name, described);
            }
        }
    }

    for (name, group) in admin.describe_classic_groups(&classic).await {
        let described = group.map(|group| {
            let members = group.members.into_iter().map(|member| Member {
                id: member.member_id,
                client_id: member.client_id,
                host: member.host,
                instance_id: member.group_instance_id,
                assignment: BTreeSet::new(),
            });
            (group.state, members.collect())
        });
        all.insert(name, described);
    }

    let share = names(groups, |group| group.kind == GroupType::Share);
    for (name, group) in admin.describe_share_groups(&share).await {
        let described = group.map(|group| {
            let members = group.members.into_iter().map(|member| Member {
                id: member.member_id,
                client_id: member.client_id,
                host: member.host,
                instance_id: None,
                assignment: member.assignment,
            });
            (group.state, members.collect())
        });
        all.insert(name, described);
    }

    let streams = names(groups, |group| group.kind == GroupType::Streams);
    for (name, group) in admin.describe_streams_groups(&streams).await {
        let described = group.map(|group| {
            let members = group.members.iter().map(|member| Member {
                id: member.member_id.clone(),
                client_id: member.client_id.clone(),
                host: member.host.clone(),
                instance_id: member.instance_id.clone(),
                assignment: member_partitions(&group, member),
            });
            (group.state, members.collect())
        });
        all.insert(name, described);
    }

    all
}

/// Records the first error, ignoring errors for groups deleted since they were listed.
fn keep_first_error(result: &mut Result<(), ClientError>, error: ClientError) {
    if result.is_ok() && !error.is(ErrorCode::GroupIdNotFound) {
        *result = Err(error);
    }
}

/// Loads members and offsets for the groups. Continues after errors and returns the first one.
pub async fn load_members_and_offsets(
    admin: &Admin,
    groups: &mut [GroupStatus],
) -> Result<(), ClientError> {
    let mut described = describe(admin, groups).await;

    let mut result = Ok(());
    for group in groups.iter_mut() {
        match described.remove(&group.name) {
            Some(Ok((state, members))) => {
                group.state = state;
                group.members = Some(members);
            }
            Some(Err(error)) => keep_first_error(&mut result, error),
            None => {}
        }
    }

    result.and(offsets(admin, groups).await)
}

/// Loads committed offsets for already described groups. Returns the first error.
pub async fn offsets(admin: &Admin, groups: &mut [GroupStatus]) -> Result<(), ClientError> {
    let non_share = names(groups, |group| {
        group.members.is_some() && group.kind != GroupType::Share
    });
    let mut committed = offsets_of_groups(admin, &non_share).await;

    let share = names(groups, |group| {
        group.members.is_some() && group.kind == GroupType::Share
    });
    let all_partitions = share
        .into_iter()
        .map(|name| (name, None))
        .collect::<BTreeMap<_, _>>();
    let mut share_offsets = admin.list_share_group_offsets(&all_partitions).await;

    let mut result = Ok(());
    for group in groups {
        let mut partitions = BTreeMap::<TopicPartition, PartitionStatus>::new();
        let mut add = |partition, committed, leader_epoch, share_lag| {
            let position = Position {
                committed,
                share_lag,
                ..Position::default()
            };
            let status = PartitionStatus {
                position,
                leader_epoch,
                ..PartitionStatus::default()
            };
            partitions.insert(partition, status);
        };

        match (
            committed.remove(&group.name),
            share_offsets.remove(&group.name),
        ) {
            (Some(Ok(offsets)), _) => {
                // A negative offset, which KafkaJS commits for a reset, means that there is none.
                // Kafka's tool still lists the partition.
                for (partition, result) in offsets {
                    match result {
                        Ok(Some(committed)) => add(
                            partition,
                            Some(committed.offset),
                            committed.leader_epoch,
                            None,
                        ),
                        Ok(None) => add(partition, None, None, None),
                        Err(_) => {}
                    }
                }
            }
            (_, Some(Ok(offsets))) => {
                for (partition, result) in offsets {
                    if let Ok(Some(offset)) = result {
                        add(partition, Some(offset.start_offset), None, offset.lag);
                    }
                }
            }
            (Some(Err(error)), _) | (_, Some(Err(error))) => keep_first_error(&mut result, error),
            (None, None) => {}
        }

        for (index, member) in group.members().iter().enumerate() {
            for partition in &member.assignment {
                partitions.entry(partition.clone()).or_default().member = Some(index);
            }
        }
        group.partitions = partitions.into_iter().collect();
    }
    result
}

/// Returns the offsets of the wanted partitions that have a leader, and the first error.
pub async fn fetch_log_offsets(
    admin: &Admin,
    topics: &[String],
    is_wanted: &(dyn Fn(&TopicPartition) -> bool + Sync),
    queries: &[OffsetQuery],
) -> (LogOffsetsByTopic, Option<ClientError>) {
    // Cache the leaders while the topics are described, which saves `list_offsets` a round trip.
    let first_partitions: Vec<TopicPartition> = topics
        .iter()
        .map(|topic| TopicPartition::new(topic, 0))
        .collect();
    let (described, _) = tokio::join!(
        admin.describe_topics(topics),
        admin.cluster().leaders(&first_partitions)
    );

    let mut logs = LogOffsetsByTopic::new();
    let mut partitions = BTreeSet::new();
    let mut first_error = None;
    for (topic, description) in described {
        match description {
            Ok(description) => {
                let with_leader = description
                    .partitions
                    .iter()
                    .filter(|info| info.leader.is_some())
                    .map(|info| TopicPartition::new(&topic, info.partition));
                partitions.extend(with_leader.filter(is_wanted));
                logs.insert(
                    topic,
                    vec![LogOffsets::default(); description.partitions.len()],
                );
            }
            Err(error) => {
                first_error.get_or_insert(error);
            }
        }
    }

    // Two queries run at a time, so the third, for the last stable offset, runs after the one for
    // the end offset. If it were older, the difference would look like an open transaction.
    for pair in queries.chunks(2) {
        let (first, second) = tokio::join!(
            run_query(admin, &partitions, pair.first()),
            run_query(admin, &partitions, pair.get(1))
        );

        for (&(_, _, field), results) in pair.iter().zip([first, second]) {
            for (partition, listed) in results {
                let log = logs
                    .get_mut(&partition.topic)
                    .and_then(|logs| logs.get_mut(partition.partition as usize));
                match (listed, log) {
                    (Ok(listed), Some(log)) => *field(log) = Some(listed.offset),
                    (Ok(_), None) => {}
                    (Err(error), _) => {
                        // Skip this partition in later queries, so that an unresponsive leader
                        // times out only once.
                        partitions.remove(&partition);
                        first_error.get_or_insert(error);
                    }
                }
            }
        }
    }

    (logs, first_error)
}

async fn run_query(
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
    query: Option<&OffsetQuery>,
) -> Results<TopicPartition, ListedOffset> {
    let Some(&(spec, isolation, _)) = query else {
        return Results::new();
    };

    let specs = partitions
        .iter()
        .map(|partition| (partition.clone(), spec))
        .collect::<BTreeMap<_, _>>();
    admin.list_offsets(&specs, isolation).await
}
