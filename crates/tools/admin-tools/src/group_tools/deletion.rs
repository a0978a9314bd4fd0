//! Runs `--delete`, which deletes groups and everything that the cluster stores about them.
//!
//! Source: `ConsumerGroupService.deleteGroups`, `ShareGroupService.deleteShareGroups`,
//! `StreamsGroupService.deleteGroups`.

use std::collections::BTreeMap;
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception::{exception, wrap_rethrown};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_client::ClientError;
use ottla_client::admin::{Admin, GroupState};
use ottla_wire::internal::Collect;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::json;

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

pub(crate) struct DeletionResult {
    pub(crate) deleted: Vec<String>,
    failed: BTreeMap<String, DeleteError>,
}

/// Deletes groups after a prompt on a terminal, or with `--dry-run` prints what would be deleted.
/// `also` describes additional deletions for the prompt.
pub(crate) async fn run(
    session: &mut Session,
    options: &Options,
    (admin, servers): (&Admin, &str),
    kind: Kind,
    ids: &[String],
    also: &str,
) -> anyhow::Result<Exit> {
    if options.has("dry-run") {
        return preview(session, admin, kind, ids).await;
    }
    match delete(session, options, (admin, servers), kind, ids, also).await? {
        Some(deletion) => print(session, admin, kind, deletion).await,
        None => Ok(Exit::FAILURE),
    }
}

/// Deletes groups after a prompt on a terminal. Returns `None` if the user declined.
pub(crate) async fn delete(
    session: &mut Session,
    options: &Options,
    (admin, servers): (&Admin, &str),
    kind: Kind,
    ids: &[String],
    also: &str,
) -> anyhow::Result<Option<DeletionResult>> {
    let mut failed = match kind {
        Kind::Consumer if session.compat() => BTreeMap::new(),
        Kind::Consumer => find_non_consumer_groups(admin, ids).await,
        Kind::Share | Kind::Streams => find_undeletable(admin, kind, ids).await?,
    };
    let ids: Vec<String> = ids
        .iter()
        .filter(|id| !failed.contains_key(*id))
        .cloned()
        .collect();
    let all = options.has("all-groups");
    if all && !ids.is_empty() && !session.compat() {
        session.announce("These groups will be deleted", &ids)?;
    }
    let what = if let [id] = &ids[..] {
        format!("group '{id}'")
    } else {
        format!("{} groups", ids.len())
    };
    if !ids.is_empty()
        && !session.confirm(&format!("Delete {what} and {also} at {servers}?"), all)?
    {
        return Ok(None);
    }
    let mut deleted = Vec::new();
    for (id, result) in session
        .with_progress("Deleting groups", admin.delete_groups(&ids))
        .await
    {
        match result {
            Ok(()) => deleted.push(id),
            Err(error) => drop(failed.insert(
                id,
                DeleteError {
                    kafka: exception(&error),
                    error,
                },
            )),
        }
    }
    Ok(Some(DeletionResult { deleted, failed }))
}

/// Rejects share and streams groups. Kafka's `kafka-consumer-groups` would delete them too.
async fn find_non_consumer_groups(admin: &Admin, ids: &[String]) -> BTreeMap<String, DeleteError> {
    let described = Kind::Consumer.members(admin, ids).await;
    let is_unknown = |id: &&String| matches!(described.get(*id), Some(Err(error)) if error.is(ErrorCode::GroupIdNotFound));
    let unknown: Vec<String> = ids.iter().filter(is_unknown).cloned().collect();
    let mut found = BTreeMap::new();
    for kind in [Kind::Share, Kind::Streams] {
        for (id, _) in kind
            .members(admin, &unknown)
            .await
            .into_iter()
            .filter(|(_, members)| members.is_ok())
        {
            let error = ErrorCode::GroupIdNotFound.into();
            found.insert(
                id,
                DeleteError {
                    kafka: exception(&error),
                    error,
                },
            );
        }
    }
    found
}

