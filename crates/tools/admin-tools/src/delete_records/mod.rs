//! `kafka-delete-records` deletes the records of partitions before an offset or a time.
//!
//! Beyond Kafka: flags can replace the file, and the tool shows a plan before it deletes anything
//! and asks for confirmation on a terminal. Invariant: unless `KAFKA_CLI_COMPAT` is set, the tool
//! deletes nothing if any part of the request is wrong. Source:
//! `org.apache.kafka.tools.DeleteRecordsCommand`.

mod plan;
mod request;

use std::collections::BTreeMap;
use std::io::Write;

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, file, flag, value};
use ottla_cli::exit::{Exit, Failure, Usage, is_broken_pipe};
use ottla_cli::output::{Elide, Format, Table, TableCell, Tone, number, print_json, text};
use ottla_cli::session::{Session, runtime};
use ottla_cli::tool::{Parser, Tool};
use ottla_cli::{connect, java_exception};
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, Results};
use ottla_client_core::conn::RequestError;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};

use crate::counts::pluralize_with_commas;
use crate::data_loss;
use plan::PlannedDeletion;
use request::Request;

pub const TOOL: Tool = Tool {
    name: "kafka-delete-records",
    parser: Parser::Jopt,
    command,
    run,
};

fn command() -> Command {
    let command = args::command(
        "kafka-delete-records",
        "Delete records before an offset or a time",
    )
    .long_about(
        "Delete the oldest records of partitions by advancing their log start offset. The topic, \
         its configs and the committed offsets of consumer groups are kept. This cannot be undone, \
         and does not work on a compacted topic; see 'ottla topics purge --help'.\n\n\
         Select records with --topic and one of --before-offset, --before-time or --all, or with \
         Apache Kafka's --offset-json-file. Nothing is deleted if any part of the request is \
         invalid. In scripts, --topic requires --yes.",
    )
    .args(connection_args())
    .next_help_heading("Partitions")
    .args([
        value("topic", "TOPIC", "Topic name; can be repeated").long_help(
            "Topic name; can be repeated. Use TOPIC:0,2 to select partitions. Ranges exclude their \
             end, as in kafka-get-offsets: TOPIC:0-3 selects 0, 1 and 2",
        ),
        value(
            "partitions",
            "N,...",
            "Partitions to delete from [default: all]",
        ),
    ])
    .next_help_heading("What to delete")
    .args([
        value(
            "before-offset",
            "OFFSET",
            "Delete records before this offset",
        ),
        value("before-time", "TIME", "Delete records before this time").long_help(
            "Delete everything before the first record at or after this time, such as -7d, \
             2026-01-31 or 2026-01-31T08:30:00Z",
        ),
        flag("all", "Delete all records"),
        file(
            "offset-json-file",
            "Read partitions and offsets from a JSON file",
        )
        .long_help(
            "Read the first offset to keep in each partition from a JSON file: {\"partitions\": \
             [{\"topic\": \"orders\", \"partition\": 0, \"offset\": 42}], \"version\": 1}. An \
             offset of -1 deletes all records",
        ),
        args::encoding("the JSON file"),
        flag("dry-run", "Show what would be deleted"),
    ])
    .after_help(
        "Examples:\n  kafka-delete-records --bootstrap-server localhost:9092 --topic orders \
         --before-time -7d\n  kafka-delete-records --bootstrap-server localhost:9092 --topic \
         orders:0 --before-offset 42 --dry-run",
    );

    args::with_general_args(command)
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    connect::require_servers(session, options.connection())?;
    if session.compat() {
        if let Some(ottla_only_flag) = [
            "topic",
            "partitions",
            "before-offset",
            "before-time",
            "all",
            "dry-run",
        ]
        .iter()
        .find(|flag| options.has(flag))
        {
            return Err(Usage(format!("{ottla_only_flag} is not a recognized option")).into());
        }
        options.require("offset-json-file")?;
    }

    match execute(session, options) {
        Err(error) if session.compat() && !is_broken_pipe(&error) => {
            Err(java_exception::with_kafka_message(&error))
        }
        other => other,
    }
}

