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
    Elide, Format, MISSING, Table, TableCell, Tone, max_width, number, pad, print_json, text,
};
use ottla_cli::session::Session;
use ottla_client::ClientError;
use ottla_client::admin::{Admin, Results};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};

use super::partitions::look_up;
use super::target::fetch_committed;
use super::{Kind, explain_error};

/// The result for each partition. Partition -1 stands for a whole topic that does not exist.
type Outcomes = Results<TopicPartition, ()>;

/// Deletes the offsets of these topics, each optionally with partitions, as in `topic:0,1,2`.
pub(crate) async fn delete_for_topics(
    session: &mut Session,
    options: &Options,
    admin: &Admin,
    kind: Kind,
    group: &str,
    topics: &[&str],
) -> anyhow::Result<Exit> {
    let (partitions, errors) = look_up(options, admin, topics).await?;
    let missing = errors
        .into_iter()
        .map(|(topic, error)| (TopicPartition::new(topic, -1), Err(error)))
        .collect();
    delete_for_partitions(session, options, admin, kind, group, partitions, missing).await
}

/// Deletes the offsets of these partitions. `outcomes` contains earlier failures.
pub(crate) async fn delete_for_partitions(
    session: &mut Session,
    options: &Options,
    admin: &Admin,
    kind: Kind,
    group: &str,
    partitions: BTreeSet<TopicPartition>,
    mut outcomes: Outcomes,
) -> anyhow::Result<Exit> {
    let partitions: Vec<TopicPartition> = partitions.into_iter().collect();
    if options.has("dry-run") {
        return preview(session, admin, group, &partitions, &outcomes).await;
    }
    // Kafka's client returns the first partition's error as the error of the whole call.
    let first_error = match admin.delete_group_offsets(group, &partitions).await {
        Ok(results) => {
            let first = results
                .values()
                .find_map(|result| result.as_ref().err().cloned());
            outcomes.extend(results);
            first
        }
        Err(error) => {
            outcomes.extend(
                partitions
                    .into_iter()
                    .map(|partition| (partition, Err(error.clone()))),
            );
            Some(error)
        }
    };
    let failed = outcomes.values().any(Result::is_err);
    // Kafka's summary is only for plain output. Tables and JSON show the result in each row.
    let for_people = session.format() != Format::Plain;
    match first_error {
        None if for_people => {}
        None => writeln!(
            session.out,
            "Request succeeded for deleting offsets from group {group}."
        )?,
        Some(error) => {
            let text = match error.code() {
                Some(
                    code @ (ErrorCode::InvalidGroupId
                    | ErrorCode::GroupIdNotFound
                    | ErrorCode::GroupAuthorizationFailed
                    | ErrorCode::NonEmptyGroup),
                ) => code.message().to_owned(),
                Some(
                    ErrorCode::GroupSubscribedToTopic
                    | ErrorCode::TopicAuthorizationFailed
                    | ErrorCode::UnknownTopicOrPartition,
                ) => {
                    "Encountered some partition-level error, see the follow-up details.".to_owned()
                }
                Some(code) => format!("Encountered some unknown error: {}", code.name()),
                None => return Err(wrap_rethrown(error)),
            };
            if session.compat() {
                writeln!(session.out, "\nError: {text}")?;
            } else if error.is(ErrorCode::GroupIdNotFound) {
                return Err(explain_error(admin, kind, group, error).await);
            } else {
                session.report(&anyhow::anyhow!("group '{group}': {text}"));
            }
        }
    }
    match session.format() {
        Format::Plain => print_outcomes(session, &outcomes)?,
        Format::Table => outcomes_table(&outcomes).print(session)?,
        Format::Json => {
            let row = |(partition, outcome): (&TopicPartition, &Result<(), ClientError>)| {
                let error = outcome.as_ref().err().map(ToString::to_string);
                let number = (partition.partition >= 0).then_some(partition.partition);
                json!({"group": group, "topic": partition.topic, "partition": number, "deleted": error.is_none(), "error": error})
            };
            print_json(session, &outcomes.iter().map(row).collect::<Vec<Value>>())?;
        }
    }
    Ok(if failed && !session.compat() {
        Exit::FAILURE
    } else {
        Exit::SUCCESS
    })
}

fn outcomes_table(outcomes: &Outcomes) -> Table {
    let mut table = Table::new([
        text("TOPIC").cut(Elide::Middle),
        number("PARTITION").or("PART"),
        text("OFFSET"),
    ]);
    for (partition, outcome) in outcomes {
        let number = if partition.partition >= 0 {
            partition.partition.to_string()
        } else {
            MISSING.to_owned()
        };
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

fn print_outcomes(session: &mut Session, outcomes: &Outcomes) -> anyhow::Result<()> {
    let topic_width = max_width(
        outcomes.keys().map(|partition| partition.topic.as_str()),
        15,
    );
    let mut write = |cells: [&str; 3]| {
        write!(
            session.out,
            "\n{}",
            pad(&[(cells[0], topic_width), (cells[1], 10), (cells[2], 15)])
        )
    };
    write(["TOPIC", "PARTITION", "STATUS"])?;
    for (partition, outcome) in outcomes {
        let number = if partition.partition >= 0 {
            partition.partition.to_string()
        } else {
            MISSING.to_owned()
        };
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
            let (topic, number) = (&partition.topic, partition.partition);
            deletable.push(json!({"group": group, "topic": topic, "partition": number, "offset": offset.offset, "deleted": false}));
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
        exit = session.report(
            &Failure::new(format!("topic '{}' does not exist", partition.topic))
                .with_code(ErrorCode::UnknownTopicOrPartition)
                .into(),
        );
    }
    Ok(exit)
}
