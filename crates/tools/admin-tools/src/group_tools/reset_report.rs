//! Prints what a reset finds and changes, and saves the old offsets so that it can be undone.

use std::collections::BTreeMap;
use std::io::{self, Write};

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception;
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_operations::groups::offsets::{NewOffsets, OffsetsByGroup};
use ottla_operations::groups::reset::{Notice, ResetPlan};
use ottla_operations::groups::target::Adjustment;
use ottla_operations::groups::{Kind, stop_members_hint};
use ottla_wire::common::escape::shell_word;
use ottla_wire::protocol::error_code::ErrorCode;

use super::behavior::Behavior;
use super::connection::Connected;
use super::errors::worded;
use super::request::{Mode, ResetOffsets};
use super::resets;
use ottla_wire::common::errors::{pluralize, pluralize_with_commas};

/// Prints the notices of a plan. Returns a failure if one of them is an error.
pub(super) fn print_notices(
    session: &mut Session,
    tool: Connected<'_>,
    notices: Vec<Notice>,
) -> io::Result<Exit> {
    let behavior = tool.behavior;
    let is_like_kafka = behavior.prints_problems_to_stdout;
    let mut exit = Exit::SUCCESS;

    for notice in notices {
        match notice {
            // Kafka's share groups tool exits with this message instead of its "Error:" line.
            Notice::Active { group, members, .. } if tool.kind == Kind::Share => {
                let mut failure = Failure::new(format!("Share group '{group}' is not empty."));
                if behavior.explains_problems {
                    failure = failure.advise(stop_members_hint(members));
                }
                exit = session.report(&failure.into());
            }
            Notice::Active {
                group,
                state,
                members,
            } => {
                let message = format!(
                    "Assignments can only be reset if the group '{group}' is inactive, but the \
                     current state is {state}"
                );
                if is_like_kafka {
                    writeln!(session.out, "\nError: {message}.")?;
                } else {
                    let mut advice = stop_members_hint(members);
                    if session.is_short() {
                        advice.push_str(", or add --wait");
                    }
                    let failure = Failure::new(message).advise(advice);
                    exit = session.report(&failure.into());
                }
            }
            Notice::Running { group } => session.warn(format_args!(
                "group '{group}' is running; stop it and add --execute, or add --wait"
            )),
            Notice::Skipped(error) => exit = session.report(&worded(behavior, error)),
            Notice::NewGroup(_) if session.quiet() => {}
            Notice::NewGroup(error) => session.warn(format_args!(
                "this reset creates a new group, because {}",
                worded(behavior, error)
            )),
            Notice::Adjusted(Adjustment::NoRecordSince(partition)) if is_like_kafka => writeln!(
                session.out,
                "\nWarn: Partition {} from topic {} is empty. Falling back to latest known offset.",
                partition.partition, partition.topic
            )?,
            Notice::Adjusted(adjustment) => session.warn(adjustment),
            Notice::UnusedRows(rows) => session.warn(rows),
            Notice::NotInFile(group) => {
                writeln!(
                    session.out,
                    "\nError: No reset plan for group {group} found"
                )?;
            }
            Notice::UnreadTopics(group) => writeln!(
                session.out,
                "\nError: One or more topics are not part of the group '{group}'."
            )?,
            Notice::KeptTopic { group, topic } => {
                print_kept_topic(session, behavior, &group, &topic)?;
            }
        }
    }
    Ok(exit)
}

/// Reports a topic of a topology that is not deleted, because it is not named like an internal one.
pub(crate) fn print_kept_topic(
    session: &mut Session,
    behavior: Behavior,
    group: &str,
    topic: &str,
) -> io::Result<()> {
    if behavior.prints_problems_to_stdout {
        return writeln!(
            session.out,
            "\nError: The internal topic '{topic}' is not inferred as internal and thus will not \
             be deleted with the group '{group}'."
        );
    }

    session.warn(format_args!(
        "keeping topic '{topic}': its name does not match the internal topics of '{group}'"
    ));
    Ok(())
}

/// Reports the internal topics of a group that a reset failed to delete.
pub(super) fn print_undeleted_topics(
    session: &mut Session,
    behavior: Behavior,
    group: &str,
    failed: &[(String, ClientError)],
) -> io::Result<()> {
    let Some((topic, error)) = failed.first() else {
        return Ok(());
    };

    let start = format!("\nError: Deleting internal topics for group '{group}' failed");
    if !behavior.prints_problems_to_stdout {
        for (topic, error) in failed {
            session.report(&anyhow::anyhow!(
                "topic '{topic}' could not be deleted: {error}"
            ));
        }
    } else if error.is(ErrorCode::UnknownTopicOrPartition) {
        writeln!(session.out, "{start} because the topics do not exist.")?;
    } else {
        writeln!(
            session.out,
            "{start} due to {}",
            java_exception::exception(error)
        )?;
        session.warn(format_args!("{topic}: {error}"));
    }
    Ok(())
}

