//! Runs `--describe`, which shows the offsets, the members or the states of share groups.
//!
//! Source: `ShareGroupService.describeGroups`.

use std::collections::BTreeMap;
use std::io::Write;

use ottla_cli::exit::Exit;
use ottla_cli::java_exception;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, GroupState, ShareGroupDescription};
use ottla_operations::groups::status::Lag;

use super::rows::{self, Group, GroupOffsets, Member, PartitionOffset};
use crate::group_tools::connection::Connected;
use crate::group_tools::request::Describe;

/// What to show of each group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum View {
    Offsets,
    Members,
    State,
}

pub(super) async fn run(
    session: &mut Session,
    tool: Connected<'_>,
    request: &Describe<View>,
) -> anyhow::Result<Exit> {
    let ids = tool.ids(session, &request.groups).await?;
    let describing = tool.admin.describe_share_groups(&ids);
    let results = session.with_progress("Describing groups", describing).await;
    let (groups, exit) = tool.collect(session, results).await?;

    if request.view == View::Offsets {
        let reading = offsets(tool.admin, &groups);
        let groups = session.with_progress("Reading offsets", reading).await?;
        print_offsets(session, &groups, request.verbose)?;
    } else {
        let groups: Vec<Group> = groups.into_iter().map(group).collect();
        print_groups(
            session,
            &groups,
            request.view == View::Members,
            request.verbose,
        )?;
    }
    Ok(exit)
}

fn group(group: ShareGroupDescription) -> Group {
    let members = group.members.into_iter().map(|member| Member {
        consumer_id: member.member_id,
        host: member.host,
        client_id: member.client_id,
        member_epoch: member.member_epoch,
        assignment: member.assignment.into_iter().collect(),
    });
    Group {
        members: members.collect(),
        group: group.group_id,
        state: group.state.to_string(),
        coordinator: format!("{}:{}", group.coordinator.host, group.coordinator.port),
        coordinator_id: group.coordinator.id,
        group_epoch: group.group_epoch,
        assignment_epoch: group.target_assignment_epoch,
    }
}

async fn offsets(
    admin: &Admin,
    groups: &[ShareGroupDescription],
) -> anyhow::Result<Vec<GroupOffsets>> {
    // `None` asks for all partitions of a group.
    let wanted = groups
        .iter()
        .map(|group| (group.group_id.clone(), None))
        .collect::<BTreeMap<_, _>>();
    let mut listed = admin.list_share_group_offsets(&wanted).await;
    let mut all = Vec::new();

    for group in groups {
        let offsets = listed
            .remove(&group.group_id)
            .unwrap_or_else(|| Ok(Default::default()))
            .map_err(java_exception::wrap_rethrown)?;
        let mut partitions = Vec::new();

        for (partition, offset) in offsets {
            // Kafka's client also skips partitions that cannot be described.
            let Ok(offset) = offset else { continue };
            partitions.push(PartitionOffset {
                topic: partition.topic,
                partition: partition.partition,
                leader_epoch: offset.and_then(|offset| offset.leader_epoch),
                start_offset: offset.map(|offset| offset.start_offset),
                lag: offset.and_then(|offset| offset.lag),
            });
        }

        let total_lag = Lag::sum(partitions.iter().map(|partition| partition.lag)).total;
        all.push(GroupOffsets {
            group: group.group_id.clone(),
            state: group.state.to_string(),
            total_lag,
            partitions,
        });
    }

    Ok(all)
}

fn print_offsets(
    session: &mut Session,
    groups: &[GroupOffsets],
    verbose: bool,
) -> anyhow::Result<()> {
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
                if group.partitions.is_empty() {
                    writeln!(
                        session.out,
                        "\nShare group '{}' has no offset information.",
                        group.group
                    )?;
                } else {
                    session
                        .out
                        .write_all(rows::offsets_plain(group, verbose).as_bytes())?;
                }
            }
        }
    }

    Ok(())
}

/// Prints the groups' members if `shows_members` is set, and otherwise their states.
fn print_groups(
    session: &mut Session,
    groups: &[Group],
    shows_members: bool,
    verbose: bool,
) -> anyhow::Result<()> {
    match session.format() {
        Format::Json => print_json(session, &groups)?,
        Format::Table if shows_members => rows::members_table(groups).print(session)?,
        Format::Table => rows::state_table(groups).print(session)?,
        Format::Plain => {
            for group in groups {
                let state = GroupState::parse(&group.state);
                if state == GroupState::Dead {
                    writeln!(
                        session.out,
                        "\nError: Share group '{}' does not exist.",
                        group.group
                    )?;
                } else if state == GroupState::Empty {
                    let comment = format!("Share group '{}' has no active members.", group.group);
                    if session.prints_kafkas_notices() {
                        writeln!(session.err, "\n{comment}")?;
                    } else if !session.quiet() {
                        session.warn(comment);
                    }
                }

                if !shows_members {
                    session
                        .out
                        .write_all(rows::state_plain(group, verbose).as_bytes())?;
                } else if state != GroupState::Dead && !group.members.is_empty() {
                    session
                        .out
                        .write_all(rows::members_plain(group, verbose).as_bytes())?;
                }
            }
        }
    }

    Ok(())
}
