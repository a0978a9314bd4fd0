//! Runs `--describe`, which shows the offsets, the members or the states of streams groups.
//!
//! Source: `StreamsGroupService.describeGroups`.

use std::io::Write;

use ottla_cli::exit::Exit;
use ottla_cli::java_exception;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, GroupState, StreamsGroupDescription};
use ottla_operations::groups::streams;

use super::rows::{self, Group, GroupOffsets, Member};
use super::topology;
use crate::group_tools::behavior::Behavior;
use crate::group_tools::connection::Connected;
use crate::group_tools::request::Describe;

/// What to show of each group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum View {
    Offsets,
    Members,
    Topology,
    /// The state view. Kafka 4.4's assignor column is opt-in, because it would break scripts.
    State {
        with_assignor: bool,
    },
}

pub(super) async fn run(
    session: &mut Session,
    tool: Connected<'_>,
    request: &Describe<View>,
) -> anyhow::Result<Exit> {
    let Connected {
        admin, behavior, ..
    } = tool;
    let Describe { view, verbose, .. } = *request;

    let ids = tool.ids(session, &request.groups).await?;
    if view == View::Topology {
        return topology::run(session, tool, &ids).await;
    }

    let mut results = session
        .with_progress("Describing groups", admin.describe_streams_groups(&ids))
        .await;

    if behavior.stops_at_first_error {
        // Kafka's tool describes the groups in command-line order, and stops at the first failure.
        let named = request.groups.named();
        for id in if named.is_empty() { &ids[..] } else { named } {
            let Some(group) = results.remove(id) else {
                continue;
            };
            print(
                session,
                behavior,
                admin,
                vec![group.map_err(java_exception::wrap_future_error)?],
                view,
                verbose,
            )
            .await?;
        }

        return Ok(Exit::SUCCESS);
    }

    let (groups, exit) = tool.collect(session, results).await?;
    print(session, behavior, admin, groups, view, verbose).await?;
    Ok(exit)
}

async fn print(
    session: &mut Session,
    behavior: Behavior,
    admin: &Admin,
    groups: Vec<StreamsGroupDescription>,
    view: View,
    verbose: bool,
) -> anyhow::Result<()> {
    if view == View::Offsets {
        return print_offsets(session, behavior, admin, &groups, verbose).await;
    }

    let groups: Vec<Group> = groups.into_iter().map(group).collect();
    match (session.format(), view) {
        (Format::Json, _) => print_json(session, &groups)?,
        (Format::Table, View::Members) => rows::members_table(&groups).print(session)?,
        (Format::Table, _) => rows::state_table(&groups).print(session)?,
        (Format::Plain, View::Members) => {
            for group in &groups {
                if has_rows(
                    session,
                    behavior,
                    &group.group,
                    &group.state,
                    group.members.len(),
                )? {
                    session
                        .out
                        .write_all(rows::members_plain(group, verbose).as_bytes())?;
                }
            }
        }
        (Format::Plain, _) => {
            let with_assignor = view
                == View::State {
                    with_assignor: true,
                };
            for group in &groups {
                print_state_notice(session, &group.group, &group.state)?;
                session
                    .out
                    .write_all(rows::state_plain(group, verbose, with_assignor).as_bytes())?;
            }
        }
    }

    Ok(())
}

fn group(group: StreamsGroupDescription) -> Group {
    Group {
        group: group.group_id,
        state: group.state.to_string(),
        coordinator: format!("{}:{}", group.coordinator.host, group.coordinator.port),
        coordinator_id: group.coordinator.id,
        group_epoch: group.group_epoch,
        target_assignment_epoch: group.target_assignment_epoch,
        topology_epoch: group.topology.map_or(0, |topology| topology.epoch),
        members: group.members.into_iter().map(Member::from).collect(),
        assignor: group.assignor,
    }
}

async fn print_offsets(
    session: &mut Session,
    behavior: Behavior,
    admin: &Admin,
    groups: &[StreamsGroupDescription],
    verbose: bool,
) -> anyhow::Result<()> {
    let is_plain = session.format() == Format::Plain;
    let mut shown = Vec::new();
    for group in groups {
        let reading = streams::offsets(admin, group, !is_plain);
        let partitions = session.with_progress("Reading offsets", reading).await?;
        let total_lag = partitions
            .iter()
            .map(|partition| partition.lag.max(0))
            .sum();
        shown.push(GroupOffsets {
            group: group.group_id.clone(),
            state: group.state.to_string(),
            total_lag,
            partitions,
        });
    }

    match session.format() {
        Format::Json => print_json(session, &shown)?,
        Format::Table => {
            for (at, group) in shown.iter().enumerate() {
                let gap = if at > 0 { "\n" } else { "" };
                let table = rows::offsets_table(group, session.width(), session.color());
                write!(session.out, "{gap}{table}")?;
            }
        }
        Format::Plain => {
            for (group, described) in shown.iter().zip(groups) {
                if has_rows(
                    session,
                    behavior,
                    &group.group,
                    &group.state,
                    described.members.len(),
                )? {
                    session
                        .out
                        .write_all(rows::offsets_plain(group, verbose).as_bytes())?;
                }
            }
        }
    }

    Ok(())
}

/// Returns whether a group has rows to show. Kafka's tool prints nothing for a group without
/// members; if problems are explained, this prints the reason.
fn has_rows(
    session: &mut Session,
    behavior: Behavior,
    group: &str,
    state: &str,
    members: usize,
) -> anyhow::Result<bool> {
    let has_rows = GroupState::parse(state) != GroupState::Dead && members > 0;
    if has_rows || behavior.explains_problems {
        print_state_notice(session, group, state)?;
    }
    Ok(has_rows)
}

fn print_state_notice(session: &mut Session, group: &str, state: &str) -> anyhow::Result<()> {
    let comment = match GroupState::parse(state) {
        GroupState::Dead => format!("Streams group '{group}' does not exist."),
        GroupState::Empty => format!("Streams group '{group}' has no active members."),
        _ => return Ok(()),
    };
    if session.prints_kafkas_notices() {
        writeln!(session.out, "\nError: {comment}")?;
    } else if !session.quiet() {
        session.warn(comment);
    }
    Ok(())
}
