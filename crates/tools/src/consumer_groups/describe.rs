//! Runs `--describe`, which shows a group's offsets and lag, its members, or its state.
//!
//! Source: `ConsumerGroupService.collectGroupsOffsets`, `collectGroupsMembers`,
//! `collectGroupsState`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use ottla_wire::internal::Collect;

use super::rows::{self, GroupMembers, GroupOffsets, Member, PartitionOffsets};
use crate::args::Options;
use crate::client::admin::{Admin, ConsumerGroupDescription, GroupState, IsolationLevel, MemberDescription, OffsetAndMetadata, OffsetSpec};
use crate::common::topic_partition::TopicPartition;
use crate::exit::Exit;
use crate::group_tools::target::committed;
use crate::group_tools::{Kind, explain, group_ids};
use crate::java_exception;
use crate::output::{Format, print_json};
use crate::protocol::error_code::ErrorCode;
use crate::session::Session;

pub(super) async fn run(session: &mut Session, options: &Options, admin: &Admin) -> anyhow::Result<Exit> {
    let ids = group_ids(session, options, admin, Kind::Consumer).await?;
    let verbose = options.has("verbose");
    let (groups, exit) = describe(session, admin, &ids).await?;
    if options.has("members") {
        let groups: Vec<GroupMembers> = groups.into_iter().map(members).collect();
        print_members(session, &groups, verbose)?;
    } else if options.has("state") {
        let groups: Vec<rows::GroupState> = groups.into_iter().map(state).collect();
        print_states(session, &groups, verbose)?;
    } else {
        let reading = offsets(admin, &groups, session.compat());
        let groups = session.with_progress("Reading offsets", reading).await?;
        print_offsets(session, &groups, verbose)?;
    }
    Ok(exit)
}

/// Describes groups, sorted by id. A group that does not exist is reported and skipped; if it is
/// the only requested group, the call fails with that error.
pub(super) async fn describe(
    session: &mut Session,
    admin: &Admin,
    ids: &[String],
) -> anyhow::Result<(Vec<ConsumerGroupDescription>, Exit)> {
    let results = session.with_progress("Describing groups", admin.describe_consumer_groups(ids)).await;
    let mut groups = Vec::new();
    let mut exit = Exit::SUCCESS;
    let single = results.len() == 1;
    for (id, result) in results {
        let error = match result {
            Ok(group) if group.state == GroupState::Dead && !session.compat() => ErrorCode::GroupIdNotFound.into(),
            Ok(group) => {
                groups.push(group);
                continue;
            }
            Err(error) => error,
        };
        if session.compat() {
            return Err(java_exception::awaited(error));
        }
        if error.is(ErrorCode::UnknownServerError)
            && let Some(group) = without_assignments(admin, &id).await
        {
            session.warn(format_args!("group '{id}': {error}; leaving out who has which partition"));
            groups.push(group);
            continue;
        }
        let failure = explain(admin, Kind::Consumer, &id, error).await;
        if single {
            return Err(failure);
        }
        exit = session.report(&failure);
    }
    Ok((groups, exit))
}

/// Describes a group whose assignments cannot be read. This works because its state and offsets do
/// not depend on them. Returns `None` if the group is not a consumer group, or if this request
/// fails too.
async fn without_assignments(admin: &Admin, id: &str) -> Option<ConsumerGroupDescription> {
    let group = admin.describe_classic_groups(&[id.to_owned()]).await.remove(id)?.ok()?;
    if group.protocol != "consumer" {
        return None;
    }
    group.into_consumer_group(|_| Ok(BTreeSet::new())).ok()
}

/// Returns the log end offsets. A partition without a leader has none. With `strict`, a missing
/// topic is an error, as in Kafka's tool.
pub(super) async fn end_offsets(
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
    strict: bool,
) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
    let topics: BTreeSet<&str> = partitions.iter().map(|partition| partition.topic.as_str()).collect_set();
    let topics: Vec<String> = topics.into_iter().map(str::to_owned).collect();
    let mut specs = BTreeMap::new();
    for (topic, description) in admin.describe_topics(&topics).await {
        match description {
            Ok(description) => {
                for partition in description.partitions.iter().filter(|partition| partition.leader.is_some()) {
                    let partition = TopicPartition::new(topic.clone(), partition.partition);
                    if partitions.contains(&partition) {
                        specs.insert(partition, OffsetSpec::Latest);
                    }
                }
            }
            Err(error) if strict => return Err(java_exception::thrown(error)),
            Err(_) => {}
        }
    }
    let mut offsets = BTreeMap::new();
    for (partition, listed) in admin.list_offsets(&specs, IsolationLevel::ReadUncommitted).await {
        match listed {
            Ok(listed) => {
                offsets.insert(partition, listed.offset);
            }
            Err(error) if strict => return Err(java_exception::thrown(error)),
            Err(_) => {}
        }
    }
    Ok(offsets)
}

