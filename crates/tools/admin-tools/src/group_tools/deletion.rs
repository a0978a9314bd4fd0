//! Runs a deletion of groups: plans it, asks for consent, and prints the result.

use std::io::{self, Write};

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception::exception;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_operations::groups::delete::{Deletion, Refusal, require_consumer_groups};
use ottla_operations::groups::describe::count_members;
use ottla_operations::groups::{Kind, stop_members_hint};
use serde_json::json;

use super::connection::Connected;
use super::request::Delete;

pub(crate) fn quote_names<'a>(groups: impl IntoIterator<Item = &'a String>) -> String {
    groups
        .into_iter()
        .map(|group| format!("'{group}'"))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Deletes consumer or share groups, or in a dry run prints which would be deleted.
pub(crate) async fn run(
    session: &mut Session,
    tool: Connected<'_>,
    request: &Delete,
) -> anyhow::Result<Exit> {
    let ids = tool.ids(session, &request.groups).await?;
    if request.requires_groups {
        require_consumer_groups(tool.admin, &ids).await?;
    }
    if request.is_dry_run {
        return preview(session, tool, &ids).await;
    }

    let also = match tool.kind {
        Kind::Share => "all offsets",
        _ => "all committed offsets",
    };
    match delete(session, tool, request, &ids, also).await? {
        Some(deletion) => print(session, tool, deletion).await,
        None => Ok(Exit::FAILURE),
    }
}

/// Deletes groups after a prompt on a terminal. Returns `None` if the user declined.
/// `also` names, for the prompt, what is deleted with the groups.
pub(crate) async fn delete(
    session: &mut Session,
    tool: Connected<'_>,
    request: &Delete,
    ids: &[String],
    also: &str,
) -> anyhow::Result<Option<Deletion>> {
    let checks_kind = tool.kind != Kind::Consumer || tool.behavior.protects_other_group_types;
    let plan = Deletion::plan(tool.admin, tool.kind, ids, checks_kind).await;

    let is_for_all = request.groups.is_all();
    if !plan.groups.is_empty() && tool.behavior.confirms_changes {
        if is_for_all {
            session.announce("These groups will be deleted", &plan.groups)?;
        }
        let groups = match &plan.groups[..] {
            [id] => format!("group '{id}'"),
            ids => format!("{} groups", ids.len()),
        };
        let question = format!("Delete {groups} and {also} at {}?", tool.servers);
        if !session.confirm(&question, is_for_all)? {
            return Ok(None);
        }
    }

    let deleting = plan.apply(tool.admin);
    Ok(Some(
        session.with_progress("Deleting groups", deleting).await,
    ))
}

/// Returns the exception with which Kafka's tool refuses to delete a group.
fn kafka_exception(kind: Kind, id: &str, refusal: &Refusal) -> String {
    let (title, reason) = match kind {
        Kind::Share => ("Share", "is not a share group"),
        _ => ("Streams", "does not exist or is not a streams group"),
    };
    match refusal {
        Refusal::NotOfKind(_) => {
            format!("java.lang.IllegalArgumentException: Group '{id}' {reason}.")
        }
        Refusal::NotEmpty => format!(
            "org.apache.kafka.common.errors.GroupNotEmptyException: {title} group '{id}' is not \
             EMPTY."
        ),
        Refusal::Failed(error) => exception(error),
    }
}

/// Prints which groups were deleted and why the others were not, and returns the exit code.
pub(crate) async fn print(
    session: &mut Session,
    tool: Connected<'_>,
    deletion: Deletion,
) -> anyhow::Result<Exit> {
    if session.format() == Format::Json {
        let change = |id: &String| json!({"group": id, "change": "deleted", "dryRun": false});
        let changes: Vec<_> = deletion.groups.iter().map(change).collect();
        print_json(session, &changes)?;
    }

    if tool.behavior.prints_problems_to_stdout {
        print_like_kafka(session, tool.kind, deletion)?;
        Ok(Exit::SUCCESS)
    } else {
        print_with_advice(session, tool, deletion).await
    }
}

/// Prints the result as Kafka's tools do, with the failures on standard output.
fn print_like_kafka(session: &mut Session, kind: Kind, deletion: Deletion) -> io::Result<()> {
    let Deletion {
        groups: deleted,
        refused: failed,
    } = deletion;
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
    for (id, refusal) in failed {
        let kafka = kafka_exception(kind, &id, &refusal);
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
    tool: Connected<'_>,
    deletion: Deletion,
) -> anyhow::Result<Exit> {
    let Deletion {
        groups: deleted,
        refused: failed,
    } = deletion;
    if failed.is_empty() {
        print_success(session, tool.kind, &quote_names(&deleted))?;
        return Ok(Exit::SUCCESS);
    }

    for (id, refusal) in failed {
        session.report(&tool.explain(&id, refusal.into()).await);
    }

    if !deleted.is_empty() && session.format() != Format::Json {
        let names = session.shown(&quote_names(&deleted));
        writeln!(session.out, "{}", partial_success(tool.kind, &names))?;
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
    tool: Connected<'_>,
    ids: &[String],
) -> anyhow::Result<Exit> {
    let mut exit = Exit::SUCCESS;
    let mut deletable = Vec::new();
    for (id, members) in count_members(tool.admin, tool.kind, ids).await {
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
            Err(error) => exit = session.report(&tool.explain(&id, error).await),
        }
    }

    if session.format() == Format::Json {
        print_json(session, &deletable)?;
    }
    Ok(exit)
}
