//! Describes consumer groups: their offsets and lag, their members, or their state.
//!
//! Source: `ConsumerGroupService.collectGroupsOffsets`, `collectGroupsMembers`,
//! `collectGroupsState`.

use ottla_cli::exit::Exit;
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_client_core::admin::ConsumerGroupDescription;
use ottla_operations::groups::describe::describe_leniently;
use ottla_operations::groups::lag::LagSampler;
use ottla_operations::groups::select::Groups;

use super::report::{print_lag, print_members, print_states, print_status};
use super::request::{Sampling, View};
use super::rows::{self, GroupMembers, Member};
use super::{lag_check, watch};
use crate::group_tools::connection::Connected;
use crate::group_tools::request::Describe;

pub(super) async fn run(
    session: &mut Session,
    tool: Connected<'_>,
    request: &Describe<View>,
) -> anyhow::Result<Exit> {
    let (behavior, verbose) = (tool.behavior, request.verbose);
    let lag = match &request.view {
        View::Lag(lag) => lag,
        View::Members => {
            let (groups, exit) = describe(session, tool, &request.groups).await?;
            let groups: Vec<_> = groups.into_iter().map(members).collect();
            return print_members(session, behavior, &groups, verbose).map(|()| exit);
        }
        View::State => {
            let (groups, exit) = describe(session, tool, &request.groups).await?;
            let groups: Vec<_> = groups.into_iter().map(state).collect();
            return print_states(session, behavior, &groups, verbose).map(|()| exit);
        }
    };

    let mut sampler = LagSampler::new(tool.admin, &request.groups, &lag.query).await?;
    match lag.sampling {
        Sampling::Watch(interval) => {
            watch::run(session, behavior, sampler, lag.layout, verbose, interval).await
        }
        Sampling::Check { limits, wait } => {
            let (groups, verdict) = lag_check::run(session, tool, sampler, limits, wait).await?;
            print_status(session, behavior, lag, &groups, verbose)?;
            Ok(verdict.print(session))
        }
        Sampling::Once if lag.query.includes_all_kinds => {
            let groups = session
                .with_progress("Reading offsets", sampler.sample())
                .await?;
            print_status(session, behavior, lag, &groups, verbose)?;

            if groups.is_empty() && !session.quiet() {
                session.warn(if lag.query.topics.is_empty() {
                    "there are no groups"
                } else {
                    "no group reads this topic"
                });
            }
            Ok(Exit::SUCCESS)
        }
        Sampling::Once => {
            let (groups, exit) = describe(session, tool, &request.groups).await?;
            let sampling = sampler.sample_groups(groups);
            let groups = session.with_progress("Reading offsets", sampling).await?;
            print_lag(session, behavior, lag, &groups, verbose)?;

            let has_none = groups.is_empty() && exit == Exit::SUCCESS;
            if has_none && session.format() == Format::Table && !session.quiet() {
                session.warn("there are no consumer groups");
            }
            Ok(exit)
        }
    }
}

/// Describes the selected groups, and reports those that cannot be described.
async fn describe(
    session: &mut Session,
    tool: Connected<'_>,
    groups: &Groups,
) -> anyhow::Result<(Vec<ConsumerGroupDescription>, Exit)> {
    let ids = tool.ids(session, groups).await?;
    let describing = async {
        if tool.behavior.stops_at_first_error {
            (tool.admin.describe_consumer_groups(&ids).await, Vec::new())
        } else {
            describe_leniently(tool.admin, &ids).await
        }
    };
    let (results, incomplete) = session.with_progress("Describing groups", describing).await;

    for (id, error) in incomplete {
        session.warn(format_args!(
            "group '{id}': {error}; omitting the partition assignments"
        ));
    }
    tool.collect(session, results).await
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
