//! Prints the result of `--describe` in the chosen format, with notices about the groups' states.

use std::io::{self, Write};

use ottla_cli::args::Options;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_client_core::admin::GroupState;

use super::rows::{self, GroupMembers, GroupOffsets};
use super::selection::STATUS_FLAGS;
use crate::group_status::GroupStatus;
use crate::group_tools::behavior::Behavior;

/// Prints the lag of the groups: their totals, their status, or their partitions.
pub(super) fn print_lag(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    groups: &[GroupStatus],
) -> anyhow::Result<()> {
    let format = session.format();
    let verbose = options.has("verbose");

    // Only `ottla lag` has `--by`.
    let unit = options.value_if_defined("by")?;
    let is_by_topic = unit == Some("topic");
    let prints_totals = match unit {
        Some("auto") => format == Format::Table && !options.has("group") && !verbose,
        Some("group" | "topic") => format != Format::Json,
        _ => false,
    };

    let parts: Vec<_>;
    let mut groups = groups;
    if is_by_topic {
        parts = groups
            .iter()
            .flat_map(GroupStatus::split_by_topic)
            .collect();
        groups = &parts;
    }

    if prints_totals {
        if !groups.is_empty() {
            rows::totals_table(groups, is_by_topic).print(session)?;
        }
    } else if format == Format::Plain && STATUS_FLAGS.iter().any(|flag| options.has(flag)) {
        for group in groups {
            let text = rows::status_text(group, None, false);
            session.out.write_all(text.as_bytes())?;
        }
    } else {
        print_offsets(session, behavior, groups, verbose)?;
    }
    Ok(())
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