/// Finds the groups that must not be deleted. DeleteGroups accepts groups of any kind, so Kafka's
/// tools for share and streams groups check them first.
async fn find_undeletable(
    admin: &Admin,
    kind: Kind,
    ids: &[String],
) -> anyhow::Result<BTreeMap<String, DeleteError>> {
    let listed = admin
        .list_groups(&kind.filter())
        .await
        .map_err(wrap_rethrown)?;
    if let Some((_, error)) = listed.errors.into_iter().next() {
        return Err(wrap_rethrown(error));
    }
    let states: BTreeMap<String, Option<GroupState>> = listed
        .groups
        .into_iter()
        .map(|group| (group.group_id, group.state))
        .collect_map();
    let (noun, title) = (
        kind.noun(),
        if kind == Kind::Share {
            "Share"
        } else {
            "Streams"
        },
    );
    let refusal = |id: &String| {
        let (code, kafka) = match states.get(id) {
            None if kind == Kind::Share => (
                ErrorCode::GroupIdNotFound,
                format!("java.lang.IllegalArgumentException: Group '{id}' is not a {noun} group."),
            ),
            None => {
                let text = format!(
                    "java.lang.IllegalArgumentException: Group '{id}' does not exist or is not a \
                     {noun} group."
                );
                (ErrorCode::GroupIdNotFound, text)
            }
            Some(Some(GroupState::Dead)) => (
                ErrorCode::GroupIdNotFound,
                format!(
                    "java.lang.IllegalStateException: {title} group '{id}' group state is DEAD."
                ),
            ),
            Some(None | Some(GroupState::Empty)) => return None,
            Some(Some(_)) => {
                let text = format!(
                    "org.apache.kafka.common.errors.GroupNotEmptyException: {title} group '{id}' \
                     is not EMPTY."
                );
                (ErrorCode::NonEmptyGroup, text)
            }
        };
        Some((
            id.clone(),
            DeleteError {
                error: code.into(),
                kafka,
            },
        ))
    };
    Ok(ids.iter().filter_map(refusal).collect_map())
}

pub(crate) async fn print(
    session: &mut Session,
    admin: &Admin,
    kind: Kind,
    deletion: DeletionResult,
) -> anyhow::Result<Exit> {
    let DeletionResult { deleted, failed } = deletion;
    let noun = kind.noun();
    if session.format() == Format::Json {
        let change = |id: &String| json!({"group": id, "change": "deleted", "dryRun": false});
        print_json(session, &deleted.iter().map(change).collect::<Vec<_>>())?;
    } else if failed.is_empty() {
        // Kafka's tool prints quotes even if there is no name.
        let is_empty_name = deleted.is_empty() && kind == Kind::Streams && session.compat();
        let names = if is_empty_name {
            "''".to_owned()
        } else {
            session.shown(&quote_names(&deleted))
        };
        writeln!(
            session.out,
            "Deletion of requested {noun} groups ({names}) was successful."
        )?;
    }
    if failed.is_empty() {
        return Ok(Exit::SUCCESS);
    }
    let end = if kind == Kind::Streams { "." } else { "" };
    if session.compat() {
        writeln!(
            session.out,
            "\nError: Deletion of some {noun} groups failed:"
        )?;
        for (id, refusal) in &failed {
            writeln!(
                session.out,
                "* Group '{id}' could not be deleted due to: {}",
                refusal.kafka
            )?;
        }
        if !deleted.is_empty() {
            writeln!(
                session.out,
                "\nThese {noun} groups were deleted successfully: {}{end}",
                quote_names(&deleted)
            )?;
        }
        return Ok(Exit::SUCCESS);
    }
    for (id, refusal) in failed {
        let failure = explain_error(admin, kind, &id, refusal.error).await;
        session.report(&failure);
    }
    if !deleted.is_empty() && session.format() != Format::Json {
        let names = session.shown(&quote_names(&deleted));
        writeln!(
            session.out,
            "These {noun} groups were deleted successfully: {names}{end}"
        )?;
    }
    Ok(Exit::FAILURE)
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
    for (id, members) in kind.members(admin, ids).await {
        match members {
            Ok(0) if session.format() == Format::Json => {
                deletable.push(json!({"group": id, "change": "deleted", "dryRun": true}));
            }
            Ok(0) => {
                let name = session.shown(&id);
                writeln!(session.out, "Group '{name}' would be deleted.")?;
            }
            Ok(members) => {
                exit = Exit::FAILURE;
                let failure = Failure::new(format!("group '{id}' could not be deleted"))
                    .advise(stop_members_hint(members));
                session.report(&failure.into());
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