/// Prints the new offsets.
pub(super) fn print_offsets(
    session: &mut Session,
    tool: Connected<'_>,
    request: &ResetOffsets,
    plan: &mut ResetPlan,
) -> anyhow::Result<()> {
    // Kafka's tools count an active group as reset, which decides the heading and the widths.
    if tool.behavior.prints_problems_to_stdout {
        let skipped = plan.skipped.iter().cloned();
        plan.new
            .extend(skipped.map(|group| (group, NewOffsets::new())));
    }
    let new = &plan.new;

    match session.format() {
        Format::Plain if new.is_empty() && session.is_short() => {}
        _ if request.exports => {
            let is_single_group = request.reset.groups.named().len() == 1;
            let csv = resets::reset_csv(new, is_single_group, tool.behavior.quotes_csv_like_kafka);
            session.out.write_all(csv.as_bytes())?;
        }
        Format::Json | Format::Table => {
            let rows = resets::reset_rows(new, &plan.old);
            resets::reset_report(&rows, !plan.old.is_empty()).print(session)?;
        }
        Format::Plain => session
            .out
            .write_all(resets::reset_plain(tool.kind, new).as_bytes())?,
    }
    Ok(session.out.flush()?)
}

/// Prints how far the offsets move in `new`, which is all or part of the plan, and after an
/// executed reset how to undo it.
pub(super) fn print_effects(
    session: &mut Session,
    request: &ResetOffsets,
    plan: &ResetPlan,
    new: &OffsetsByGroup,
) {
    let mut old = plan.old.clone();
    old.retain(|group, old| !old.is_empty() && new.contains_key(group));

    let mut shifts = Vec::new();
    for (group, offsets) in &old {
        let shift =
            |(partition, old): (_, &i64)| Some(new[group].get(partition)?.saturating_sub(*old));
        shifts.extend(offsets.iter().filter_map(shift));
    }
    let effects = describe_effects(&shifts);
    if effects.is_empty() || session.quiet() {
        return;
    }
    session.warn(format_args!("this reset {}", effects.join(" and ")));

    // An undo can restore neither a share group's acknowledgements nor deleted topics.
    let can_undo =
        request.reset.kind != Kind::Share && plan.internal_topics.values().all(Vec::is_empty);
    if request.mode != Mode::Execute || !can_undo {
        return;
    }

    let partitions: usize = new.values().map(BTreeMap::len).sum();
    let added = partitions - shifts.len();
    if added > 0 {
        session.warn(format_args!(
            "{} had no previous offset, so an undo keeps the new offset",
            pluralize(added, "partition")
        ));
    }

    match undo_command(session, &old, request.reset.groups.is_all()) {
        Ok(command) => session.warn(format_args!("to undo it, run: {command}")),
        Err(error) => session.warn(format_args!(
            "cannot save the old offsets for an undo: {error}"
        )),
    }
}

/// Saves the old offsets in a temporary file, and returns the command that restores them.
fn undo_command(session: &Session, old: &OffsetsByGroup, is_for_all: bool) -> io::Result<String> {
    let csv = resets::reset_csv(old, old.len() == 1 && !is_for_all, false);
    let mut file = tempfile::Builder::new()
        .prefix("ottla-offsets-")
        .suffix(".csv")
        .tempfile()?;
    file.write_all(csv.as_bytes())?;
    let (_, path) = file.keep()?;

    let flag = |name: &str, value: &str| format!("--{name}={}", shell_word(value));
    let mut words = vec![session.program().to_owned()];
    if !session.is_short() {
        words.push("--reset-offsets".to_owned());
    }
    if is_for_all {
        words.push("--all-groups".to_owned());
    } else {
        words.extend(old.keys().map(|group| flag("group", group)));
    }

    words.push(flag("from-file", &path.to_string_lossy()));
    Ok(words.join(" ") + &session.connection_flags() + " --execute")
}

/// Returns phrases such as `skips up to 1,200 records`, one for each direction that offsets move.
fn describe_effects(shifts: &[i64]) -> Vec<String> {
    let mut effects = Vec::new();
    for (sign, verb) in [(1, "skips"), (-1, "replays")] {
        let records = shifts
            .iter()
            .filter(|shift| shift.signum() == sign)
            .map(|shift| shift.unsigned_abs())
            .fold(0, u64::saturating_add);
        if records > 0 {
            effects.push(format!(
                "{verb} up to {}",
                pluralize_with_commas(records, "record")
            ));
        }
    }
    effects
}
