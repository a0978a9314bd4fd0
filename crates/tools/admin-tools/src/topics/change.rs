//! Runs `--create`, `--alter` and `--delete`, which change topics.
//!
//! Invariant: `--dry-run` never modifies the cluster.

use std::collections::BTreeMap;
use std::io::{self, Write};

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::outcome::Outcome;
use ottla_cli::output::Format;
use ottla_cli::propagation::{self, CommittedChanges, ExpectedTopic};
use ottla_cli::select::{self, Selection};
use ottla_cli::session::Session;
use ottla_client::admin::{Admin, ConfigResource, NewPartitions, NewTopic};
use ottla_client::{ApiError, ClientError};
use ottla_wire::internal::Collect;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};

use super::options::Request;
use super::{candidates, configs, explain};
use crate::data_loss;

/// Kafka's warning about topic names that may collide in metric names.
const COLLISION_WARNING: &str = "WARNING: Due to limitations in metric names, topics with a period \
                                 ('.') or underscore ('_') could collide. To avoid issues it is \
                                 best to use either, but not both.";

pub(super) async fn create(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    for name in &request.topics {
        if name.contains(['.', '_']) && session.format() != Format::Json {
            writeln!(session.out, "{COLLISION_WARNING}")?;
        }
        if name.is_empty() {
            return Err(match session.compat() {
                true => Failure::new("The given topic name '' cannot be represented in a request."),
                false => Failure::new("the topic name is empty").advise("is a variable unset?"),
            }
            .into());
        }
    }
    let new_topics: Vec<NewTopic> = request
        .topics
        .iter()
        .map(|name| NewTopic {
            name: name.clone(),
            num_partitions: request.partitions,
            replication_factor: request.replication_factor,
            replicas_assignments: request
                .replica_assignment
                .iter()
                .flatten()
                .cloned()
                .enumerate()
                .map(|(at, it)| (at as i32, it))
                .collect_map(),
            configs: request.configs.clone(),
        })
        .collect();
    let results = session
        .with_progress(
            "Creating",
            admin.create_topics(&new_topics, request.dry_run),
        )
        .await;
    if !request.dry_run {
        let existing = results.iter().filter_map(|(name, result)| match result {
            Ok(created) => Some((name.clone(), ExpectedTopic::Created(created.topic_id))),
            // Another client may have created it just now.
            Err(error) if request.if_not_exists && error.is(ErrorCode::TopicAlreadyExists) => {
                Some((name.clone(), ExpectedTopic::MinPartitions(1)))
            }
            Err(_) => None,
        });
        CommittedChanges {
            topics: existing.collect_map(),
            ..Default::default()
        }
        .wait_for_brokers(session, admin)
        .await;
    }

    let mut outcome = Outcome::new(results.len());
    for name in &request.topics {
        match results.get(name) {
            Some(Ok(_)) => {
                let text = if request.dry_run {
                    format!("Topic {name} can be created.")
                } else {
                    format!("Created topic {name}.")
                };
                record_change(
                    &mut outcome,
                    session,
                    name,
                    Some(&text),
                    &json!({"change": "created", "dryRun": request.dry_run}),
                )?;
            }
            Some(Err(error))
                if request.if_not_exists && error.is(ErrorCode::TopicAlreadyExists) => {}
            Some(Err(error)) if session.compat() => outcome.failed(session, name, error.clone())?,
            Some(Err(error)) => {
                outcome.failed(session, name, explain::explain(error, request, admin).await)?
            }
            None => {}
        }
    }
    outcome.finish(session)
}

/// Records a topic change for output. `details` holds additional JSON fields.
pub(super) fn record_change(
    outcome: &mut Outcome,
    session: &mut Session,
    topic: &str,
    text: Option<&str>,
    details: &Value,
) -> io::Result<()> {
    let mut change = serde_json::Map::from_iter([("topic".to_owned(), topic.into())]);
    change.extend(details.as_object().cloned().unwrap_or_default());
    outcome.done(session, text, change.into())
}

/// Returns the topics to change, or an error if a named topic does not exist.
async fn select_existing_topics(
    session: &Session,
    request: &Request,
    admin: &Admin,
) -> anyhow::Result<Selection> {
    let all = candidates(session, admin).await?;
    let selection = match session.compat() {
        true => select::select(&all, &request.topics, request.exclude_internal, false)?,
        false => select::select_for_change(&all, &request.topics, request.exclude_internal)?,
    };
    match selection.missing.first() {
        Some(name) if !request.if_exists => {
            Err(
                select::unlisted_topic_error(admin, name, &all, session.compat())
                    .await
                    .into(),
            )
        }
        _ => Ok(selection),
    }
}