/// Reads the offsets of groups, for the partitions of each member and for those that no member has.
/// With `kafkas_way` they are sorted as in Kafka's tool, and this fails in the same cases as that
/// tool.
pub(crate) async fn offsets(admin: &Admin, groups: &[ConsumerGroupDescription], kafkas_way: bool) -> anyhow::Result<Vec<GroupOffsets>> {
    let mut all = Vec::new();
    let mut partitions = BTreeSet::new();
    for group in groups {
        let committed = committed(admin, &group.group_id).await?;
        partitions.extend(committed.keys().cloned());
        partitions.extend(group.members.iter().flat_map(|member| member.assignment.iter().cloned()));
        all.push((group, committed));
    }
    let end_offsets = end_offsets(admin, &partitions, kafkas_way).await?;
    Ok(all.into_iter().map(|(group, committed)| group_offsets(group, &committed, &end_offsets, kafkas_way)).collect())
}

fn group_offsets(
    group: &ConsumerGroupDescription,
    committed: &BTreeMap<TopicPartition, Option<OffsetAndMetadata>>,
    end_offsets: &BTreeMap<TopicPartition, i64>,
    kafkas_order: bool,
) -> GroupOffsets {
    let row = |partition: &TopicPartition, member: Option<&MemberDescription>| {
        let offset = committed.get(partition).and_then(Option::as_ref);
        let current_offset = offset.map(|offset| offset.offset);
        let log_end_offset = end_offsets.get(partition).copied();
        PartitionOffsets {
            topic: Some(partition.topic.clone()),
            partition: Some(partition.partition),
            leader_epoch: offset.and_then(|offset| offset.leader_epoch),
            current_offset,
            log_end_offset,
            lag: current_offset.zip(log_end_offset).map(|(current, end)| end - current),
            consumer_id: member.map(|member| member.member_id.clone()),
            host: member.map(|member| member.host.clone()),
            client_id: member.map(|member| member.client_id.clone()),
        }
    };
    let mut members: Vec<&MemberDescription> = group.members.iter().filter(|member| !member.assignment.is_empty()).collect();
    // Kafka's tool prints the member with the most partitions first.
    members.sort_by_key(|member| std::cmp::Reverse(member.assignment.len()));
    let mut partitions: Vec<PartitionOffsets> =
        members.iter().flat_map(|member| member.assignment.iter().map(|partition| row(partition, Some(member)))).collect();
    let assigned: BTreeSet<&TopicPartition> = members.iter().flat_map(|member| &member.assignment).collect_set();
    partitions.extend(committed.keys().filter(|partition| !assigned.contains(partition)).map(|partition| row(partition, None)));
    if !kafkas_order {
        partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    }
    GroupOffsets::new(&group.group_id, group.state.to_string(), partitions)
}

fn members(group: ConsumerGroupDescription) -> GroupMembers {
    let target_epoch = group.target_assignment_epoch;
    let members = group
        .members
        .into_iter()
        .map(|member| Member {
            consumer_id: member.member_id,
            group_instance_id: member.group_instance_id,
            host: member.host,
            client_id: member.client_id,
            current_epoch: member.member_epoch,
            target_epoch,
            assignment: member.assignment.into_iter().collect(),
            target_assignment: member.target_assignment.into_iter().flatten().collect(),
            upgraded: member.upgraded,
        })
        .collect();
    GroupMembers { group: group.group_id, state: group.state.to_string(), members }
}

fn state(group: ConsumerGroupDescription) -> rows::GroupState {
    rows::GroupState {
        group: group.group_id,
        coordinator: format!("{}:{}", group.coordinator.host, group.coordinator.port),
        coordinator_id: group.coordinator.id,
        assignment_strategy: Some(group.partition_assignor).filter(|name| !name.is_empty()),
        state: group.state.to_string(),
        group_epoch: group.group_epoch,
        target_assignment_epoch: group.target_assignment_epoch,
        member_count: group.members.len(),
    }
}

