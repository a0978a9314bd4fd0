//! `ottla schemas delete` soft-deletes a subject or a version; `--permanent` then hard-deletes it.
//!
//! Invariant: one invocation never does both deletes; the registry separates them on purpose.

use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Format, or_dash, print_json, printable};
use ottla_cli::session::Session;
use ottla_serdes_core::{Registry, Version};
use serde_json::{Value, json};

use super::options;
use super::registry::{
    fetch, format_versions, ignore_unsupported, require_versions, version_numbers,
};

struct VersionToDelete {
    /// The subject's real name, with any alias resolved.
    subject: String,
    number: i32,
    id: Option<i32>,
    /// Another subject that uses the same schema id, so the id survives a hard delete.
    kept_by: Option<String>,
}

pub(super) async fn run(
    session: &mut Session,
    options: &Options,
    registry: &Registry,
    subject: &str,
    version: Option<&str>,
) -> anyhow::Result<Exit> {
    let permanent = options.has("permanent");
    let is_dry = options.has("dry-run");
    let version = version.map(options::version).transpose()?;
    let chosen = select_versions(registry, subject, version, permanent).await?;
    let mut doomed = Vec::new();

    for &number in &chosen {
        doomed
            .push(inspect_version(registry, subject, number, permanent, version.is_none()).await?);
    }

    let what = format!("{} of '{}'", format_versions(&chosen), doomed[0].subject);
    let lines: Vec<String> = doomed
        .iter()
        .map(|version| describe_effect(version, permanent))
        .collect();

    if !is_dry {
        let is_agreed = if permanent {
            session.announce("This destroys", &lines)?;
            confirm_hard_delete(
                session,
                options,
                &format!(
                    "Destroy {what}? With its last version a subject loses its config and mode."
                ),
            )?
        } else {
            session.confirm(
                &format!(
                    "Soft delete {what}? Records stay readable, but producers no longer find the \
                     schema."
                ),
                false,
            )?
        };
        if !is_agreed {
            return Ok(Exit::FAILURE);
        }

        match version {
            Some(_) => {
                registry
                    .delete_version(subject, chosen[0], permanent)
                    .await?
            }
            // Abort if the versions changed while the user was being prompted.
            None if version_numbers(registry, subject, permanent).await? != chosen => {
                return Err(Failure::new(format!(
                    "'{subject}' has changed in the meantime, so nothing was deleted"
                ))
                .advise("try again")
                .into());
            }
            None => drop(registry.delete_subject(subject, permanent).await?),
        }
    }

    if session.format() == Format::Json {
        let versions: Value = doomed
            .iter()
            .map(|version| {
                json!({
                    "version": version.number,
                    "id": version.id,
                    "keptBy": version.kept_by,
                })
            })
            .collect();
        print_json(
            session,
            &json!({
                "subject": subject,
                "versions": versions,
                "permanent": permanent,
                "dryRun": is_dry,
            }),
        )?;
        return Ok(Exit::SUCCESS);
    }

    let verb = match (is_dry, permanent) {
        (true, true) => "Would destroy",
        (true, false) => "Would soft delete",
        (false, true) => "Destroyed",
        (false, false) => "Soft deleted",
    };
    writeln!(session.out, "{verb} {}.", printable(&what))?;

    if is_dry || !permanent {
        lines
            .iter()
            .try_for_each(|line| writeln!(session.out, "  {}", printable(line)))?;
    }

    Ok(Exit::SUCCESS)
}

/// Describes the effect of a soft delete on each version, or fails if it is not allowed.
pub(super) async fn preview_deletion(
    registry: &Registry,
    subject: &str,
    version: Option<Version>,
) -> anyhow::Result<Vec<String>> {
    let mut lines = Vec::new();
    for number in select_versions(registry, subject, version, false).await? {
        lines.push(describe_effect(
            &inspect_version(registry, subject, number, false, version.is_none()).await?,
            false,
        ));
    }
    Ok(lines)
}

/// Prompts before a permanent loss. Scripts need `--yes` even in compatibility mode, because Kafka
/// has no equivalent tool.
pub(super) fn confirm_hard_delete(
    session: &mut Session,
    options: &Options,
    question: &str,
) -> anyhow::Result<bool> {
    if session.compat() && !options.has("yes") {
        return Err(Failure::new("confirmation required; add --yes").into());
    }
    session.confirm(question, true)
}

/// Returns the numbers of the versions to delete, at least one.
async fn select_versions(
    registry: &Registry,
    subject: &str,
    version: Option<Version>,
    permanent: bool,
) -> anyhow::Result<Vec<i32>> {
    let chosen = match version {
        Some(Version::Latest) if permanent => {
            return Err(Usage::new("--permanent needs a version number").into());
        }
        Some(version) => {
            vec![
                fetch(registry, subject, version, permanent)
                    .await?
                    .version
                    .ok_or_else(|| Failure::new("the registry returned no version"))?,
            ]
        }
        None => require_versions(registry, subject, permanent).await?,
    };

    // A permanent delete must not include a version that is still live.
    let mut live = if permanent {
        version_numbers(registry, subject, false).await?
    } else {
        Vec::new()
    };
    live.retain(|number| chosen.binary_search(number).is_ok());
    if live.is_empty() {
        return Ok(chosen);
    }

    let failure = Failure::new(format!(
        "--permanent destroys only what is soft deleted, and '{subject}' still has {}",
        format_versions(&live)
    ));
    Err(failure.advise("delete without --permanent first").into())
}

/// Determines the effect of deleting a version, and rejects it if another schema references it.
async fn inspect_version(
    registry: &Registry,
    subject: &str,
    number: i32,
    permanent: bool,
    deletes_whole_subject: bool,
) -> anyhow::Result<VersionToDelete> {
    let version = Version::Number(number);
    let schema = registry.version(subject, version, permanent).await?;
    let id = schema.id;

    let own_subject = schema.subject.unwrap_or_else(|| subject.to_owned());
    for referrer in
        ignore_unsupported(registry.referenced_by(subject, version).await)?.unwrap_or_default()
    {
        let usages = ignore_unsupported(registry.usages(referrer, Some(subject), false).await)?
            .unwrap_or_default();
        if let Some((other, its_number)) = usages
            .iter()
            .find(|(other, _)| !(deletes_whole_subject && *other == own_subject))
        {
            let failure = Failure::new(format!(
                "version {its_number} of '{other}' refers to version {number} of '{subject}'"
            ));
            return Err(failure
                .advise("delete the referencing version first")
                .into());
        }
    }

    // A schema id outlives a hard delete if another version still uses it.
    let usages = match id.filter(|_| permanent) {
        Some(id) => {
            ignore_unsupported(registry.usages(id, Some(subject), true).await)?.unwrap_or_default()
        }
        None => Vec::new(),
    };
    let survives = |(other, its_number): &(String, i32)| {
        *other != own_subject || (!deletes_whole_subject && *its_number != number)
    };
    let kept_by = usages.into_iter().find(survives).map(|(other, _)| other);
    Ok(VersionToDelete {
        subject: own_subject,
        number,
        id,
        kept_by,
    })
}

fn describe_effect(version: &VersionToDelete, permanent: bool) -> String {
    let number = version.number;
    let id = or_dash(&version.id);
    match &version.kept_by {
        _ if !permanent => format!("version {number}: records with the id {id} stay readable"),
        Some(other) => format!(
            "version {number}: records with the id {id} stay readable, because '{other}' has it too"
        ),
        None => format!("version {number}: records with the id {id} become unreadable"),
    }
}
