//! Runs `--delete-offsets`, which deletes the offsets that a group has committed for some
//! partitions.
//!
//! Source: `ConsumerGroupService.deleteOffsets`, `StreamsGroupService.deleteOffsets`.

use std::collections::BTreeSet;
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception::{exception, wrap_rethrown};
use ottla_cli::output::{
    Elide, Format, Table, TableCell, Tone, max_width, number, or_dash, pad, print_json, text,
};
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, Results};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};

use super::behavior::Behavior;
use super::partitions::look_up;
use super::target::fetch_committed;
use super::{Kind, explain_error};

/// The result for each partition. Partition -1 stands for a whole topic that does not exist.
type Outcomes = Results<TopicPartition, ()>;

/// The partitions whose offsets are to be deleted.
pub(crate) struct Selection {
    pub(crate) partitions: BTreeSet<TopicPartition>,
    /// The errors of the topics that could not be described.
    pub(crate) missing: Outcomes,
}

/// Deletes the offsets of these topics, each optionally with partitions, as in `topic:0,1,2`.
pub(crate) async fn delete_for_topics(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
    kind: Kind,
    group: &str,
    topics: &[&str],
) -> anyhow::Result<Exit> {
    let (partitions, errors) = look_up(options, admin, topics).await?;
    // Partition -1 stands for a whole topic.
    let missing = errors
        .into_iter()
        .map(|(topic, error)| (TopicPartition::new(topic, -1), Err(error)))
        .collect();

    let selection = Selection {
        partitions,
        missing,
    };
    delete_for_partitions(session, behavior, options, admin, kind, group, selection).await
}

/// Deletes the offsets of the selected partitions, and reports the missing topics with them.
pub(crate) async fn delete_for_partitions(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
    kind: Kind,
    group: &str,
    selection: Selection,
) -> anyhow::Result<Exit> {
    let partitions: Vec<TopicPartition> = selection.partitions.into_iter().collect();
    if options.has("dry-run") {
        return preview(session, admin, group, &partitions, &selection.missing).await;
    }

    let mut outcomes = selection.missing;
    let first_error = delete(admin, group, partitions, &mut outcomes).await;

    // Kafka's summary is only for plain output. Tables and JSON show the result in each row.
    if first_error.is_none() && session.format() == Format::Plain {
        writeln!(
            session.out,
            "Request succeeded for deleting offsets from group {group}."
        )?;
    }

    let mut exit = Exit::SUCCESS;
    if behavior.prints_problems_to_stdout {
        // Kafka's tools print the error on standard output, and exit with 0.
        if let Some(error) = first_error {
            writeln!(session.out, "\nError: {}", summarize(&error)?)?;
        }
    } else {
        if let Some(error) = first_error {
            let summary = summarize(&error)?;
            if error.is(ErrorCode::GroupIdNotFound) {
                return Err(explain_error(admin, kind, group, error).await);
            }
            session.report(&anyhow::anyhow!("group '{group}': {summary}"));
        }
        if outcomes.values().any(Result::is_err) {
            exit = Exit::FAILURE;
        }
    }

    match session.format() {
        Format::Plain => print_plain(session, &outcomes)?,
        Format::Table => outcomes_table(&outcomes).print(session)?,
        Format::Json => {
            let rows: Vec<_> = outcomes
                .iter()
                .map(|(partition, outcome)| outcome_json(group, partition, outcome.as_ref().err()))
                .collect();
            print_json(session, &rows)?;
        }
    }
    Ok(exit)
}

/// Sends the request, and adds the result of each partition to `outcomes`. Returns the first
/// partition's error, which Kafka's client treats as the error of the whole call.
async fn delete(
    admin: &Admin,
    group: &str,
    partitions: Vec<TopicPartition>,
    outcomes: &mut Outcomes,
) -> Option<ClientError> {
    match admin.delete_group_offsets(group, &partitions).await {
        Ok(results) => {
            let first_error = results
                .values()
                .find_map(|result| result.as_ref().err().cloned());
            outcomes.extend(results);
            first_error
        }
        Err(error) => {
            for partition in partitions {
                outcomes.insert(partition, Err(error.clone()));
            }
            Some(error)
        }
    }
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

fn outcome_json(group: &str, partition: &TopicPartition, error: Option<&ClientError>) -> Value {
    json!({
        "group": group,
        "topic": partition.topic,
        "partition": partition_number(partition),
        "deleted": error.is_none(),
        "error": error.map(ToString::to_string),
    })
}

fn outcomes_table(outcomes: &Outcomes) -> Table {
    let mut table = Table::new([
        text("TOPIC").cut(Elide::Middle),
        number("PARTITION").or("PART"),
        text("OFFSET"),
    ]);

    for (partition, outcome) in outcomes {
        let number = or_dash(&partition_number(partition));
        let status = match outcome {
            Ok(()) => TableCell::with_tone("deleted", Tone::Good),
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => {
                TableCell::with_tone("does not exist", Tone::Bad)
            }
            Err(error) => TableCell::with_tone(error, Tone::Bad),
        };
        table.row([TableCell::from(&partition.topic), number.into(), status]);
    }
    table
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