pub(super) async fn alter(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    let selection = select_existing_topics(session, request, admin).await?;
    if selection.names.is_empty() {
        return Outcome::new(0).finish(session);
    }
    if selection.by_pattern && selection.names.len() > 1 && !request.dry_run {
        print_selection(
            session,
            "These topics match and will be changed",
            &selection.names,
        )?;
        if !session.confirm(&format!("Change {} topics?", selection.names.len()), true)? {
            return Ok(Exit::FAILURE);
        }
    }
    let topics: Vec<ConfigResource> = selection.names.iter().map(ConfigResource::topic).collect();
    if request.asks
        && !data_loss::confirm(session, admin, &topics, &configs::changes(request)).await?
    {
        return Ok(Exit::FAILURE);
    }
    let mut outcome = Outcome::new(selection.names.len());
    if !(request.configs.is_empty() && request.deleted_configs.is_empty()) {
        configs::alter(session, request, admin, &selection.names, &mut outcome).await?;
    }
    if let Some(total_count) = request.partitions {
        add_partitions(
            session,
            request,
            admin,
            &selection.names,
            total_count,
            &mut outcome,
        )
        .await?;
    }
    outcome.finish(session)
}

async fn add_partitions(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
    names: &[String],
    total_count: i32,
    outcome: &mut Outcome,
) -> anyhow::Result<()> {
    let mut new_partitions = BTreeMap::new();
    for name in names {
        let assignments = match &request.replica_assignment {
            // `--replica-assignment` also lists the existing partitions, so skip those entries.
            Some(assignment) => {
                let existing = admin
                    .cluster()
                    .metadata()
                    .topic(name)
                    .map_or(0, |topic| topic.partitions.len());
                Some(assignment.iter().skip(existing).cloned().collect())
            }
            None => None,
        };
        new_partitions.insert(
            name.clone(),
            NewPartitions {
                total_count,
                assignments,
            },
        );
    }
    let results = session
        .with_progress(
            "Adding partitions",
            admin.create_partitions(&new_partitions, request.dry_run),
        )
        .await;
    let altered = results
        .iter()
        .filter(|(_, result)| result.is_ok() && !request.dry_run);
    let topics = altered
        .map(|(name, _)| (name.clone(), ExpectedTopic::MinPartitions(total_count)))
        .collect_map();
    CommittedChanges {
        topics,
        ..Default::default()
    }
    .wait_for_brokers(session, admin)
    .await;

    for (name, result) in &results {
        if let Err(error) = result {
            outcome.failed(session, name, error.clone())?;
            continue;
        }
        let text = match request.dry_run {
            true => Some(format!("Topic {name} can have {total_count} partitions.")),
            // Print nothing when piped, to match Kafka's tool.
            false => session
                .terminals
                .stdout
                .then(|| format!("Topic {name} now has {total_count} partitions.")),
        };
        record_change(
            outcome,
            session,
            name,
            text.as_deref(),
            &json!({"change": "altered", "dryRun": request.dry_run, "partitions": total_count}),
        )?;
    }
    Ok(())
}

pub(super) async fn delete(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
    servers: &str,
) -> anyhow::Result<Exit> {
    let selection = select_existing_topics(session, request, admin).await?;
    let names = &selection.names;
    if names.is_empty() {
        return Outcome::new(0).finish(session);
    }
    if request.dry_run {
        let mut outcome = Outcome::new(names.len());
        for name in names {
            let text = format!("Topic {name} would be deleted.");
            record_change(
                &mut outcome,
                session,
                name,
                Some(&text),
                &json!({"change": "deleted", "dryRun": true}),
            )?;
        }
        return outcome.finish(session);
    }
    let by_pattern = selection.by_pattern && names.len() > 1;
    if by_pattern {
        print_selection(session, "These topics match and will be deleted", names)?;
    }
    let what = match names.as_slice() {
        [name] => format!("topic '{name}' and all its records"),
        _ => format!("{} topics and all their records", names.len()),
    };
    let despite = if request.asks && data_loss::warn_internal_topics(session, admin, names).await? {
        " anyway"
    } else {
        ""
    };
    if !session.confirm(&format!("Delete {what} at {servers}{despite}?"), by_pattern)? {
        return Ok(Exit::FAILURE);
    }
    let results = propagation::delete_topics(session, admin, names).await;
    let mut outcome = Outcome::new(results.len());
    for (name, result) in &results {
        match result {
            Ok(()) => {
                let is_told = session.terminals.stdout && !session.compat();
                let text = is_told.then(|| format!("Deleted topic {name}."));
                record_change(
                    &mut outcome,
                    session,
                    name,
                    text.as_deref(),
                    &json!({"change": "deleted", "dryRun": false}),
                )?;
            }
            Err(ClientError::Api(ApiError {
                code: ErrorCode::TopicDeletionDisabled,
                ..
            })) if !session.compat() => {
                let failure = Failure::new(ErrorCode::TopicDeletionDisabled.message())
                    .advise("the brokers have delete.topic.enable=false");
                return Err(failure.into());
            }
            Err(error) => outcome.failed(session, name, error.clone())?,
        }
    }
    outcome.finish(session)
}

/// Lists the selected topics on standard error, before a prompt or a rejection.
fn print_selection(session: &mut Session, what: &str, names: &[String]) -> anyhow::Result<()> {
    if session.compat() {
        return Ok(());
    }
    Ok(session.announce(what, names)?)
}