fn execute(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = Request::read(session, options)?;
    let config = connect::admin_config(session, options.connection(), None)?;
    let servers = connect::describe_servers(&config);
    runtime()?.block_on(async {
        let admin = match connect::admin(session, &config, "deleteRecords(api=METADATA)").await {
            // Kafka's tool reports the timeout for each partition, and succeeds.
            Err(error) if session.compat() && error.is(ErrorCode::RequestTimedOut) => {
                writeln!(session.out, "Executing records delete operation")?;
                print_lines(
                    session,
                    &request
                        .offsets()
                        .into_keys()
                        .map(|partition| (partition, Err(error.clone())))
                        .collect::<BTreeMap<_, _>>(),
                )?;
                return Ok(Exit::SUCCESS);
            }
            connected => connected?,
        };

        let _printing = session.report_lost_brokers(admin.cluster());
        if session.compat() {
            return delete_as_kafka(session, &admin, &request).await;
        }

        let rows = match plan::build_plan(session, &admin, &request).await? {
            Ok(rows) => rows,
            Err(exit) => return Ok(exit),
        };
        if options.has("dry-run") {
            print_plan(session, &rows)?;
            return Ok(Exit::SUCCESS);
        }

        let records: i64 = rows.iter().map(PlannedDeletion::records).sum();
        if records > 0 && !session.quiet() && (session.terminals.stderr || request.is_from_flags())
        {
            let table = plan_table(&rows).render(session.width(), false);
            session.err.write_all(table.as_bytes())?;
        }

        if records > 0 && data_loss::can_prompt(session, options) {
            let mut topics: Vec<String> =
                rows.iter().map(|row| row.partition.topic.clone()).collect();
            topics.dedup();
            data_loss::warn_internal_topics(session, &admin, &topics).await?;
        }

        let question = format!(
            "Delete {} at {servers}?",
            pluralize_with_commas(records.unsigned_abs(), "record")
        );
        if records > 0 && !session.confirm(&question, request.is_from_flags())? {
            return Ok(Exit::FAILURE);
        }

        delete(session, &admin, &rows).await
    })
}

/// Deletes without a prompt, and succeeds despite partition errors, as Kafka's tool does.
async fn delete_as_kafka(
    session: &mut Session,
    admin: &Admin,
    request: &Request,
) -> anyhow::Result<Exit> {
    let offsets = request.offsets();
    writeln!(session.out, "Executing records delete operation")?;
    let results = admin.delete_records(&offsets).await;
    print_lines(session, &results)?;
    Ok(Exit::SUCCESS)
}

/// Prints the results as Kafka's tool does.
fn print_lines(
    session: &mut Session,
    results: &Results<TopicPartition, i64>,
) -> anyhow::Result<()> {
    writeln!(session.out, "Records delete operation completed:")?;
    for (partition, result) in results {
        match result {
            Ok(low_watermark) => writeln!(
                session.out,
                "partition: {partition}\tlow_watermark: {low_watermark}"
            )?,
            Err(error) => writeln!(
                session.out,
                "partition: {partition}\terror: {}",
                java_exception::exception(error)
            )?,
        }
    }
    Ok(())
}