/// Prints a comment on a group's state above its rows. Returns whether there are rows to print.
fn comment_on_state(session: &mut Session, group: &str, state: &str, rows: usize) -> anyhow::Result<bool> {
    let comment = match GroupState::parse(state) {
        GroupState::Dead => {
            if session.compat() {
                writeln!(session.out, "\nError: Consumer group '{group}' does not exist.")?;
            }
            return Ok(false);
        }
        GroupState::Empty => Some(("", format!("Consumer group '{group}' has no active members."))),
        GroupState::PreparingRebalance | GroupState::CompletingRebalance | GroupState::Assigning | GroupState::Reconciling => {
            Some(("Warning: ", format!("Consumer group '{group}' is rebalancing.")))
        }
        _ => None,
    };
    match comment {
        Some((label, comment)) if session.compat() => writeln!(session.err, "\n{label}{comment}")?,
        Some((_, comment)) if !session.quiet() => session.warn(comment),
        _ => {}
    }
    Ok(rows > 0)
}

pub(super) fn print_offsets(session: &mut Session, groups: &[GroupOffsets], verbose: bool) -> anyhow::Result<()> {
    match session.format() {
        Format::Json => print_json(session, &groups)?,
        Format::Table => {
            for (at, group) in groups.iter().enumerate() {
                let gap = if at > 0 { "\n" } else { "" };
                let table = rows::offsets_table(group, session.width(), session.color());
                write!(session.out, "{gap}{table}")?;
            }
        }
        Format::Plain => {
            for group in groups {
                if comment_on_state(session, &group.group, &group.state, group.partitions.len())? {
                    session.out.write_all(rows::offsets_plain(group, verbose).as_bytes())?;
                }
            }
        }
    }
    Ok(())
}

fn print_members(session: &mut Session, groups: &[GroupMembers], verbose: bool) -> anyhow::Result<()> {
    match session.format() {
        Format::Json => print_json(session, &groups)?,
        Format::Table => rows::members_table(groups).print(session)?,
        Format::Plain => {
            for group in groups {
                comment_on_state(session, &group.group, &group.state, group.members.len())?;
                session.out.write_all(rows::members_plain(group, verbose).as_bytes())?;
            }
        }
    }
    Ok(())
}

fn print_states(session: &mut Session, groups: &[rows::GroupState], verbose: bool) -> anyhow::Result<()> {
    match session.format() {
        Format::Json => print_json(session, &groups)?,
        Format::Table => rows::state_table(groups).print(session)?,
        Format::Plain => {
            for group in groups {
                if comment_on_state(session, &group.group, &group.state, 1)? {
                    session.out.write_all(rows::state_plain(group, verbose).as_bytes())?;
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::admin::GroupType;
    use crate::client::metadata::Broker;

    fn member(id: &str, partitions: &[i32]) -> MemberDescription {
        MemberDescription {
            member_id: id.into(),
            group_instance_id: None,
            rack_id: None,
            client_id: "c".into(),
            host: "/h".into(),
            assignment: partitions.iter().map(|&partition| TopicPartition::new("t", partition)).collect(),
            target_assignment: None,
            member_epoch: None,
            upgraded: None,
        }
    }

    #[test]
    fn rows_are_of_members_first_only_where_kafkas_order_is_asked_for() {
        let group = ConsumerGroupDescription {
            group_id: "g".into(),
            is_simple_consumer_group: false,
            members: vec![member("few", &[0]), member("many", &[2, 3]), member("idle", &[])],
            partition_assignor: "range".into(),
            type_: GroupType::Classic,
            state: GroupState::Stable,
            coordinator: Broker { id: 1, host: "h".into(), port: 1, rack: None },
            authorized_operations: None,
            group_epoch: None,
            target_assignment_epoch: None,
        };
        let at = |offset| Some(OffsetAndMetadata { offset, leader_epoch: Some(4), metadata: String::new() });
        let committed = [(TopicPartition::new("t", 1), at(5)), (TopicPartition::new("t", 2), at(7))].into();
        let ends: BTreeMap<TopicPartition, i64> = (0..4).map(|partition| (TopicPartition::new("t", partition), 10)).collect();
        let order = |kafkas| {
            let offsets = group_offsets(&group, &committed, &ends, kafkas);
            assert_eq!((offsets.total_lag, offsets.lag_is_partial), (Some(8), true));
            offsets.partitions.iter().filter_map(|row| row.partition).collect::<Vec<_>>()
        };
        assert_eq!(order(true), [2, 3, 0, 1]);
        assert_eq!(order(false), [0, 1, 2, 3]);
        let rows = group_offsets(&group, &committed, &ends, false).partitions;
        assert_eq!((rows[0].current_offset, rows[0].lag), (None, None));
        assert_eq!((rows[1].consumer_id.as_deref(), rows[1].lag, rows[1].leader_epoch), (None, Some(5), Some(4)));
        assert_eq!(rows[2].consumer_id.as_deref(), Some("many"));
    }
}
