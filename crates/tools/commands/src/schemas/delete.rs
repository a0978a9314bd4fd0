//! `ottla schemas delete` soft-deletes a subject or a version; `--permanent` then hard-deletes it.
//!
//! Invariant: one invocation never does both deletes; the registry separates them on purpose.

use std::io::Write;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, print_json, printable};
use ottla_cli::session::Session;
use ottla_operations::schemas::deletion::{self, NotSoftDeleted, VersionToDelete};
use ottla_operations::schemas::subjects::{format_versions, version_numbers};
use ottla_serdes_core::{Registry, Version};
use serde_json::{Value, json};

pub(super) struct Request {
    pub(super) subject: String,
    /// `None` deletes the whole subject.
    pub(super) version: Option<Version>,
    pub(super) is_permanent: bool,
    pub(super) is_dry_run: bool,
    /// Whether the user has confirmed in advance.
    pub(super) is_confirmed: bool,
}

pub(super) async fn run(
    session: &mut Session,
    registry: &Registry,
    request: &Request,
) -> anyhow::Result<Exit> {
    let Request {
        ref subject,
        version,
        is_permanent: permanent,
        is_dry_run: is_dry,
        is_confirmed,
    } = *request;
    let doomed = deletion::plan(registry, subject, version, permanent)
        .await
        .map_err(advise_soft_deletion)?;
    let chosen: Vec<i32> = doomed.iter().map(|version| version.number).collect();

    let what = format!("{} of '{}'", format_versions(&chosen), doomed[0].subject);
    let lines: Vec<String> = doomed
        .iter()
        .map(VersionToDelete::describe_effect)
        .collect();

    if !is_dry {
        let is_agreed = if permanent {
            session.announce("This destroys", &lines)?;
            confirm_hard_delete(
                session,
                is_confirmed,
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

fn advise_soft_deletion(error: anyhow::Error) -> anyhow::Error {
    let Some(live) = error.downcast_ref::<NotSoftDeleted>() else {
        return error;
    };
    Failure::new(format!(
        "--permanent destroys only what is soft deleted, and {live}"
    ))
    .advise("delete without --permanent first")
    .into()
}

/// Prompts before a permanent loss. Scripts need `--yes` even in compatibility mode, because Kafka
/// has no equivalent tool.
pub(super) fn confirm_hard_delete(
    session: &mut Session,
    is_confirmed: bool,
    question: &str,
) -> anyhow::Result<bool> {
    if session.compat() && !is_confirmed {
        return Err(Failure::new("confirmation required; add --yes").into());
    }
    session.confirm(question, true)
}
