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
use ottla_client::ClientError;
use ottla_client::admin::{Admin, GroupState};
use ottla_wire::internal::Collect;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::json;

use super::behavior::Behavior;
use super::{Kind, explain_error, list_all, stop_members_hint};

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
pub(crate) async fn delete(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    (admin, servers): (&Admin, &str),
    kind: Kind,
    ids: &[String],
    also: &str,
) -> anyhow::Result<Option<DeletionResult>> {
    let mut failed = match kind {
        Kind::Consumer if behavior.protects_other_group_types => {
            find_non_consumer_groups(admin, ids).await
        }
        Kind::Consumer => BTreeMap::new(),
        Kind::Share | Kind::Streams => find_undeletable(admin, kind, ids).await?,
    };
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

/// Rejects share and streams groups. Kafka's `kafka-consumer-groups` would delete them too.
async fn find_non_consumer_groups(admin: &Admin, ids: &[String]) -> BTreeMap<String, DeleteError> {
    let described = Kind::Consumer.count_members(admin, ids).await;
    let is_unknown = |id: &&String| match described.get(*id) {
        Some(Err(error)) => error.is(ErrorCode::GroupIdNotFound),
        _ => false,
    };
    let unknown: Vec<String> = ids.iter().filter(is_unknown).cloned().collect();

    let mut found = BTreeMap::new();
    for kind in [Kind::Share, Kind::Streams] {
        for (id, members) in kind.count_members(admin, &unknown).await {
            if members.is_ok() {
                found.insert(id, ClientError::from(ErrorCode::GroupIdNotFound).into());
            }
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
    let states: BTreeMap<String, Option<GroupState>> = list_all(admin, kind)
        .await?
        .into_iter()
        .map(|group| (group.group_id, group.state))
        .collect_map();

    let refusals = ids
        .iter()
        .filter_map(|id| Some((id.clone(), refusal(kind, id, states.get(id))?)));
    Ok(refusals.collect_map())
}

/// Returns why a share or streams group cannot be deleted. `state` is `None` if the group was not
/// listed, and `Some(None)` if it was listed without a state.
fn refusal(kind: Kind, id: &str, state: Option<&Option<GroupState>>) -> Option<DeleteError> {
    let noun = kind.noun();
    let title = if kind == Kind::Share {
        "Share"
    } else {
        "Streams"
    };

    let (code, kafka) = match state {
        Some(None | Some(GroupState::Empty)) => return None,
        None if kind == Kind::Share => (
            ErrorCode::GroupIdNotFound,
            format!("java.lang.IllegalArgumentException: Group '{id}' is not a {noun} group."),
        ),
        None => (
            ErrorCode::GroupIdNotFound,
            format!(
                "java.lang.IllegalArgumentException: Group '{id}' does not exist or is not a \
                 {noun} group."
            ),
        ),
        Some(Some(GroupState::Dead)) => (
            ErrorCode::GroupIdNotFound,
            format!("java.lang.IllegalStateException: {title} group '{id}' group state is DEAD."),
        ),
        Some(Some(_)) => (
            ErrorCode::NonEmptyGroup,
            format!(
                "org.apache.kafka.common.errors.GroupNotEmptyException: {title} group '{id}' is \
                 not EMPTY."
            ),
        ),
    };
    Some(DeleteError {
        error: code.into(),
        kafka,
    })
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
