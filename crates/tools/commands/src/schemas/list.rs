//! `ottla schemas list` prints all subjects, or one subject's versions.

use std::collections::{BTreeSet, VecDeque};
use std::io::Write;

use ottla_cli::exit::Exit;
use ottla_cli::output::{
    Elide, Format, Table, TableCell, Tone, number, or_dash, print_json, printable, text,
};
use ottla_cli::session::Session;
use ottla_operations::schemas::subjects::{
    ignore_not_found, ignore_unsupported, require_versions, summary, version_numbers,
};
use ottla_serdes_core::{RegisteredSchema, Registry, SerdesError, Version};
use serde_json::{Value, json};

const MAX_IN_FLIGHT: usize = 8;

/// A subject, a version, and whether the version is soft-deleted.
type Row = (String, Version, bool);

pub(super) enum Scope {
    /// All subjects, or those with a prefix.
    Subjects(Option<String>),
    VersionsOf(String),
}

pub(super) async fn run(
    session: &mut Session,
    registry: &Registry,
    scope: &Scope,
    deleted: bool,
) -> anyhow::Result<Exit> {
    let (subject, prefix) = match scope {
        Scope::Subjects(prefix) => (None, prefix.as_deref()),
        Scope::VersionsOf(subject) => (Some(subject), None),
    };
    let rows: Vec<Row> = match subject {
        Some(subject) => {
            let all = require_versions(registry, subject, deleted).await?;
            let live = if deleted {
                version_numbers(registry, subject, false).await?
            } else {
                all.clone()
            };

            all.into_iter()
                .map(|number| {
                    (
                        subject.to_owned(),
                        Version::Number(number),
                        live.binary_search(&number).is_err(),
                    )
                })
                .collect()
        }
        None => {
            let live: BTreeSet<String> = registry
                .subjects(prefix, false)
                .await?
                .into_iter()
                .collect();
            let all = if deleted {
                registry.subjects(prefix, true).await?.into_iter().collect()
            } else {
                live.clone()
            };
            all.iter()
                .map(|subject| (subject.clone(), Version::Latest, !live.contains(subject)))
                .collect()
        }
    };

    if session.format() == Format::Plain {
        for (name, version, _) in &rows {
            writeln!(
                session.out,
                "{}",
                if subject.is_some() {
                    version.to_string()
                } else {
                    printable(name)
                }
            )?;
        }
        return Ok(Exit::SUCCESS);
    }

    let entries = session
        .with_progress("Reading the schemas", describe(registry, rows))
        .await?;
    if session.format() == Format::Json {
        print_json(session, &Value::from(entries))?;
    } else if !entries.is_empty() {
        table(&entries, subject.is_some()).print(session)?;
    } else if !session.quiet() {
        let scope = prefix
            .map(|prefix| format!(" that begin with '{prefix}'"))
            .unwrap_or_default();
        session.warn(format_args!("{} has no subjects{scope}", registry.url()));
    }

    Ok(Exit::SUCCESS)
}

/// Fetches each row's summary, skipping versions that were deleted concurrently.
async fn describe(registry: &Registry, rows: Vec<Row>) -> anyhow::Result<Vec<Value>> {
    let mut rows = rows.into_iter();
    let mut in_flight = VecDeque::new();
    let mut entries = Vec::new();
    loop {
        in_flight.extend(
            rows.by_ref()
                .take(MAX_IN_FLIGHT - in_flight.len())
                .map(|row| tokio::spawn(entry(registry.clone(), row))),
        );
        let Some(next) = in_flight.pop_front() else {
            return Ok(entries);
        };
        entries.extend(next.await??);
    }
}

async fn read(
    registry: &Registry,
    subject: &str,
    mut version: Version,
    is_deleted: bool,
) -> Result<Option<RegisteredSchema>, SerdesError> {
    // A deleted subject has no latest version.
    if is_deleted && version == Version::Latest {
        version = version_numbers(registry, subject, true)
            .await?
            .pop()
            .map_or(version, Version::Number);
    }
    ignore_not_found(registry.version(subject, version, is_deleted).await)
}

/// Returns a row's JSON summary, or `None` if its version no longer exists.
async fn entry(
    registry: Registry,
    (subject, version, is_deleted): Row,
) -> anyhow::Result<Option<Value>> {
    let mut entry = match ignore_unsupported(read(&registry, &subject, version, is_deleted).await) {
        Ok(Some(Some(schema))) => summary(&schema),
        Ok(Some(None)) => return Ok(None),
        // The subject is denied or its name is invalid in a URL path. Still list the others.
        Ok(None) | Err(SerdesError::Config(_)) => {
            json!({"subject": null, "version": null, "id": null, "guid": null, "schemaType": null})
        }
        Err(error) => return Err(error.into()),
    };
    entry["subject"] = subject.into();
    entry["deleted"] = is_deleted.into();
    Ok(Some(entry))
}

fn table(entries: &[Value], of_versions: bool) -> Table {
    let version = number(if of_versions { "VERSION" } else { "LATEST" });
    let mut table = Table::new([
        text("SUBJECT").cut(Elide::Middle),
        version,
        number("ID"),
        text("FORMAT"),
        text(""),
    ]);

    for entry in entries {
        let is_deleted = entry["deleted"] == true;
        let tone = if is_deleted {
            Tone::Quiet
        } else {
            Tone::Normal
        };

        let cell = |field: &str| {
            TableCell::with_tone(
                entry[field]
                    .as_str()
                    .map_or_else(|| or_dash(&entry[field].as_i64()), str::to_owned),
                tone,
            )
        };

        let state = TableCell::with_tone(if is_deleted { "deleted" } else { "" }, tone);
        table.row([
            cell("subject"),
            cell("version"),
            cell("id"),
            cell("schemaType"),
            state,
        ]);
    }

    table
}
