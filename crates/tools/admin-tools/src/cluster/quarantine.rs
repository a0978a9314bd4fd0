//! `kafka-cluster quarantine` lists and purges the data that running brokers have quarantined.
//!
//! Invariant: a purge names each entry, so an entry that appears during the prompt is kept.

use std::io::Write;
use std::path::Path;

use indicatif::HumanBytes;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Format, Table, TableCell, number, print_json, printable, text};
use ottla_cli::session::Session;
use ottla_cli::time::utc_text;
use ottla_client_core::admin::Admin;
use ottla_log::storage::damage::report as damage;
use ottla_log::storage::damage::report::DamageReport;
use ottla_log::storage::quarantine::report;
use ottla_log::storage::quarantine::report::ReportedEntry;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};
use serde_json::{Value, json};

use super::scrub::running_brokers;
use ottla_wire::common::errors::pluralize;

/// Each deletion syncs a directory, and a request must not time out.
const ENTRIES_PER_REQUEST: usize = 100;

pub(super) struct Request<'a> {
    /// Each of these three selects everything if it is empty.
    pub(super) brokers: Vec<i32>,
    pub(super) topics: Vec<&'a str>,
    pub(super) names: Vec<&'a str>,
    pub(super) is_purge: bool,
    pub(super) is_dry_run: bool,
}

/// Returns whether the command is `purge`, and not `list`.
pub(super) fn is_purge(word: Option<&str>) -> Result<bool, Usage> {
    match word {
        None | Some("list") => Ok(false),
        Some("purge") => Ok(true),
        Some(other) => Err(Usage(format!(
            "invalid choice: '{other}'; quarantine takes list or purge"
        ))),
    }
}

pub(super) async fn run(
    session: &mut Session,
    admin: &Admin,
    request: &Request<'_>,
) -> anyhow::Result<Exit> {
    let Request {
        ref brokers,
        ref topics,
        ref names,
        is_purge,
        is_dry_run,
    } = *request;
    let mut entries = list(session, admin, brokers).await?;
    let has_name = |entry: &ReportedEntry, name: &str| {
        !name.is_empty() && Path::new(&entry.path).ends_with(name)
    };
    entries.retain(|(_, entry)| topics.is_empty() || topics.contains(&entry.topic.as_str()));
    entries.retain(|(_, entry)| names.is_empty() || names.iter().any(|name| has_name(entry, name)));

    if let Some(name) = names
        .iter()
        .find(|name| !entries.iter().any(|(_, entry)| has_name(entry, name)))
    {
        let message = format!("no quarantined log matches --name '{}'", printable(name));
        return Err(Failure::new(message)
            .advise("run 'ottla cluster quarantine list' to see the paths")
            .into());
    }

    let is_json = session.format() == Format::Json;
    let deletes = is_purge && !is_dry_run && !entries.is_empty();
    let bytes = entries
        .iter()
        .fold(0, |sum, (_, entry)| entry.bytes.saturating_add(sum));
    let total = format!(
        "{} ({})",
        pluralize(entries.len(), "quarantined log"),
        HumanBytes(bytes)
    );
    if !is_json && !entries.is_empty() {
        table(&entries, session.format()).print(session)?;
    }

    if deletes {
        session.out.flush()?;
        if !session.confirm(&format!("Permanently delete {total}?"), true)? {
            return Ok(Exit::FAILURE);
        }
        purge(admin, &entries).await?;
    }

    if is_json {
        let describe = |(id, entry): &(i32, ReportedEntry)| {
            let mut json = entry.to_json();
            (json["nodeId"], json["deleted"]) = (json!(id), json!(deletes));
            json
        };
        print_json(session, &entries.iter().map(describe).collect::<Value>())?;
    } else if entries.is_empty() && !session.quiet() {
        writeln!(session.err, "No quarantined logs found.")?;
    } else if is_purge && !session.quiet() {
        session.out.flush()?;
        writeln!(
            session.err,
            "{} {total}.",
            if deletes { "Deleted" } else { "Would delete" }
        )?;
    }

    Ok(Exit::SUCCESS)
}

