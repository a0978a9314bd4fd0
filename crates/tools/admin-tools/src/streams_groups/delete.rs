//! Runs `--delete`, optionally including internal topics, and `--delete-offsets`.
//!
//! Source: `StreamsGroupService.deleteGroups`, `retrieveInternalTopics`, `deleteOffsets`.

use std::collections::BTreeMap;
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::Exit;
use ottla_cli::java_exception;
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, StreamsGroupDescription};
use ottla_wire::protocol::error_code::ErrorCode;

use super::offsets::{committed_in_inputs, input_topics, subtopologies};
use crate::group_tools::behavior::Behavior;
use crate::group_tools::internal_topics::is_internal_topic;
use crate::group_tools::{Kind, delete_offsets, deletion, explain_error, group_ids};

/// Internal topic names, by group id.
pub(super) type InternalTopics = BTreeMap<String, Vec<String>>;

/// Returns the internal topics in a group's topology. Topics that do not follow the Streams naming
/// convention are reported and skipped.
pub(super) fn internal_topics(
    session: &mut Session,
    behavior: Behavior,
    group: &StreamsGroupDescription,
) -> anyhow::Result<Vec<String>> {
    let inputs = input_topics(group);
    let generated = subtopologies(group).iter().flat_map(|subtopology| {
        subtopology
            .repartition_source_topics
            .iter()
            .chain(&subtopology.state_changelog_topics)
    });
    let generated = generated
        .map(|topic| topic.name.as_str())
        .filter(|topic| !inputs.contains(topic));
    let (internal, others): (Vec<&str>, Vec<&str>) =
        generated.partition(|topic| is_internal_topic(topic, &group.group_id));

    for topic in others {
        let id = &group.group_id;
        if behavior.prints_problems_to_stdout {
            let text = format!(
                "The internal topic '{topic}' is not inferred as internal and thus will not be \
                 deleted with the group '{id}'."
            );
            writeln!(session.out, "\nError: {text}")?;
        } else {
            session.warn(format_args!(
                "keeping topic '{topic}': its name does not match the internal topics of '{id}'"
            ));
        }
    }

    let mut internal: Vec<String> = internal.into_iter().map(str::to_owned).collect();
    internal.sort();
    internal.dedup();
    Ok(internal)
}

/// Deletes topics, and returns the failures.
pub(super) async fn delete_topics(admin: &Admin, topics: &[String]) -> Vec<(String, ClientError)> {
    let outcomes = admin.delete_topics(topics).await.into_iter();
    outcomes
        .filter_map(|(topic, outcome)| Some((topic, outcome.err()?)))
        .collect()
}

/// Runs `--delete`. Internal topics are deleted only for the groups whose deletion succeeded.
pub(super) async fn groups(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
    servers: &str,
) -> anyhow::Result<Exit> {
    let ids = group_ids(session, options, admin, Kind::Streams).await?;
    let mut topics = InternalTopics::new();
    if options.has("delete-all-internal-topics") {
        for (id, described) in admin.describe_streams_groups(&ids).await {
            // Skip groups that cannot be described: the deletion will report the error.
            let Ok(group) = described else { continue };
            let of_group = internal_topics(session, behavior, &group)?;
            if !of_group.is_empty() {
                topics.insert(id, of_group);
            }
        }
    }

    if options.has("dry-run") {
        let exit = deletion::preview(session, admin, Kind::Streams, &ids).await?;
        if session.format() != Format::Json {
            for topic in topics.values().flatten() {
                writeln!(session.out, "Topic '{topic}' would be deleted.")?;
            }
        }
        return Ok(exit);
    }

    let also = match topics.values().map(Vec::len).sum() {
        0 => "all committed offsets".to_owned(),
        count => {
            if behavior.confirms_changes {
                writeln!(session.err, "These topics will be deleted too ({count}):")?;
                for topic in topics.values().flatten() {
                    writeln!(session.err, "  {topic}")?;
                }
            }
            format!("all committed offsets, and {count} topics,")
        }
    };

    let deleted = deletion::delete(
        session,
        behavior,
        options,
        (admin, servers),
        Kind::Streams,
        &ids,
        &also,
    )
    .await?;
    let Some(deletion) = deleted else {
        return Ok(Exit::FAILURE);
    };

    let deleted = deletion.deleted.clone();
    let mut failed: BTreeMap<&str, ClientError> = BTreeMap::new();
    for group in &deleted {
        let Some(topics) = topics.get(group) else {
            continue;
        };
        for (topic, error) in delete_topics(admin, topics).await {
            if behavior.prints_problems_to_stdout {
                writeln!(session.out, "Failed to delete internal topic: {topic}")?;
            } else {
                session.report(&anyhow::anyhow!(
                    "topic '{topic}' could not be deleted: {error}"
                ));
            }
            failed.entry(group).or_insert(error);
        }
    }

    let exit = deletion::print(session, behavior, admin, Kind::Streams, deletion).await?;
    if topics.is_empty() || deleted.is_empty() || session.format() == Format::Json {
        return Ok(
            if failed.is_empty() || !behavior.reports_failure_in_exit_code {
                exit
            } else {
                Exit::FAILURE
            },
        );
    }

    if failed.is_empty() {
        let cleaned = session.shown(&deletion::quote_names(
            deleted.iter().filter(|group| topics.contains_key(*group)),
        ));
        writeln!(
            session.out,
            "Deletion of associated internal topics of the streams groups ({cleaned}) was \
             successful."
        )?;
        return Ok(exit);
    }

    writeln!(
        session.out,
        "Deletion of some associated internal topics failed:"
    )?;

    for (group, error) in &failed {
        let cause = java_exception::exception(error);
        writeln!(
            session.out,
            "* Internal topics of the streams group '{group}' could not be deleted due to: {cause}"
        )?;
    }

    Ok(if behavior.reports_failure_in_exit_code {
        Exit::FAILURE
    } else {
        exit
    })
}

/// Runs `--delete-offsets`.
pub(super) async fn offsets(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    let id = options.value("group")?.unwrap_or_default().to_owned();
    if !options.has("all-input-topics") {
        return delete_offsets::delete_for_topics(
            session,
            behavior,
            options,
            admin,
            Kind::Streams,
            &id,
            &options.values("input-topic"),
        )
        .await;
    }

    let described = admin
        .describe_streams_groups(std::slice::from_ref(&id))
        .await
        .remove(&id);
    let group = match described.unwrap_or_else(|| Err(ErrorCode::GroupIdNotFound.into())) {
        Ok(group) => group,
        Err(error) if !behavior.explains_problems => {
            return Err(java_exception::wrap_rethrown(error));
        }
        Err(error) => return Err(explain_error(admin, Kind::Streams, &id, error).await),
    };

    let partitions = committed_in_inputs(admin, &group)
        .await?
        .into_keys()
        .collect();
    let selection = delete_offsets::Selection {
        partitions,
        missing: BTreeMap::new(),
    };

    delete_offsets::delete_for_partitions(
        session,
        behavior,
        options,
        admin,
        Kind::Streams,
        &id,
        selection,
    )
    .await
}
