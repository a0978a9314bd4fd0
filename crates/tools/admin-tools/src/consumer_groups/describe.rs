//! Runs `--describe`, which shows a group's offsets and lag, its members, or its state.
//!
//! Source: `ConsumerGroupService.collectGroupsOffsets`, `collectGroupsMembers`,
//! `collectGroupsState`.

use std::collections::BTreeSet;
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::Exit;
use ottla_cli::java_exception;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_client::admin::{Admin, ConsumerGroupDescription, GroupState};
use ottla_wire::protocol::error_code::ErrorCode;

use super::rows::{self, GroupMembers, GroupOffsets, Member};
use super::selection::GroupSelection;
use crate::group_status::GroupStatus;
use crate::group_tools::{Kind, explain_error, group_ids};

pub(super) async fn run(
    session: &mut Session,
    options: &Options,
    admin: &Admin,
) -> anyhow::Result<Exit> {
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
        let groups = session
            .with_progress(
                "Reading offsets",
                GroupSelection::new(session, options, admin).sample_groups(groups),
            )
            .await?;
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
    let results = session
        .with_progress("Describing groups", admin.describe_consumer_groups(ids))
        .await;
    let mut groups = Vec::new();
    let mut exit = Exit::SUCCESS;
    let single = results.len() == 1;
    for (id, result) in results {
        let error = match result {
            Ok(group) if group.state == GroupState::Dead && !session.compat() => {
                ErrorCode::GroupIdNotFound.into()
            }
            Ok(group) => {
                groups.push(group);
                continue;
            }
            Err(error) => error,
        };
        if session.compat() {
            return Err(java_exception::wrap_future_error(error));
        }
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
        if single {
            return Err(failure);
        }
        exit = session.report(&failure);
    }
    Ok((groups, exit))
}

/// Fallback that describes a group whose member assignments cannot be decoded. Returns `None` if it
/// is not a consumer group or the request fails.
async fn describe_without_assignments(admin: &Admin, id: &str) -> Option<ConsumerGroupDescription> {
    let group = admin
        .describe_classic_groups(&[id.to_owned()])
        .await
        .remove(id)?
        .ok()?;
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

/// Prints a notice about the group's state. Returns whether there are rows to print.
fn print_state_notice(
    session: &mut Session,
    group: &str,
    state: &str,
    rows: usize,
) -> anyhow::Result<bool> {
    let comment = match GroupState::parse(state) {
        GroupState::Dead => {
            if session.compat() {
                writeln!(
                    session.out,
                    "\nError: Consumer group '{group}' does not exist."
                )?;
            }
            return Ok(false);
        }
        GroupState::Empty => Some((
            "",
            format!("Consumer group '{group}' has no active members."),
        )),
        GroupState::PreparingRebalance
        | GroupState::CompletingRebalance
        | GroupState::Assigning
        | GroupState::Reconciling => Some((
            "Warning: ",
            format!("Consumer group '{group}' is rebalancing."),
        )),
        _ => None,
    };
    match comment {
        Some((label, comment)) if session.prints_kafkas_notices() => {
            writeln!(session.err, "\n{label}{comment}")?
        }
        Some((_, comment)) if !session.quiet() => session.warn(comment),
        _ => {}
    }
    Ok(rows > 0)
}

pub(super) fn print_offsets(
    session: &mut Session,
    groups: &[GroupStatus],
    verbose: bool,
) -> anyhow::Result<()> {
    let kafkas_order = session.compat();
    match session.format() {
        Format::Json => print_json(
            session,
            &groups
                .iter()
                .map(|group| GroupOffsets::new(group, kafkas_order))
                .collect::<Vec<_>>(),
        )?,
        Format::Table => {
            for (at, group) in groups.iter().enumerate() {
                let gap = if at > 0 { "\n" } else { "" };
                let table = rows::offsets_table(
                    group,
                    &rows::partitions(group, kafkas_order),
                    session.width(),
                    session.color(),
                );
                write!(session.out, "{gap}{table}")?;
            }
        }
        Format::Plain => {
            for group in groups {
                if print_state_notice(
                    session,
                    &group.name,
                    group.state.name(),
                    group.partitions.len(),
                )? {
                    session.out.write_all(
                        rows::offsets_plain(&GroupOffsets::new(group, kafkas_order), verbose)
                            .as_bytes(),
                    )?;
                }
            }
        }
    }
    // Kafka's columns count deleted records as lag, and cannot show that they were deleted.
    for group in groups {
        let is_shown = group.is_inspected && session.format() != Format::Plain;
        if let Some(text) = group
            .deleted_records_text()
            .filter(|_| !is_shown && !session.quiet())
        {
            session.warn(format_args!("group '{}': {text}", group.name));
        }
    }
    Ok(())
}

fn print_members(
    session: &mut Session,
    groups: &[GroupMembers],
    verbose: bool,
) -> anyhow::Result<()> {
    match session.format() {
        Format::Json => print_json(session, &groups)?,
        Format::Table => rows::members_table(groups).print(session)?,
        Format::Plain => {
            for group in groups {
                print_state_notice(session, &group.group, &group.state, group.members.len())?;
                session
                    .out
                    .write_all(rows::members_plain(group, verbose).as_bytes())?;
            }
        }
    }
    Ok(())
}

fn print_states(
    session: &mut Session,
    groups: &[rows::GroupState],
    verbose: bool,
) -> anyhow::Result<()> {
    match session.format() {
        Format::Json => print_json(session, &groups)?,
        Format::Table => rows::state_table(groups).print(session)?,
        Format::Plain => {
            for group in groups {
                if print_state_notice(session, &group.group, &group.state, 1)? {
                    session
                        .out
                        .write_all(rows::state_plain(group, verbose).as_bytes())?;
                }
            }
        }
    }
    Ok(())
}
