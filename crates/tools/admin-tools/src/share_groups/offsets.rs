//! Runs `--reset-offsets` and `--delete-offsets`.
//!
//! Invariant: `--dry-run` sends only read-only requests. Source: `ShareGroupService.resetOffsets`,
//! `deleteOffsets`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::java_exception;
use ottla_cli::output::{Elide, Format, Table, TableCell, Tone, max_width, pad, print_json, text};
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, GroupState, Results};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::json;

use crate::group_tools::behavior::Behavior;
use crate::group_tools::partitions::{check_partitions, named_partitions};
use crate::group_tools::reset_report::{OldOffsets, should_print_summary};
use crate::group_tools::resets::{self, NewOffsets};
use crate::group_tools::target::{CommittedOffsets, ResetTarget, new_offsets};
use crate::group_tools::{Kind, explain_error, stop_members_hint};

fn group(options: &Options) -> Result<String, Usage> {
    Ok(options.value("group")?.unwrap_or_default().to_owned())
}

pub(super) async fn reset(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    let group = group(options)?;
    let described = session
        .with_progress(
            "Describing the group",
            admin.describe_share_groups(std::slice::from_ref(&group)),
        )
        .await;

    match described.into_values().next() {
        Some(Ok(description))
            if !matches!(description.state, GroupState::Empty | GroupState::Dead) =>
        {
            let failure = Failure::new(format!("Share group '{group}' is not empty."));
            // Kafka's tool exits with this message instead of its usual "Error:" line.
            let failure = if behavior.explains_problems {
                failure.advise(stop_members_hint(description.members.len()))
            } else {
                failure
            };
            return Ok(session.report(&failure.into()));
        }
        Some(Err(ClientError::Api(error))) if error.code != ErrorCode::GroupIdNotFound => {
            return Ok(
                session.report(&explain_error(admin, Kind::Share, &group, error.into()).await)
            );
        }
        Some(Err(error)) if !error.is(ErrorCode::GroupIdNotFound) => {
            return Err(java_exception::wrap_future_error(error));
        }
        // The group is inactive or does not exist.
        _ => {}
    }

    let partitions = partitions(behavior, options, admin, &group).await?;
    check_partitions(behavior, admin, &partitions).await?;
    let target = target(session, behavior, options, &group)?;
    // Called only for its checks: there is a single group.
    target
        .groups(session, behavior, options, admin, vec![group.clone()])
        .await?;

    let current = if target.needs_committed() {
        start_offsets(admin, &group, &partitions).await?
    } else {
        CommittedOffsets::new()
    };

    let offsets = new_offsets(
        session,
        behavior,
        admin,
        &group,
        &partitions,
        &target,
        &current,
    )
    .await?;

    let mut old_offsets = OldOffsets::default();
    if should_print_summary(session, behavior, options)
        && let Ok(old) = start_offsets(admin, &group, &offsets.keys().cloned().collect()).await
    {
        old_offsets.record(&group, old, &offsets);
    }

    if !options.has("dry-run") {
        java_exception::check_offsets_altered(
            admin.alter_share_group_offsets(&group, &offsets).await,
        )?;
    }

    let offsets: BTreeMap<String, NewOffsets> = [(group, offsets)].into();
    old_offsets.print(session, behavior, options, &offsets, resets::reset_plain)?;

    // A reset discards the acknowledgements after the start offset, so it cannot be undone.
    old_offsets.explain(session, options, &offsets, false);
    Ok(Exit::SUCCESS)
}

fn target(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    group: &str,
) -> anyhow::Result<ResetTarget> {
    Ok(
        match (
            options.parsed("to-offset")?,
            options.value("to-datetime")?,
            options.value("from-file")?,
        ) {
            (Some(offset), _, _) => ResetTarget::Offset(offset),
            (_, Some(text), _) => ResetTarget::from_time(session, behavior, text)?,
            (_, _, Some(path)) => {
                ResetTarget::from_file(path, &[group], behavior.uses_kafka_syntax)?
            }
            _ if options.has("to-earliest") => ResetTarget::Earliest,
            _ if options.has("to-current") => ResetTarget::Current,
            _ => ResetTarget::Latest,
        },
    )
}

/// Returns the group's start offsets. Fails if any cannot be read, because the reset would
/// otherwise move that partition to the log end.
async fn start_offsets(
    admin: &Admin,
    group: &str,
    partitions: &BTreeSet<TopicPartition>,
) -> anyhow::Result<CommittedOffsets> {
    let listed = admin
        .list_share_group_offsets(&[(group.to_owned(), None)].into())
        .await;
    let offsets = listed
        .into_values()
        .next()
        .transpose()
        .map_err(java_exception::wrap_cause)?
        .unwrap_or_default();
    let mut current = CommittedOffsets::new();
    for (partition, offset) in offsets
        .into_iter()
        .filter(|(partition, _)| partitions.contains(partition))
    {
        let offset = offset.map_err(java_exception::wrap_cause)?;
        current.insert(partition, offset.map(|offset| offset.start_offset.into()));
    }
    Ok(current)
}

