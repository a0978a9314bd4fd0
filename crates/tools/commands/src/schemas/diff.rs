//! `ottla schemas diff` compares two versions, or a version and a file. Both are printed in their
//! canonical form first, so that the layout of a file makes no difference.

use std::io::Write;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, Tone, paint, print_json};
use ottla_cli::session::Session;
use ottla_operations::schemas::diff::{DiffInput, load_from_registry, unified_diff};
use ottla_operations::schemas::{assessment, breaks, subjects};
use ottla_schema::compatibility::Level;
use ottla_serdes_core::Registry;
use ottla_serdes_core::Version;
use serde_json::json;

use super::check::print_breaks;
use super::file::{self, FileSettings};

pub(super) struct Request {
    pub(super) subject: String,
    /// The old and the new side. `None` compares the last two versions.
    pub(super) sides: Option<(Side, Side)>,
    pub(super) files: FileSettings,
    pub(super) includes_deleted: bool,
}

#[derive(Clone)]
pub(super) enum Side {
    Version(Version),
    File(String),
}

pub(super) async fn run(
    session: &mut Session,
    registry: &Registry,
    request: &Request,
) -> anyhow::Result<Exit> {
    let subject = &request.subject;
    let numbered = |number| Side::Version(Version::Number(number));
    let (old, new) = match request.sides.clone() {
        Some(sides) => sides,
        None => match subjects::require_versions(registry, subject, request.includes_deleted)
            .await?[..]
        {
            [.., old, new] => (numbered(old), numbered(new)),
            _ => {
                return Err(Failure::new(format!("'{subject}' has only one version"))
                    .advise("specify a file to compare it with")
                    .into());
            }
        },
    };

    let old = load_input(session, registry, request, old).await?;
    let new = load_input(session, registry, request, new).await?;
    let diff = unified_diff(&old, &new);

    let mut found = Vec::new();
    if session.format() != Format::Plain {
        let (_, policy) = assessment::fetch_level_and_policy(registry, subject).await?;
        found = breaks::find_breaks(old.named(), new.named(), Level::Full, policy)?;
    }

    if session.format() == Format::Json {
        let result = json!({
            "subject": subject,
            "old": old.name,
            "new": new.name,
            "diff": diff,
            "incompatibilities": breaks::to_json(&found),
        });
        print_json(session, &result)?;
        return Ok(Exit::SUCCESS);
    }

    if diff.is_empty() && !session.quiet() {
        session.warn(format_args!(
            "{} and {} have the same text",
            old.name, new.name
        ));
    }

    for line in diff.lines() {
        let tone = match line.chars().next() {
            Some('+') => Tone::Good,
            Some('-') => Tone::Bad,
            Some('@') => Tone::Quiet,
            _ => Tone::Normal,
        };
        let line = paint(line, tone, session.color());
        writeln!(session.out, "{line}")?;
    }

    if !found.is_empty() {
        writeln!(session.out)?;
        print_breaks(session, &found)?;
    }

    Ok(Exit::SUCCESS)
}

async fn load_input(
    session: &mut Session,
    registry: &Registry,
    request: &Request,
    side: Side,
) -> anyhow::Result<DiffInput> {
    let subject = &request.subject;
    match side {
        Side::Version(version) => {
            load_from_registry(registry, subject, version, request.includes_deleted).await
        }
        Side::File(path) => {
            let (schema, _) = file::load(session, &request.files, registry, subject, &path).await?;
            Ok(DiffInput {
                name: path,
                schema: schema.parsed,
                extras: None,
            })
        }
    }
}
