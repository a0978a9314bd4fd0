//! Runs `--reset-offsets`, which changes a streams group's committed offsets.
//!
//! Invariant: without `--execute` the tool sends only read-only requests. Source:
//! `StreamsGroupService.resetOffsets`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::java_exception;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, GroupState, StreamsGroupDescription};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::delete::{InternalTopics, delete_topics};
use super::offsets::{committed_in_inputs, committed_in_sources};
use crate::group_tools::behavior::Behavior;
use crate::group_tools::partitions::{check_partitions, named_partitions};
use crate::group_tools::reset_report::{OldOffsets, should_print_summary};
use crate::group_tools::resets::NewOffsets;
use crate::group_tools::target::{
    CommittedOffsets, ResetTarget, check_all_or_none, commit, fetch_committed, new_offsets,
};
use crate::group_tools::{Kind, explain_error, group_ids, stop_members_hint};

pub(super) async fn run(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
    target: Option<ResetTarget>,
) -> anyhow::Result<Exit> {
    let mut ids = group_ids(session, options, admin, Kind::Streams).await?;
    if let Some(target) = &target {
        ids = target
            .groups(session, behavior, options, admin, ids)
            .await?;
    }

    let execute = options.has("execute");
    let described = session
        .with_progress("Describing groups", admin.describe_streams_groups(&ids))
        .await;
    let mut exit = Exit::SUCCESS;
    let mut all_offsets: BTreeMap<String, NewOffsets> = BTreeMap::new();
    let mut old_offsets = OldOffsets::default();
    let mut internal_topics = InternalTopics::new();

    for (id, description) in described {
        let description = match description {
            Ok(group) if !matches!(group.state, GroupState::Empty | GroupState::Dead) => {
                let state = group.state;
                let text = format!(
                    "Assignments can only be reset if the group '{id}' is inactive, but the \
                     current state is {state}."
                );

                if behavior.prints_problems_to_stdout {
                    writeln!(session.out, "\nError: {text}")?;
                    all_offsets.insert(id, NewOffsets::new());
                } else {
                    let advice = stop_members_hint(group.members.len());
                    exit = session.report(
                        &Failure::new(text.trim_end_matches('.'))
                            .advise(advice)
                            .into(),
                    );
                }
                continue;
            }
            Ok(group) => Ok(group),
            // A missing group is an error only if the reset turns out to need its description.
            Err(error) if error.is(ErrorCode::GroupIdNotFound) && behavior.stops_at_first_error => {
                Err(error)
            }
            Err(error) if behavior.stops_at_first_error => {
                return Err(java_exception::wrap_rethrown(error));
            }
            // Report the error, and continue with the other groups.
            Err(error) => {
                exit = session.report(&explain_error(admin, Kind::Streams, &id, error).await);
                continue;
            }
        };

        let offsets = compute_new_offsets(
            session,
            behavior,
            options,
            admin,
            &id,
            &description,
            target.as_ref(),
        )
        .await?;

        if execute && let Ok(group) = &description {
            let topics = match options.has("delete-all-internal-topics") {
                true => super::delete::internal_topics(session, behavior, group)?,
                false => options
                    .values("delete-internal-topic")
                    .into_iter()
                    .map(str::to_owned)
                    .collect(),
            };
            internal_topics.insert(id.clone(), topics);
        }

        if should_print_summary(session, behavior, options) {
            old_offsets.record(&id, fetch_committed(admin, &id).await?, &offsets);
        }
        all_offsets.insert(id, offsets);
    }

    // A reset that deletes internal topics cannot be undone.
    let can_undo = execute && internal_topics.values().all(Vec::is_empty);

    if execute {
        check_all_or_none(options, exit, all_offsets.len())?;
        if !confirm(session, behavior, options, &all_offsets, &internal_topics)? {
            return Ok(Exit::FAILURE);
        }
        for (group, offsets) in &all_offsets {
            commit(admin, group, offsets).await?;
            let topics = internal_topics.remove(group).unwrap_or_default();
            let are_deleted = topics.is_empty()
                || delete_topics_of_reset(session, behavior, admin, group, &topics).await?;
            if !are_deleted && behavior.reports_failure_in_exit_code {
                exit = Exit::FAILURE;
            }
        }
    }

    old_offsets.print(
        session,
        behavior,
        options,
        &all_offsets,
        super::rows::reset_plain,
    )?;

    old_offsets.explain(session, options, &all_offsets, can_undo);
    Ok(exit)
}