/// Returns the entries of the brokers `ids`, or of all live brokers, each with its broker.
async fn list(
    session: &mut Session,
    admin: &Admin,
    ids: &[i32],
) -> anyhow::Result<Vec<(i32, ReportedEntry)>> {
    let mut request = DescribeLogDirsRequest {
        topics: Some(Vec::new()),
        unknown_tagged_fields: damage::request(),
    };
    report::add_field(&mut request.unknown_tagged_fields, &Value::Null);

    // Stays `None` unless some broker supports the request.
    let mut all: Option<Vec<_>> = None;
    for id in running_brokers(admin, ids).await? {
        let response = admin.cluster().send_to(id, &request).await?;
        if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
            return Err(Failure::new(format!("broker {id} rejected the request"))
                .advise("grant this user Describe on the cluster")
                .into());
        }

        match ReportedEntry::from_fields(&response.unknown_tagged_fields) {
            Some(entries) => all
                .get_or_insert_default()
                .extend(entries.into_iter().map(|entry| (id, entry))),
            None => session.warn(format_args!(
                "skipping broker {id}: it is Apache Kafka, or an earlier ottla"
            )),
        }

        let stalled = DamageReport::from_fields(&response.unknown_tagged_fields)
            .unwrap_or_default()
            .stalled;
        for dir in response
            .results
            .iter()
            .filter(|dir| dir.error_code != 0 || stalled.contains(&dir.log_dir))
        {
            session.warn(format_args!(
                "skipping {} of broker {id}: it is offline or not responding",
                printable(&dir.log_dir)
            ));
        }
    }

    all.ok_or_else(|| {
        Failure::new("no broker reports its quarantine")
            .advise("look for *-stray in the log directories")
            .into()
    })
}

/// Deletes the entries, each given with its broker id, and fails if any could not be deleted.
async fn purge(admin: &Admin, entries: &[(i32, ReportedEntry)]) -> anyhow::Result<()> {
    let mut errors = Vec::new();
    for chunk in entries
        .chunk_by(|a, b| a.0 == b.0)
        .flat_map(|of_broker| of_broker.chunks(ENTRIES_PER_REQUEST))
    {
        let id = chunk[0].0;
        let mut request = AlterReplicaLogDirsRequest::default();
        report::add_field(
            &mut request.unknown_tagged_fields,
            &chunk.iter().map(|(_, entry)| entry.path.as_str()).collect(),
        );

        let Some(Value::Array(failed)) = report::field(
            &admin
                .cluster()
                .send_to(id, &request)
                .await?
                .unknown_tagged_fields,
        ) else {
            return Err(Failure::new(format!("broker {id} rejected the purge"))
                .advise("grant this user Alter on the cluster")
                .into());
        };

        errors.extend(
            failed
                .iter()
                .map(|error| format!("broker {id}: {}", error.as_str().unwrap_or_default())),
        );
    }

    let Some(first) = errors.first() else {
        return Ok(());
    };
    let message = format!(
        "could not delete {} of {}, such as on {first}",
        errors.len(),
        pluralize(entries.len(), "quarantined log")
    );
    Err(Failure::new(message)
        .advise("run 'ottla cluster quarantine list' to see what remains")
        .into())
}

fn table(entries: &[(i32, ReportedEntry)], format: Format) -> Table {
    // A terminal shows the path below its row, where it is never truncated.
    let has_path_column = format != Format::Table;

    let mut columns = vec![
        number("BROKER"),
        text("TOPIC"),
        number("PARTITION"),
        text("KIND"),
        number("SIZE"),
        text("EXPIRES"),
    ];

    columns.extend(
        has_path_column
            .then_some(text("PATH"))
            .into_iter()
            .chain([text("NOTE").whole()]),
    );

    let mut table = Table::new(columns);
    for (id, entry) in entries {
        let size = if format == Format::Table {
            HumanBytes(entry.bytes).to_string()
        } else {
            entry.bytes.to_string()
        };
        let expires = entry
            .expires_at_ms
            .map_or_else(|| "never".to_owned(), utc_text);

        let mut cells = Vec::from(
            [
                &id.to_string(),
                &entry.topic,
                &entry.partition.to_string(),
                &entry.kind,
                &size,
                &expires,
            ]
            .map(TableCell::from),
        );

        cells.extend(
            has_path_column
                .then_some(&entry.path)
                .into_iter()
                .chain([&entry.note])
                .map(TableCell::from),
        );

        table.row(cells);
        if !has_path_column {
            table.note(&entry.path);
        }
    }

    table
}
