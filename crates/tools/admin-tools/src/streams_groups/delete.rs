//! Deletes streams groups, optionally with their internal topics.
//!
//! Source: `StreamsGroupService.deleteGroups`.

use std::collections::BTreeMap;
use std::io::Write;

use ottla_cli::exit::Exit;
use ottla_cli::java_exception;
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_operations::groups::streams::{delete_topics, internal_topics};

use crate::group_tools::connection::Connected;
use crate::group_tools::deletion;
use crate::group_tools::request::Delete;
use crate::group_tools::reset_report::print_kept_topic;

/// Internal topics are deleted only for the groups whose deletion succeeded.
pub(super) async fn run(
    session: &mut Session,
    tool: Connected<'_>,
    request: &Delete,
) -> anyhow::Result<Exit> {
    let Connected {
        admin, behavior, ..
    } = tool;
    let ids = tool.ids(session, &request.groups).await?;

    let mut topics: BTreeMap<String, Vec<String>> = BTreeMap::new();
    if request.with_internal_topics {
        for (id, described) in admin.describe_streams_groups(&ids).await {
            // Skip groups that cannot be described: the deletion will report the error.
            let Ok(group) = described else { continue };
            let (of_group, others) = internal_topics(&group);
            for topic in others {
                print_kept_topic(session, behavior, &id, &topic)?;
            }
            if !of_group.is_empty() {
                topics.insert(id, of_group);
            }
        }
    }

    if request.is_dry_run {
        let exit = deletion::preview(session, tool, &ids).await?;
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
                session.announce(
                    "These topics will be deleted too",
                    topics.values().flatten(),
                )?;
            }
            format!("all committed offsets, and {count} topics,")
        }
    };

    let deleted = deletion::delete(session, tool, request, &ids, &also).await?;
    let Some(deletion) = deleted else {
        return Ok(Exit::FAILURE);
    };

    let deleted = deletion.groups.clone();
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

    let exit = deletion::print(session, tool, deletion).await?;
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