async fn delete(
    session: &mut Session,
    admin: &Admin,
    rows: &[PlannedDeletion],
) -> anyhow::Result<Exit> {
    let offsets: BTreeMap<TopicPartition, i64> = rows
        .iter()
        .map(|row| (row.partition.clone(), row.before))
        .collect();
    if session.format() == Format::Plain {
        writeln!(session.out, "Executing records delete operation")?;
    }

    let results = session
        .with_progress("Deleting records", admin.delete_records(&offsets))
        .await;
    let failed = results.values().filter(|result| result.is_err()).count();

    match session.format() {
        Format::Plain => print_lines(session, &results)?,
        Format::Json => {
            let row = |row: &PlannedDeletion| {
                let result = results.get(&row.partition);
                let low_watermark = result.and_then(|result| result.as_ref().ok());
                let error = result
                    .and_then(|result| result.as_ref().err())
                    .map(ToString::to_string);
                json!({
                    "topic": row.partition.topic,
                    "partition": row.partition.partition,
                    "lowWatermark": low_watermark,
                    "error": error,
                })
            };
            print_json(session, &rows.iter().map(row).collect::<Vec<Value>>())?;
        }
        Format::Table => {
            let mut table = Table::new([
                text("TOPIC").cut(Elide::Middle),
                number("PARTITION").or("PART"),
                number("FIRST-OFFSET"),
                text("STATE"),
            ]);

            for (partition, result) in &results {
                let (first, state) = match result {
                    Ok(low_watermark) => (
                        low_watermark.to_string(),
                        TableCell::with_tone("ok", Tone::Good),
                    ),
                    Err(error) => ("-".to_owned(), TableCell::with_tone(error, Tone::Bad)),
                };
                table.row([
                    TableCell::from(&partition.topic),
                    partition.partition.into(),
                    first.into(),
                    state,
                ]);
            }

            table.print(session)?;
        }
    }

    if failed == 0 {
        return Ok(Exit::SUCCESS);
    }

    // Retrying would not help if the profile is read-only.
    if let Some(Err(error @ ClientError::Request(RequestError::Guarded { .. }))) =
        results.values().next()
    {
        return Err(error.clone().into());
    }

    let failure = Failure::new(format!("{failed} of {} partitions failed", results.len()));
    let advice = results
        .values()
        .find_map(|result| permanent_cause(result.as_ref().err()?))
        .unwrap_or_else(|| "run the command again to retry them".to_owned());
    Ok(session.report(&failure.advise(advice).into()))
}

/// Explains an error that a retry cannot resolve.
fn permanent_cause(error: &ClientError) -> Option<String> {
    if error.is_unsupported_version() {
        let cause = "this cluster lacks the DeleteRecords API, so only retention deletes records";
        return Some(cause.to_owned());
    }

    let cause = match error.code()? {
        ErrorCode::TopicAuthorizationFailed => {
            "this user lacks Delete on the topic; ask an administrator to grant it"
        }
        ErrorCode::PolicyViolation => {
            "the topic matches topic.policy.protected.pattern, or is compacted; see 'ottla topics \
             purge --help'"
        }
        ErrorCode::InvalidTopicException => "brokers do not purge their internal topics",
        code if code.is_retriable() => return None,
        _ => return Some(error.to_string()),
    };
    Some(cause.to_owned())
}

fn plan_table(rows: &[PlannedDeletion]) -> Table {
    let mut table = Table::new([
        text("TOPIC").cut(Elide::Middle),
        number("PARTITION").or("PART"),
        number("FIRST-OFFSET").or("FIRST"),
        number("NEW-FIRST-OFFSET").or("NEW-FIRST"),
        number("DELETED-RECORDS").or("DELETED"),
    ]);
    for row in rows {
        let TopicPartition { topic, partition } = &row.partition;
        table.row([
            TableCell::from(topic),
            partition.into(),
            row.start.into(),
            row.before.max(row.start).into(),
            row.records().into(),
        ]);
    }
    table
}

fn print_plan(session: &mut Session, rows: &[PlannedDeletion]) -> anyhow::Result<()> {
    match session.format() {
        Format::Table => plan_table(rows).print(session)?,
        Format::Plain => {
            for row in rows {
                writeln!(
                    session.out,
                    "{} records of {} before offset {} would be deleted.",
                    row.records(),
                    row.partition,
                    row.before
                )?;
            }
        }
        Format::Json => {
            let row = |row: &PlannedDeletion| {
                let TopicPartition { topic, partition } = &row.partition;
                json!({
                    "topic": topic,
                    "partition": partition,
                    "lowWatermark": row.before.max(row.start),
                    "records": row.records(),
                    "dryRun": true,
                })
            };
            print_json(session, &rows.iter().map(row).collect::<Vec<Value>>())?;
        }
    }

    Ok(())
}

/// Returns the offsets that would be deleted, or prints the errors and returns `None`. Offset -1
/// means the end of the partition.
pub async fn offsets_to_delete(
    session: &mut Session,
    admin: &Admin,
    before: BTreeMap<TopicPartition, i64>,
) -> anyhow::Result<Option<Vec<(TopicPartition, std::ops::Range<i64>)>>> {
    let rows = plan::build_plan(session, admin, &Request::File(before))
        .await?
        .ok();
    Ok(rows.map(|rows| {
        rows.into_iter()
            .map(|row| (row.partition, row.start..row.before))
            .collect()
    }))
}
