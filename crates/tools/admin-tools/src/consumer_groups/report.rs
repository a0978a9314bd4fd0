//! Prints descriptions of consumer groups in the chosen format, with notices about their states.

use std::io::{self, Write};

use ottla_cli::exit::{Exit, is_broken_pipe};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_client_core::admin::GroupState;
use ottla_operations::groups::status::GroupStatus;
use serde_json::json;

use super::request::{LagView, Layout};
use super::rows::{self, GroupMembers, GroupOffsets};
use crate::group_tools::behavior::Behavior;

/// Prints the lag of the groups: their totals, their status, or their partitions.
pub(super) fn print_lag(
    session: &mut Session,
    behavior: Behavior,
    view: &LagView,
    groups: &[GroupStatus],
    verbose: bool,
) -> anyhow::Result<()> {
    let groups = if view.is_by_topic {
        &Vec::from_iter(groups.iter().flat_map(GroupStatus::split_by_topic))
    } else {
        groups
    };

    match view.layout {
        Layout::Partitions => print_offsets(session, behavior, groups, verbose)?,
        Layout::Totals if groups.is_empty() => {}
        Layout::Totals => rows::totals_table(groups, view.is_by_topic).print(session)?,
        Layout::Status => {
            for group in groups {
                let text = rows::status_text(group, None, false);
                session.out.write_all(text.as_bytes())?;
            }
        }
    }
    Ok(())
}

/// Like [`print_lag`], but a closed pipe, as with `head`, does not end the command. That would turn
/// a failed check into exit code 0.
pub(super) fn print_status(
    session: &mut Session,
    behavior: Behavior,
    view: &LagView,
    groups: &[GroupStatus],
    verbose: bool,
) -> anyhow::Result<()> {
    let printed = print_lag(session, behavior, view, groups, verbose);
    match printed.and_then(|()| Ok(session.out.flush()?)) {
        Err(error) if is_broken_pipe(&error) => {
            session.out = Box::new(io::sink());
            Ok(())
        }
        result => result,
    }
}

fn print_offsets(
    session: &mut Session,
    behavior: Behavior,
    groups: &[GroupStatus],
    verbose: bool,
) -> anyhow::Result<()> {
    let kafkas_order = behavior.orders_partitions_by_member;
    match session.format() {
        Format::Json => {
            let offsets: Vec<GroupOffsets> = groups
                .iter()
                .map(|group| GroupOffsets::new(group, kafkas_order))
                .collect();
            print_json(session, &offsets)?;
        }
        Format::Table => {
            for (index, group) in groups.iter().enumerate() {
                let gap = if index > 0 { "\n" } else { "" };
                let partitions = rows::partitions(group, kafkas_order);
                let table = rows::offsets_table(
                    group,
                    &partitions,
                    verbose,
                    session.width(),
                    session.color(),
                );
                write!(session.out, "{gap}{table}")?;
            }
        }
        Format::Plain => {
            for group in groups {
                let exists =
                    print_state_notice(session, behavior, &group.name, group.state.name())?;
                if exists && !group.partitions.is_empty() {
                    let text =
                        rows::offsets_plain(&GroupOffsets::new(group, kafkas_order), verbose);
                    session.out.write_all(text.as_bytes())?;
                }
            }
        }
    }

    // Kafka's columns count deleted records as lag, and cannot show that they were deleted.
    for group in groups {
        if session.format() == Format::Plain
            && !session.quiet()
            && let Some(text) = group.deleted_records_text()
        {
            session.warn(format_args!("group '{}': {text}", group.name));
        }
    }
    Ok(())
}

pub(super) fn print_members(
    session: &mut Session,
    behavior: Behavior,
    groups: &[GroupMembers],
    verbose: bool,
) -> anyhow::Result<()> {
    match session.format() {
        Format::Json => print_json(session, &groups)?,
        Format::Table => rows::members_table(groups, verbose).print(session)?,
        Format::Plain => {
            for group in groups {
                print_state_notice(session, behavior, &group.group, &group.state)?;
                let text = rows::members_plain(group, verbose);
                session.out.write_all(text.as_bytes())?;
            }
        }
    }
    Ok(())
}

pub(super) fn print_states(
    session: &mut Session,
    behavior: Behavior,
    groups: &[rows::GroupState],
    verbose: bool,
) -> anyhow::Result<()> {
    match session.format() {
        Format::Json => print_json(session, &groups)?,
        Format::Table => rows::state_table(groups, verbose).print(session)?,
        Format::Plain => {
            for group in groups {
                let exists = print_state_notice(session, behavior, &group.group, &group.state)?;
                if exists {
                    let text = rows::state_plain(group, verbose);
                    session.out.write_all(text.as_bytes())?;
                }
            }
        }
    }
    Ok(())
}

/// Prints a notice unless the group is stable. Returns whether the group exists.
fn print_state_notice(
    session: &mut Session,
    behavior: Behavior,
    group: &str,
    state: &str,
) -> io::Result<bool> {
    let (label, condition) = match GroupState::parse(state) {
        GroupState::Dead => {
            if behavior.prints_problems_to_stdout {
                writeln!(
                    session.out,
                    "\nError: Consumer group '{group}' does not exist."
                )?;
            }
            return Ok(false);
        }
        GroupState::Empty => ("", "has no active members"),
        GroupState::PreparingRebalance
        | GroupState::CompletingRebalance
        | GroupState::Assigning
        | GroupState::Reconciling => ("Warning: ", "is rebalancing"),
        _ => return Ok(true),
    };

    let notice = format!("Consumer group '{group}' {condition}.");
    if session.prints_kafkas_notices() {
        writeln!(session.err, "\n{label}{notice}")?;
    } else if !session.quiet() {
        session.warn(notice);
    }
    Ok(true)
}

/// Prints whether a subscription pattern is valid. `problem` is the reason if it is not.
pub(super) fn print_validation(
    session: &mut Session,
    pattern: &str,
    problem: Option<String>,
) -> anyhow::Result<Exit> {
    let is_json = session.format() == Format::Json;
    if is_json {
        let result = json!({"expression": pattern, "valid": problem.is_none(), "reason": problem});
        print_json(session, &result)?;
    } else {
        let verdict = problem
            .as_ref()
            .map_or("valid".to_owned(), |it| format!("invalid: {it}"));
        writeln!(
            session.out,
            "The regular expression `{pattern}` is {verdict}."
        )?;
    }

    // Kafka's tool exits with 0 even if the expression is invalid.
    let fails =
        problem.is_some() && (is_json || Behavior::of(session).reports_failure_in_exit_code);
    Ok(if fails { Exit::FAILURE } else { Exit::SUCCESS })
}
