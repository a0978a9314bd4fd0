//! `kafka-delete-records` deletes the records of partitions before an offset or a time.
//!
//! Beyond Kafka: flags can replace the file, and the tool shows a plan before it deletes anything
//! and asks for confirmation on a terminal. Invariant: unless `KAFKA_CLI_COMPAT` is set, the tool
//! deletes nothing if any part of the request is wrong. Source:
//! `org.apache.kafka.tools.DeleteRecordsCommand`.

mod options;
mod report;

use std::collections::BTreeMap;
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, is_broken_pipe};
use ottla_cli::session::{Session, runtime};
use ottla_cli::tool::{Parser, Tool};
use ottla_cli::{connect, java_exception, select};
use ottla_client_core::ClientError;
use ottla_client_core::admin::Admin;
use ottla_operations::topics::delete_records::{self, PlannedDeletion, Selection};
use ottla_wire::common::errors::pluralize_with_commas;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::data_loss::{self, Confirmation};
use crate::topics::candidates;
use options::{Action, Records, Request};

pub const TOOL: Tool = Tool {
    name: "kafka-delete-records",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    options::check(session, options)?;
    match options::parse(session, options).and_then(|request| execute(session, request)) {
        Err(error) if session.compat() && !is_broken_pipe(&error) => {
            Err(java_exception::with_kafka_message(&error))
        }
        other => other,
    }
}

fn execute(session: &mut Session, request: Request) -> anyhow::Result<Exit> {
    let config = connect::admin_config(session, &request.connection, None)?;
    runtime()?.block_on(async {
        let connected = connect::admin(session, &config, "deleteRecords(api=METADATA)").await;
        let _printing = connected
            .as_ref()
            .map(|admin| session.report_lost_brokers(admin.cluster()))
            .ok();

        let (records, dry_run) = match request.action {
            Action::DeleteUnchecked(offsets) => {
                return delete_unchecked(session, connected, offsets).await;
            }
            Action::Delete { records, dry_run } => (records, dry_run),
        };
        let admin = &connected?;
        // Kafka's tool deletes what a file names without asking, so scripts may rely on that.
        let requires_consent = matches!(records, Records::Flags { .. });

        let selection = select_records(session, admin, records).await?;
        let planning = delete_records::plan(admin, &selection);
        let plan = session.with_progress("Reading offsets", planning).await?;
        if !plan.problems.is_empty() {
            return report::problems(session, admin, &plan).await;
        }

        let rows = &plan.deletions;
        let count: i64 = rows.iter().map(PlannedDeletion::records).sum();
        if count > 0 {
            if !dry_run {
                report::announce(session, rows, requires_consent)?;
            }

            let affected = rows.iter().filter(|row| row.records() > 0);
            let mut topics = Vec::from_iter(affected.map(|row| row.partition.topic.clone()));
            topics.dedup();

            let records = pluralize_with_commas(count.unsigned_abs(), "record");
            let servers = connect::describe_servers(&config);
            let confirmation = Confirmation {
                question: format!("Delete {records} at {servers}?"),
                warnings: data_loss::service_warnings(session, admin, &topics, dry_run).await?,
                requires_consent,
            };
            if !confirmation.ask(session, dry_run)? {
                return Ok(Exit::FAILURE);
            }
        }

        if dry_run {
            report::dry_run(session, rows)?;
            return Ok(Exit::SUCCESS);
        }

        report::begin(session)?;
        let offsets = rows
            .iter()
            .map(|row| (row.partition.clone(), row.before))
            .collect();
        let results = session
            .with_progress("Deleting records", admin.delete_records(&offsets))
            .await;
        report::results(session, &results)
    })
}

async fn select_records(
    session: &Session,
    admin: &Admin,
    records: Records,
) -> anyhow::Result<Selection> {
    match records {
        Records::File(offsets) => Ok(Selection::Offsets(offsets)),
        Records::Flags {
            mut topics,
            include,
            before,
        } => {
            if let Some((pattern, partitions)) = include {
                // A pattern never selects the brokers' own topics.
                let all = candidates(session, admin).await?;
                for name in select::include(&all, &pattern, true, false)?.names {
                    topics.push((name, partitions.clone()));
                }
            }
            Ok(Selection::Topics(topics, before))
        }
    }
}

async fn delete_unchecked(
    session: &mut Session,
    connected: Result<Admin, ClientError>,
    offsets: BTreeMap<TopicPartition, i64>,
) -> anyhow::Result<Exit> {
    if let Err(error) = &connected
        && !error.is(ErrorCode::RequestTimedOut)
    {
        return Err(error.clone().into());
    }

    writeln!(session.out, "{}", report::HEADING)?;
    let results = match connected {
        Ok(admin) => admin.delete_records(&offsets).await,
        // Kafka's tool reports the timeout for each partition.
        Err(error) => offsets
            .into_keys()
            .map(|partition| (partition, Err(error.clone())))
            .collect(),
    };
    report::print_lines(session, &results)?;
    Ok(Exit::SUCCESS)
}
