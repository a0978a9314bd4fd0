//! Runs `--describe`, which shows a group's offsets and lag, its members, or its state.
//!
//! Source: `ConsumerGroupService.collectGroupsOffsets`, `collectGroupsMembers`,
//! `collectGroupsState`.

use std::collections::BTreeSet;

use ottla_cli::args::Options;
use ottla_cli::exit::Exit;
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, ConsumerGroupDescription};
use ottla_wire::protocol::error_code::ErrorCode;

use super::report::{print_lag, print_members, print_states};
use super::rows::{self, GroupMembers, Member};
use super::selection::GroupSelection;
use crate::group_tools::behavior::Behavior;
use crate::group_tools::{Kind, collect_descriptions, describe_existing, group_ids};

pub(super) async fn run(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    let ids = group_ids(session, options, admin, Kind::Consumer).await?;
    let describe = async {
        if behavior.stops_at_first_error {
            admin.describe_consumer_groups(&ids).await
        } else {
            describe_existing(admin, &ids).await
        }
    };
    let mut results = session.with_progress("Describing groups", describe).await;

    for (id, result) in &mut results {
        if let Err(error) = result
            && error.is(ErrorCode::UnknownServerError)
            && !behavior.stops_at_first_error
            && let Some(group) = describe_without_assignments(admin, id).await
        {
            session.warn(format_args!(
                "group '{id}': {error}; omitting the partition assignments"
            ));
            *result = Ok(group);
        }
    }
    let (groups, exit) =
        collect_descriptions(session, behavior, admin, Kind::Consumer, results).await?;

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
        print_lag(session, behavior, options, &groups)?;
        if ids.is_empty() && session.format() == Format::Table && !session.quiet() {
            session.warn("there are no consumer groups");
        }
    }

    Ok(exit)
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
