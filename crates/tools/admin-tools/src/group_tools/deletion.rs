//! Runs `--delete`, which deletes groups and everything that the cluster stores about them.
//!
//! Source: `ConsumerGroupService.deleteGroups`, `ShareGroupService.deleteShareGroups`,
//! `StreamsGroupService.deleteGroups`.

use std::collections::BTreeMap;
use std::io::{self, Write};

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception::exception;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::Admin;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::json;

use super::behavior::Behavior;
use super::{Kind, explain_error, stop_members_hint};

pub(crate) fn quote_names<'a>(groups: impl IntoIterator<Item = &'a String>) -> String {
    groups
        .into_iter()
        .map(|group| format!("'{group}'"))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Why a group was not deleted: the error, and the message of Kafka's tool.
struct DeleteError {
    error: ClientError,
    kafka: String,
}

impl From<ClientError> for DeleteError {
    fn from(error: ClientError) -> DeleteError {
        let kafka = exception(&error);
        DeleteError { error, kafka }
    }
}

pub(crate) struct DeletionResult {
    pub(crate) deleted: Vec<String>,
    failed: BTreeMap<String, DeleteError>,
}

/// Deletes groups after a prompt on a terminal, or with `--dry-run` prints what would be deleted.
/// `also` describes additional deletions for the prompt.
pub(crate) async fn run(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    (admin, servers): (&Admin, &str),
    kind: Kind,
    ids: &[String],
    also: &str,
) -> anyhow::Result<Exit> {
    if options.has("dry-run") {
        return preview(session, admin, kind, ids).await;
    }

    match delete(
        session,
        behavior,
        options,
        (admin, servers),
        kind,
        ids,
        also,
    )
    .await?
    {
        Some(deletion) => print(session, behavior, admin, kind, deletion).await,
        None => Ok(Exit::FAILURE),
    }
}

/// Deletes groups after a prompt on a terminal. Returns `None` if the user declined.
/// `also` names, for the prompt, what is deleted with the groups.
pub(crate) async fn delete(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    (admin, servers): (&Admin, &str),
    kind: Kind,
    ids: &[String],
    also: &str,
) -> anyhow::Result<Option<DeletionResult>> {
    let mut failed = BTreeMap::new();
    if kind != Kind::Consumer || behavior.protects_other_group_types {
        for (id, members) in kind.count_members(admin, ids).await {
            if let Some(refusal) = refusal(kind, &id, members) {
                failed.insert(id, refusal);
            }
        }
    }
    let ids: Vec<String> = ids
        .iter()
        .filter(|id| !failed.contains_key(*id))
        .cloned()
        .collect();

    let is_for_all = options.has("all-groups");
    if !ids.is_empty() && behavior.confirms_changes {
        if is_for_all {
            session.announce("These groups will be deleted", &ids)?;
        }
        let groups = match &ids[..] {
            [id] => format!("group '{id}'"),
            _ => format!("{} groups", ids.len()),
        };
        if !session.confirm(
            &format!("Delete {groups} and {also} at {servers}?"),
            is_for_all,
        )? {
            return Ok(None);
        }
    }

    let results = session
        .with_progress("Deleting groups", admin.delete_groups(&ids))
        .await;
    let mut deleted = Vec::new();
    for (id, result) in results {
        match result {
            Ok(()) => deleted.push(id),
            Err(error) => {
                failed.insert(id, error.into());
            }
        }
    }

    Ok(Some(DeletionResult { deleted, failed }))
}

/// Returns why a group must not be deleted, given its member count or the error from describing it.
/// DeleteGroups accepts groups of any kind, so a group of another kind counts as missing.
fn refusal(kind: Kind, id: &str, members: Result<usize, ClientError>) -> Option<DeleteError> {
    let is_share = kind == Kind::Share;
    let (error, kafka) = match members {
        Err(error)
            if error.is(ErrorCode::GroupIdNotFound)
                || error.is(ErrorCode::GroupAuthorizationFailed) && kind != Kind::Consumer =>
        {
            let reason = if is_share {
                "is not a share group"
            } else {
                "does not exist or is not a streams group"
            };
            let kafka = format!("java.lang.IllegalArgumentException: Group '{id}' {reason}.");
            (error, kafka)
        }
        // The broker decides about consumer groups, and about groups with hidden topics.
        _ if kind == Kind::Consumer => return None,
        Err(error) if error.is(ErrorCode::TopicAuthorizationFailed) => return None,
        Err(error) => return Some(error.into()),
        Ok(0) => return None,
        Ok(_) => {
            let title = if is_share { "Share" } else { "Streams" };
            let kafka = format!(
                "org.apache.kafka.common.errors.GroupNotEmptyException: {title} group '{id}' is \
                 not EMPTY."
            );
            (ErrorCode::NonEmptyGroup.into(), kafka)
        }
    };

    Some(DeleteError { error, kafka })
}

/// Prints which groups were deleted and why the others were not, and returns the exit code.
pub(crate) async fn print(
    session: &mut Session,
    behavior: Behavior,
    admin: &Admin,
    kind: Kind,
    deletion: DeletionResult,
) -> anyhow::Result<Exit> {
    if session.format() == Format::Json {
        let change = |id: &String| json!({"group": id, "change": "deleted", "dryRun": false});
        let changes: Vec<_> = deletion.deleted.iter().map(change).collect();
        print_json(session, &changes)?;
    }

    if behavior.prints_problems_to_stdout {
        print_like_kafka(session, kind, deletion)?;
        Ok(Exit::SUCCESS)
    } else {
        print_with_advice(session, admin, kind, deletion).await
    }
}

/// Prints the result as Kafka's tools do, with the failures on standard output.
fn print_like_kafka(session: &mut Session, kind: Kind, deletion: DeletionResult) -> io::Result<()> {
    let DeletionResult { deleted, failed } = deletion;
    if failed.is_empty() {
        // Kafka's streams groups tool prints quotes even if there is no name.
        let names = if deleted.is_empty() && kind == Kind::Streams {
            "''".to_owned()
        } else {
            quote_names(&deleted)
        };
        return print_success(session, kind, &names);
    }

    let noun = kind.noun();
    writeln!(
        session.out,
        "\nError: Deletion of some {noun} groups failed:"
    )?;
    for (id, DeleteError { kafka, .. }) in failed {
        writeln!(
            session.out,
            "* Group '{id}' could not be deleted due to: {kafka}"
        )?;
    }

    if !deleted.is_empty() {
        writeln!(
            session.out,
            "\n{}",
            partial_success(kind, &quote_names(&deleted))
        )?;
    }
    Ok(())
}

/// Prints the result with the failures on standard error, where each can get advice.
async fn print_with_advice(
    session: &mut Session,
    admin: &Admin,
    kind: Kind,
    deletion: DeletionResult,
) -> anyhow::Result<Exit> {
    let DeletionResult { deleted, failed } = deletion;
    if failed.is_empty() {
        print_success(session, kind, &quote_names(&deleted))?;
        return Ok(Exit::SUCCESS);
    }

    for (id, DeleteError { error, .. }) in failed {
        session.report(&explain_error(admin, kind, &id, error).await);
    }

    if !deleted.is_empty() && session.format() != Format::Json {
        let names = session.shown(&quote_names(&deleted));
        writeln!(session.out, "{}", partial_success(kind, &names))?;
    }
    Ok(Exit::FAILURE)
}

fn print_success(session: &mut Session, kind: Kind, names: &str) -> io::Result<()> {
    if session.format() == Format::Json {
        return Ok(());
    }

    let noun = kind.noun();
    let names = session.shown(names);
    writeln!(
        session.out,
        "Deletion of requested {noun} groups ({names}) was successful."
    )
}

fn partial_success(kind: Kind, names: &str) -> String {
    let noun = kind.noun();
    let end = if kind == Kind::Streams { "." } else { "" };
    format!("These {noun} groups were deleted successfully: {names}{end}")
}

/// Dry run: prints the groups that would be deleted.
pub(crate) async fn preview(
    session: &mut Session,
    admin: &Admin,
    kind: Kind,
    ids: &[String],
) -> anyhow::Result<Exit> {
    let mut exit = Exit::SUCCESS;
    let mut deletable = Vec::new();
    for (id, members) in kind.count_members(admin, ids).await {
        match members {
            Ok(0) if session.format() == Format::Json => {
                deletable.push(json!({"group": id, "change": "deleted", "dryRun": true}));
            }
            Ok(0) => {
                let name = session.shown(&id);
                writeln!(session.out, "Group '{name}' would be deleted.")?;
            }
            Ok(members) => {
                let failure = Failure::new(format!("group '{id}' could not be deleted"))
                    .advise(stop_members_hint(members));
                exit = session.report(&failure.into());
            }
            Err(error) => {
                let failure = explain_error(admin, kind, &id, error).await;
                exit = session.report(&failure);
            }
        }
    }

    if session.format() == Format::Json {
        print_json(session, &deletable)?;
    }
    Ok(exit)
}