/// Returns the `--topic` partitions, or all the group's partitions. Empty with `--from-file`.
async fn partitions(
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
    group: &str,
) -> anyhow::Result<BTreeSet<TopicPartition>> {
    if options.has("from-file") {
        return Ok(BTreeSet::new());
    }
    if options.has("topic") {
        return named_partitions(behavior, options, admin, &options.values("topic")).await;
    }
    let listed = admin
        .list_share_group_offsets(&[(group.to_owned(), None)].into())
        .await;
    let offsets = listed
        .into_values()
        .next()
        .transpose()
        .map_err(java_exception::wrap_cause)?
        .unwrap_or_default();
    Ok(offsets.into_keys().collect())
}

pub(super) async fn delete(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    let group = group(options)?;
    let topics: BTreeSet<String> = options
        .values("topic")
        .into_iter()
        .map(str::to_owned)
        .collect();
    if options.has("dry-run") {
        return preview(session, admin, &group, &topics).await;
    }

    let topics: Vec<String> = topics.into_iter().collect();
    let outcomes = session
        .with_progress(
            "Deleting offsets",
            admin.delete_share_group_offsets(&group, &topics),
        )
        .await;

    // Kafka's client returns the first topic's error as the error of the whole call.
    let first_error = outcomes
        .values()
        .find_map(|outcome| outcome.as_ref().err().cloned());
    if let Some(error) = &first_error {
        let text = match error.code() {
            Some(ErrorCode::TopicAuthorizationFailed | ErrorCode::UnknownTopicOrPartition) => None,
            Some(
                ErrorCode::InvalidGroupId
                | ErrorCode::GroupIdNotFound
                | ErrorCode::GroupAuthorizationFailed
                | ErrorCode::NonEmptyGroup,
            ) => Some(error.to_string()),
            _ => Some(format!(
                "Encounter some unknown error: {}",
                java_exception::exception(error)
            )),
        };

        match text {
            Some(text) if behavior.prints_problems_to_stdout => {
                writeln!(session.out, "\nError: {text}")?
            }
            Some(_)
                if error.is(ErrorCode::GroupIdNotFound) || error.is(ErrorCode::NonEmptyGroup) =>
            {
                return Err(explain_error(admin, Kind::Share, &group, error.clone()).await);
            }
            _ => {}
        }
    }

    match session.format() {
        Format::Plain => {
            let width = max_width(outcomes.keys().map(String::as_str), 15);
            let line =
                |topic: &str, status: &str| format!("\n{}", pad(&[(topic, width), (status, 0)]));
            let mut lines = line("TOPIC", "STATUS");
            for (topic, outcome) in &outcomes {
                lines += &line(
                    topic,
                    &outcome.as_ref().map_or_else(
                        |error| format!("Error: {error}"),
                        |()| "Successful".to_owned(),
                    ),
                );
            }
            writeln!(session.out, "{lines}")?;
        }
        Format::Table => table(&outcomes).print(session)?,
        Format::Json => {
            let row = |(topic, outcome): (&String, &Result<(), ClientError>)| {
                let error = outcome.as_ref().err().map(ToString::to_string);
                json!({"group": group, "topic": topic, "deleted": error.is_none(), "error": error})
            };
            print_json(session, &outcomes.iter().map(row).collect::<Vec<_>>())?;
        }
    }

    Ok(
        if first_error.is_some() && behavior.reports_failure_in_exit_code {
            Exit::FAILURE
        } else {
            Exit::SUCCESS
        },
    )
}

fn table(outcomes: &Results<String, ()>) -> Table {
    let mut table = Table::new([text("TOPIC").cut(Elide::Middle), text("OFFSETS")]);
    for (topic, outcome) in outcomes {
        let status = match outcome {
            Ok(()) => TableCell::with_tone("deleted", Tone::Good),
            Err(error) => TableCell::with_tone(error, Tone::Bad),
        };
        table.row([TableCell::from(topic), status]);
    }
    table
}

/// Dry run: prints the topics whose offsets would be deleted.
async fn preview(
    session: &mut Session,
    admin: &Admin,
    group: &str,
    topics: &BTreeSet<String>,
) -> anyhow::Result<Exit> {
    let listed = admin
        .list_share_group_offsets(&[(group.to_owned(), None)].into())
        .await;
    let offsets = match listed.into_values().next() {
        Some(Err(error)) => return Err(explain_error(admin, Kind::Share, group, error).await),
        Some(Ok(offsets)) => offsets,
        None => Results::new(),
    };
    let known: BTreeSet<String> = offsets
        .into_keys()
        .map(|partition| partition.topic)
        .collect();
    let mut exit = Exit::SUCCESS;

    for topic in topics.difference(&known) {
        exit = session.report(&anyhow::anyhow!(
            "group '{group}' does not read topic '{topic}'"
        ));
    }

    let deletable: Vec<&String> = topics.intersection(&known).collect();
    if session.format() == Format::Json {
        let row = |topic: &&String| json!({"group": group, "topic": topic, "deleted": false});
        print_json(session, &deletable.iter().map(row).collect::<Vec<_>>())?;
    } else {
        for topic in deletable {
            writeln!(
                session.out,
                "The offsets of topic '{topic}' would be deleted from group '{group}'."
            )?;
        }
    }

    Ok(exit)
}
