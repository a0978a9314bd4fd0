//! Runs `--describe`, which shows a group's offsets and lag, its members, or its state.
//!
//! Source: `ConsumerGroupService.collectGroupsOffsets`, `collectGroupsMembers`,
//! `collectGroupsState`.

use std::collections::BTreeSet;

use ottla_cli::args::Options;
use ottla_cli::exit::Exit;
use ottla_cli::java_exception;
use ottla_cli::session::Session;
use ottla_client::admin::{Admin, ConsumerGroupDescription, GroupState, Results};
use ottla_wire::protocol::error_code::ErrorCode;

use super::report::{print_members, print_offsets, print_states};
use super::rows::{self, GroupMembers, Member};
use super::selection::GroupSelection;
use crate::group_tools::behavior::Behavior;
use crate::group_tools::{Kind, explain_error, group_ids};

pub(super) async fn run(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    let ids = group_ids(session, options, admin, Kind::Consumer).await?;
    let results = session
        .with_progress("Describing groups", admin.describe_consumer_groups(&ids))
        .await;
    let (groups, exit) = if behavior.stops_at_first_error {
        // Kafka's tool fails with the first error, and shows no group.
        let groups: Result<Vec<_>, _> = results.into_values().collect();
        (
            groups.map_err(java_exception::wrap_future_error)?,
            Exit::SUCCESS,
        )
    } else {
        skip_failed(session, admin, results).await?
    };

    let verbose = options.has("verbose");
    if options.has("members") {
        let groups: Vec<GroupMembers> = groups.into_iter().map(members).collect();
        print_members(session, behavior, &groups, verbose)?;
    } else if options.has("state") {
        let groups: Vec<rows::GroupState> = groups.into_iter().map(state).collect();
        print_states(session, behavior, &groups, verbose)?;
    } else {
        let mut selection = GroupSelection::new(session, behavior, options, admin);
        let groups = session
            .with_progress("Reading offsets", selection.sample_groups(groups))
            .await?;
        print_offsets(session, behavior, &groups, verbose)?;
    }

    Ok(exit)
}

/// Returns the groups that exist, and reports the others. If only one group was requested, its
/// error is returned instead.
async fn skip_failed(
    session: &mut Session,
    admin: &Admin,
    results: Results<String, ConsumerGroupDescription>,
) -> anyhow::Result<(Vec<ConsumerGroupDescription>, Exit)> {
    let is_single = results.len() == 1;
    let mut groups = Vec::new();
    let mut exit = Exit::SUCCESS;

    for (id, result) in results {
        let error = match result {
            Ok(group) if group.state == GroupState::Dead => ErrorCode::GroupIdNotFound.into(),
            Ok(group) => {
                groups.push(group);
                continue;
            }
            Err(error) => error,
        };

        if error.is(ErrorCode::UnknownServerError)
            && let Some(group) = describe_without_assignments(admin, &id).await
        {
            session.warn(format_args!(
                "group '{id}': {error}; omitting the partition assignments"
            ));
            groups.push(group);
            continue;
        }

        let failure = explain_error(admin, Kind::Consumer, &id, error).await;
        if is_single {
            return Err(failure);
        }
        exit = session.report(&failure);
    }

    Ok((groups, exit))
}

/// Fallback that describes a group whose member assignments cannot be decoded. Returns `None` if it
/// is not a consumer group or the request fails.
async fn describe_without_assignments(admin: &Admin, id: &str) -> Option<ConsumerGroupDescription> {
    let mut described = admin.describe_classic_groups(&[id.to_owned()]).await;
    let group = described.remove(id)?.ok()?;
    if group.protocol != "consumer" {
        return None;
    }

    group.into_consumer_group(|_| Ok(BTreeSet::new())).ok()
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

    GroupMembers {
        group: group.group_id,
        state: group.state.to_string(),
        members,
    }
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
