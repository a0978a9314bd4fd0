//! Runs `--delete-offsets`, which deletes the offsets that a group has committed for some
//! partitions.
//!
//! Source: `ConsumerGroupService.deleteOffsets`, `StreamsGroupService.deleteOffsets`.

use std::io::Write;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception::{exception, wrap_rethrown};
use ottla_cli::output::{
    Elide, Format, TableCell, Tone, max_width, number, or_dash, pad, print_json, text,
};
use ottla_cli::report::Report;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, Results};
use ottla_operations::groups::offsets::{self, fetch_committed};
use ottla_operations::groups::streams;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::json;

use super::connection::Connected;
use super::request::DeleteOffsets;

/// The result for each partition. Partition -1 stands for a whole topic that does not exist.
type Outcomes = Results<TopicPartition, ()>;

/// Deletes offsets of a consumer or streams group, and reports the missing topics with them.
pub(crate) async fn run(
    session: &mut Session,
    tool: Connected<'_>,
    request: &DeleteOffsets,
) -> anyhow::Result<Exit> {
    let group = &request.group;
    let (partitions, mut outcomes) = select(tool, request).await?;
    if request.is_dry_run {
        return preview(session, tool.admin, group, &partitions, &outcomes).await;
    }

    let (results, first_error) = offsets::delete(tool.admin, group, partitions).await;
    outcomes.extend(results);

    // Kafka's summary is only for plain output. Tables and JSON show the result in each row.
    if first_error.is_none() && session.format() == Format::Plain {
        writeln!(
            session.out,
            "Request succeeded for deleting offsets from group {group}."
        )?;
    }

    let mut exit = Exit::SUCCESS;
    if tool.behavior.prints_problems_to_stdout {
        // Kafka's tools print the error on standard output, and exit with 0.
        if let Some(error) = first_error {
            writeln!(session.out, "\nError: {}", summarize(&error)?)?;
        }
    } else {
        if let Some(error) = first_error {
            let summary = summarize(&error)?;
            if error.is(ErrorCode::GroupIdNotFound) {
                return Err(tool.explain(group, error).await);
            }
            session.report(&anyhow::anyhow!("group '{group}': {summary}"));
        }
        if outcomes.values().any(Result::is_err) {
            exit = Exit::FAILURE;
        }
    }

    match session.format() {
        Format::Plain => print_plain(session, &outcomes)?,
        Format::Table | Format::Json => print_report(session, group, &outcomes)?,
    }
    Ok(exit)
}

/// Returns the partitions of the request, and the errors of the topics that cannot be described.
async fn select(
    tool: Connected<'_>,
    request: &DeleteOffsets,
) -> anyhow::Result<(Vec<TopicPartition>, Outcomes)> {
    if let Some(topics) = &request.topics {
        let (partitions, errors) = topics.look_up(tool.admin).await;
        let missing = errors
            .into_iter()
            .map(|(topic, error)| (TopicPartition::new(topic, -1), Err(error)));
        return Ok((partitions.into_iter().collect(), missing.collect()));
    }

    let group = match streams::describe(tool.admin, &request.group).await {
        Ok(group) => group,
        Err(error) if !tool.behavior.explains_problems => return Err(wrap_rethrown(error)),
        Err(error) => return Err(tool.explain(&request.group, error).await),
    };
    let inputs = streams::committed_in_inputs(tool.admin, &group).await?;
    Ok((inputs.into_keys().collect(), Outcomes::new()))
}

/// Returns Kafka's summary of an error. An error without an error code fails the command instead.
fn summarize(error: &ClientError) -> anyhow::Result<String> {
    let Some(code) = error.code() else {
        return Err(wrap_rethrown(error.clone()));
    };

    Ok(match code {
        ErrorCode::InvalidGroupId
        | ErrorCode::GroupIdNotFound
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::NonEmptyGroup => code.message().to_owned(),
        ErrorCode::GroupSubscribedToTopic
        | ErrorCode::TopicAuthorizationFailed
        | ErrorCode::UnknownTopicOrPartition => {
            "Encountered some partition-level error, see the follow-up details.".to_owned()
        }
        _ => format!("Encountered some unknown error: {}", code.name()),
    })
}

/// Returns the partition's number, or `None` if it stands for a whole topic.
fn partition_number(partition: &TopicPartition) -> Option<i32> {
    (partition.partition >= 0).then_some(partition.partition)
}

fn print_report(session: &mut Session, group: &str, outcomes: &Outcomes) -> anyhow::Result<()> {
    let rows = Vec::from_iter(outcomes);
    Report::new(&rows)
        .json_only("group", |_| group)
        .column(
            "topic",
            text("TOPIC").cut(Elide::Middle),
            |(partition, _)| &partition.topic,
        )
        .column(
            "partition",
            number("PARTITION").or("PART"),
            |(partition, _)| partition_number(partition),
        )
        .column("deleted", text("OFFSET"), |(_, outcome)| outcome.is_ok())
        .shown_as(|(_, outcome)| match outcome {
            Ok(()) => TableCell::with_tone("deleted", Tone::Good),
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => {
                TableCell::with_tone("does not exist", Tone::Bad)
            }
            Err(error) => TableCell::with_tone(error, Tone::Bad),
        })
        .json_only("error", |(_, outcome)| {
            outcome.as_ref().err().map(ToString::to_string)
        })
        .print(session)
}

fn print_plain(session: &mut Session, outcomes: &Outcomes) -> anyhow::Result<()> {
    let topics = outcomes.keys().map(|partition| partition.topic.as_str());
    let topic_width = max_width(topics, 15);
    let mut write = |[topic, partition, status]: [&str; 3]| {
        let row = pad(&[(topic, topic_width), (partition, 10), (status, 15)]);
        write!(session.out, "\n{row}")
    };

    write(["TOPIC", "PARTITION", "STATUS"])?;
    for (partition, outcome) in outcomes {
        let number = or_dash(&partition_number(partition));
        let status = match outcome {
            Ok(()) => "Successful".to_owned(),
            Err(error) => format!("Error: {}", exception(error)),
        };
        write([&partition.topic, &number, &status])?;
    }
    writeln!(session.out)?;
    Ok(())
}

/// Dry run: prints the offsets that would be deleted.
async fn preview(
    session: &mut Session,
    admin: &Admin,
    group: &str,
    partitions: &[TopicPartition],
    missing: &Outcomes,
) -> anyhow::Result<Exit> {
    let committed = fetch_committed(admin, group).await?;

    let mut deletable = Vec::new();
    for partition in partitions {
        let Some(Some(offset)) = committed.get(partition) else {
            continue;
        };
        if session.format() == Format::Json {
            deletable.push(json!({
                "group": group,
                "topic": partition.topic,
                "partition": partition.partition,
                "offset": offset.offset,
                "deleted": false,
            }));
        } else {
            writeln!(
                session.out,
                "The offset {} of {partition} would be deleted from group '{group}'.",
                offset.offset
            )?;
        }
    }
    if session.format() == Format::Json {
        print_json(session, &deletable)?;
    }

    let mut exit = Exit::SUCCESS;
    for partition in missing.keys() {
        let failure = Failure::new(format!("topic '{}' does not exist", partition.topic))
            .with_code(ErrorCode::UnknownTopicOrPartition);
        exit = session.report(&failure.into());
    }
    Ok(exit)
}
