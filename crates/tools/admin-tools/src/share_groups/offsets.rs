//! Deletes the offsets of a share group for whole topics.
//!
//! Invariant: a dry run sends no request that changes anything. Source:
//! `ShareGroupService.deleteOffsets`.

use std::collections::BTreeSet;
use std::io::Write;

use ottla_cli::exit::Exit;
use ottla_cli::java_exception;
use ottla_cli::output::{Elide, Format, TableCell, Tone, max_width, pad, print_json, text};
use ottla_cli::report::Report;
use ottla_cli::session::Session;
use ottla_client_core::admin::Results;
use ottla_operations::groups::offsets::share_offsets;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::json;

use crate::group_tools::connection::Connected;
use crate::group_tools::request::DeleteOffsets;

pub(super) async fn delete(
    session: &mut Session,
    tool: Connected<'_>,
    request: &DeleteOffsets,
) -> anyhow::Result<Exit> {
    let (behavior, group) = (tool.behavior, &request.group);
    let named = request.topics.iter().flat_map(|topics| &topics.whole);
    let topics: BTreeSet<String> = named.cloned().collect();
    if request.is_dry_run {
        return preview(session, tool, group, &topics).await;
    }

    let topics: Vec<String> = topics.into_iter().collect();
    let outcomes = session
        .with_progress(
            "Deleting offsets",
            tool.admin.delete_share_group_offsets(group, &topics),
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
                return Err(tool.explain(group, error.clone()).await);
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
        Format::Table | Format::Json => print_report(session, group, &outcomes)?,
    }

    Ok(
        if first_error.is_some() && behavior.reports_failure_in_exit_code {
            Exit::FAILURE
        } else {
            Exit::SUCCESS
        },
    )
}

fn print_report(
    session: &mut Session,
    group: &str,
    outcomes: &Results<String, ()>,
) -> anyhow::Result<()> {
    let rows = Vec::from_iter(outcomes);
    Report::new(&rows)
        .json_only("group", |_| group)
        .column("topic", text("TOPIC").cut(Elide::Middle), |(topic, _)| {
            topic
        })
        .column("deleted", text("OFFSETS"), |(_, outcome)| outcome.is_ok())
        .shown_as(|(_, outcome)| match outcome {
            Ok(()) => TableCell::with_tone("deleted", Tone::Good),
            Err(error) => TableCell::with_tone(error, Tone::Bad),
        })
        .json_only("error", |(_, outcome)| {
            outcome.as_ref().err().map(ToString::to_string)
        })
        .print(session)
}

/// Dry run: prints the topics whose offsets would be deleted.
async fn preview(
    session: &mut Session,
    tool: Connected<'_>,
    group: &str,
    topics: &BTreeSet<String>,
) -> anyhow::Result<Exit> {
    let offsets = match share_offsets(tool.admin, group).await {
        Ok(offsets) => offsets,
        Err(error) => return Err(tool.explain(group, error).await),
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