/// Prompts before resetting all groups or deleting internal topics. Returns whether to proceed.
fn confirm(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    offsets: &BTreeMap<String, NewOffsets>,
    internal_topics: &InternalTopics,
) -> anyhow::Result<bool> {
    let resets_all_groups = options.has("all-groups");
    let topics: Vec<&String> = internal_topics.values().flatten().collect();
    if !behavior.confirms_changes || (topics.is_empty() && !resets_all_groups) || offsets.is_empty()
    {
        return Ok(true);
    }
    session.announce("The offsets of these groups will be set", offsets.keys())?;
    if !topics.is_empty() {
        writeln!(
            session.err,
            "These topics will be deleted ({}):",
            topics.len()
        )?;
        for topic in topics {
            writeln!(session.err, "  {topic}")?;
        }
    }
    session.confirm("Continue?", resets_all_groups)
}

/// Deletes the internal topics and reports failures. Returns true if all were deleted.
async fn delete_topics_of_reset(
    session: &mut Session,
    behavior: Behavior,
    admin: &Admin,
    group: &str,
    topics: &[String],
) -> anyhow::Result<bool> {
    let failed = delete_topics(admin, topics).await;
    let Some((topic, error)) = failed.first() else {
        return Ok(true);
    };

    if !behavior.prints_problems_to_stdout {
        for (topic, error) in &failed {
            session.report(&anyhow::anyhow!(
                "topic '{topic}' could not be deleted: {error}"
            ));
        }
    } else if error.is(ErrorCode::UnknownTopicOrPartition) {
        writeln!(
            session.out,
            "\nError: Deleting internal topics for group '{group}' failed because the topics do \
             not exist."
        )?;
    } else {
        let words = java_exception::exception(error);
        writeln!(
            session.out,
            "\nError: Deleting internal topics for group '{group}' failed due to {words}"
        )?;
        session.warn(format_args!("{topic}: {error}"));
    }

    Ok(false)
}

/// Computes a group's new offsets. `description` may be a group-not-found error.
async fn compute_new_offsets(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
    id: &str,
    description: &Result<StreamsGroupDescription, ClientError>,
    target: Option<&ResetTarget>,
) -> anyhow::Result<NewOffsets> {
    let require_description = || {
        description
            .as_ref()
            .map_err(|error| java_exception::wrap_rethrown(error.clone()))
    };

    let partitions: BTreeSet<TopicPartition> = if options.has("all-input-topics") {
        committed_in_inputs(admin, require_description()?)
            .await?
            .into_keys()
            .collect()
    } else if options.has("input-topic") {
        let partitions =
            named_partitions(behavior, options, admin, &options.values("input-topic")).await?;
        check_partitions(behavior, admin, &partitions).await?;
        require_committed(session, behavior, admin, id, partitions).await?
    } else if options.has("from-file") {
        BTreeSet::new()
    } else {
        return Err(Usage::new(
            "One of the reset scopes should be defined: --all-topics, --topic.",
        )
        .into());
    };

    let Some(target) = target else {
        let scenarios = "[to-offset], [shift-by], [to-datetime], [by-duration], [to-earliest], \
                         [to-latest], [to-current], [from-file]";
        return Err(Usage(format!(
            "Option '[reset-offsets]' requires one of the following scenarios: {scenarios}"
        ))
        .into());
    };

    if options.has("input-topic") {
        target.check_file_partitions(behavior, id, &partitions)?;
    }

    let committed = if target.needs_committed() {
        committed_in_sources(admin, require_description()?).await?
    } else {
        CommittedOffsets::new()
    };

    new_offsets(
        session,
        behavior,
        admin,
        id,
        &partitions,
        target,
        &committed,
    )
    .await
}

/// Returns `partitions` if the group has committed offsets for all of them. Otherwise fails, or,
/// where problems go to stdout, prints Kafka's message and returns no partitions.
async fn require_committed(
    session: &mut Session,
    behavior: Behavior,
    admin: &Admin,
    group: &str,
    partitions: BTreeSet<TopicPartition>,
) -> anyhow::Result<BTreeSet<TopicPartition>> {
    let committed = fetch_committed(admin, group).await?;
    let uncommitted: Vec<String> = partitions
        .iter()
        .filter(|partition| !committed.contains_key(partition))
        .map(ToString::to_string)
        .collect();
    if uncommitted.is_empty() {
        return Ok(partitions);
    }

    if behavior.prints_problems_to_stdout {
        writeln!(
            session.out,
            "\nError: One or more topics are not part of the group '{group}'."
        )?;
        return Ok(BTreeSet::new());
    }

    let failure = Failure::new(format!(
        "group '{group}' has no offsets for {}",
        uncommitted.join(", ")
    ));
    Err(failure
        .advise("use --all-input-topics to select the topics that it reads")
        .into())
}
