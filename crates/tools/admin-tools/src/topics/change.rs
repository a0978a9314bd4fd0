//! Runs `--create`, `--alter` and `--delete`, which change topics.
//!
//! Invariant: `--dry-run` never modifies the cluster.

use std::collections::BTreeMap;
use std::io::Write;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::outcome::Outcome;
use ottla_cli::output::Format;
use ottla_cli::propagation::{self, CommittedChanges, ExpectedTopic};
use ottla_cli::select::Selection;
use ottla_cli::session::Session;
use ottla_client_core::admin::{
    Admin, ConfigResource, CreatedTopic, NewPartitions, NewTopic, Results,
};
use ottla_client_core::{ApiError, ClientError};
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::json;

use super::explain::explain;
use super::{Mode, Request, configs, select_topics};
use crate::counts::pluralize;
use crate::data_loss;
use crate::repartitioning::{PartitionIncrease, repartition_warnings};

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
            return Err(request.mode.empty_name_error().into());
        }
    }

    let results = create_topics(session, request, admin).await;
    report_created(session, request, admin, &results).await
}

/// Creates the topics, and waits until the brokers know them.
async fn create_topics(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
) -> Results<String, CreatedTopic> {
    let replicas_by_partition = request.replica_assignment.iter().flatten().cloned();
    let new_topic = |name: &String| NewTopic {
        name: name.clone(),
        num_partitions: request.partitions,
        replication_factor: request.replication_factor,
        replicas_assignments: (0..).zip(replicas_by_partition.clone()).collect(),
        configs: request.configs.clone(),
    };
    let new_topics: Vec<NewTopic> = request.topics.iter().map(new_topic).collect();

    let creating = admin.create_topics(&new_topics, request.dry_run);
    let results = session.with_progress("Creating", creating).await;
    if request.dry_run {
        return results;
    }

    let existing = results.iter().filter_map(|(name, result)| match result {
        Ok(created) => Some((name.clone(), ExpectedTopic::Created(created.topic_id))),
        // Another client may have created it so recently that some brokers do not know it yet.
        Err(error) if is_tolerated(error, request) => {
            Some((name.clone(), ExpectedTopic::MinPartitions(1)))
        }
        Err(_) => None,
    });
    let changes = CommittedChanges {
        topics: existing.collect(),
        ..Default::default()
    };
    changes.wait_for_brokers(session, admin).await;

    results
}

/// Returns whether `--if-not-exists` hides this error.
fn is_tolerated(error: &ClientError, request: &Request) -> bool {
    request.if_not_exists && error.is(ErrorCode::TopicAlreadyExists)
}

/// Prints the results in the order of the arguments. Explaining an error may take a request.
async fn report_created(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
    results: &Results<String, CreatedTopic>,
) -> anyhow::Result<Exit> {
    let mut outcome = Outcome::new(results.len());
    for name in &request.topics {
        match results.get(name) {
            Some(Ok(_)) => {
                let text = if request.dry_run {
                    format!("Topic {name} can be created.")
                } else {
                    format!("Created topic {name}.")
                };
                let document = json!({
                    "topic": name,
                    "change": "created",
                    "dryRun": request.dry_run,
                });
                outcome.done(session, Some(&text), document)?;
            }
            // With `--if-not-exists`, an existing topic is skipped silently.
            Some(Err(error)) if is_tolerated(error, request) => {}
            Some(Err(error)) => {
                // Scripts and Ansible roles look for "already exists" where Kafka's tool prints it.
                let is_kafkas_script = session.is_script() && request.mode == Mode::Native;
                if is_kafkas_script
                    && session.format() == Format::Plain
                    && error.is(ErrorCode::TopicAlreadyExists)
                {
                    writeln!(session.out, "Error while executing topic command : {error}")?;
                    session.out.flush()?;
                }

                outcome.failed(session, name, explain(error, request, admin).await)?
            }
            None => {}
        }
    }

    outcome.finish(session)
}

pub(super) async fn alter(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    let selection = select_existing_topics(session, request, admin).await?;
    let names = &selection.names;
    let mut outcome = Outcome::new(names.len());
    if names.is_empty() {
        return outcome.finish(session);
    }

    if needs_consent(request, &selection) && !request.dry_run {
        let heading = "These topics match and will be changed";
        request.mode.announce(session, heading, names)?;
        if !session.confirm(
            &format!("Change {}?", pluralize(names.len(), "topic")),
            true,
        )? {
            return Ok(Exit::FAILURE);
        }
    }

    let at_risk = warn_of_data_loss(session, request, admin, names).await?;
    if !request.dry_run && !data_loss::confirm(session, at_risk)? {
        return Ok(Exit::FAILURE);
    }

    if !request.configs.is_empty() || !request.deleted_configs.is_empty() {
        let results = configs::alter(session, request, admin, names).await?;
        configs::report(session, request, admin, &results, &mut outcome).await?;
    }
    if let Some(total_count) = request.partitions {
        let results = add_partitions(session, request, admin, names, total_count).await;
        report_partitions(session, request, &results, total_count, &mut outcome)?;
    }

    outcome.finish(session)
}

/// Prints the warnings about an `--alter`, and returns the topics to ask about.
async fn warn_of_data_loss(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
    names: &[String],
) -> anyhow::Result<Vec<String>> {
    let mut at_risk = Vec::new();
    if request.confirms_data_loss {
        let topics: Vec<ConfigResource> = names.iter().map(ConfigResource::topic).collect();
        let changes = configs::changes(request);
        at_risk = data_loss::warn_of_changes(session, admin, &topics, &changes).await?;
    }

    if let (Some(total_count), Mode::Native) = (request.partitions, request.mode) {
        let policy = request.configs.get("cleanup.policy").map(String::as_str);
        let increases: Vec<PartitionIncrease> = names
            .iter()
            .map(|topic| PartitionIncrease {
                topic,
                total_count,
                policy,
            })
            .collect();

        for (name, warning) in repartition_warnings(admin, &increases).await {
            session.warn(warning);
            if let Ok(Some(owner)) = admin.topic_owner(&name).await {
                session.warn(owner.warning(&name));
            }

            let topic = format!("topic '{name}'");
            if !at_risk.contains(&topic) {
                at_risk.push(topic);
            }
        }
    }
    Ok(at_risk)
}

/// Raises the topics' number of partitions to `total_count`, and waits until the brokers know it.
async fn add_partitions(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
    names: &[String],
    total_count: i32,
) -> Results<String, ()> {
    let metadata = admin.cluster().metadata();
    let new_partitions = |name: &str| {
        // `--replica-assignment` also lists the existing partitions, so skip those entries.
        let existing = metadata
            .topic(name)
            .map_or(0, |topic| topic.partitions.len());
        let assignments = request
            .replica_assignment
            .as_ref()
            .map(|all| all.iter().skip(existing).cloned().collect());
        NewPartitions {
            total_count,
            assignments,
        }
    };
    let by_topic = names
        .iter()
        .map(|name| (name.clone(), new_partitions(name)))
        .collect::<BTreeMap<_, _>>();

    let adding = admin.create_partitions(&by_topic, request.dry_run);
    let results = session.with_progress("Adding partitions", adding).await;

    let altered = results
        .iter()
        .filter(|(_, result)| result.is_ok() && !request.dry_run)
        .map(|(name, _)| (name.clone(), ExpectedTopic::MinPartitions(total_count)));
    let changes = CommittedChanges {
        topics: altered.collect(),
        ..Default::default()
    };
    changes.wait_for_brokers(session, admin).await;

    results
}

fn report_partitions(
    session: &mut Session,
    request: &Request,
    results: &Results<String, ()>,
    total_count: i32,
    outcome: &mut Outcome,
) -> anyhow::Result<()> {
    for (name, result) in results {
        if let Err(error) = result {
            outcome.failed(session, name, error.clone())?;
            continue;
        }

        let text = if request.dry_run {
            Some(format!("Topic {name} can have {total_count} partitions."))
        } else if session.format() == Format::Table {
            Some(format!("Topic {name} now has {total_count} partitions."))
        } else {
            // Print nothing when piped, to match Kafka's tool.
            None
        };
        let document = json!({
            "topic": name,
            "change": "altered",
            "dryRun": request.dry_run,
            "partitions": total_count,
        });
        outcome.done(session, text.as_deref(), document)?;
    }
    Ok(())
}

/// Deletes the selected topics. `servers` names the cluster in the prompt.
pub(super) async fn delete(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
    servers: &str,
) -> anyhow::Result<Exit> {
    let selection = select_existing_topics(session, request, admin).await?;
    let names = &selection.names;

    if request.dry_run || names.is_empty() {
        let mut outcome = Outcome::new(names.len());
        for name in names {
            let text = format!("Topic {name} would be deleted.");
            let document = json!({"topic": name, "change": "deleted", "dryRun": true});
            outcome.done(session, Some(&text), document)?;
        }
        return outcome.finish(session);
    }

    let needs_yes = needs_consent(request, &selection);
    if needs_yes {
        let heading = "These topics match and will be deleted";
        request.mode.announce(session, heading, names)?;
    }

    let has_warned = request.confirms_data_loss
        && data_loss::warn_internal_topics(session, admin, names).await?;
    let anyway = if has_warned { " anyway" } else { "" };
    let what = match names.as_slice() {
        [name] => format!("topic '{name}' and all its records"),
        _ => format!("{} topics and all their records", names.len()),
    };
    let question = format!("Delete {what} at {servers}{anyway}?");
    if !session.confirm(&question, needs_yes)? {
        return Ok(Exit::FAILURE);
    }

    let results = propagation::delete_topics(session, admin, names).await;
    report_deleted(session, request.mode, &results)
}

fn report_deleted(
    session: &mut Session,
    mode: Mode,
    results: &Results<String, ()>,
) -> anyhow::Result<Exit> {
    // Kafka's tool prints nothing for a deleted topic, and gives no advice.
    let is_native = mode == Mode::Native;
    let prints_lines = session.format() == Format::Table;

    let mut outcome = Outcome::new(results.len());
    for (name, result) in results {
        match result {
            Ok(()) => {
                let text = prints_lines.then(|| format!("Deleted topic {name}."));
                let document = json!({"topic": name, "change": "deleted", "dryRun": false});
                outcome.done(session, text.as_deref(), document)?;
            }
            Err(ClientError::Api(ApiError {
                code: ErrorCode::TopicDeletionDisabled,
                ..
            })) if is_native => {
                let failure = Failure::new(ErrorCode::TopicDeletionDisabled.message())
                    .advise("the brokers have delete.topic.enable=false");
                return Err(failure.into());
            }
            Err(error) => outcome.failed(session, name, error.clone())?,
        }
    }

    outcome.finish(session)
}

/// Returns whether a script needs `--yes` for this selection. `--include` always does, so that the
/// script does not begin to fail when a second topic matches.
fn needs_consent(request: &Request, selection: &Selection) -> bool {
    request.include.is_some() || (selection.by_pattern && selection.names.len() > 1)
}

/// Returns the topics to alter or delete, or an error if a named topic does not exist.
async fn select_existing_topics(
    session: &Session,
    request: &Request,
    admin: &Admin,
) -> anyhow::Result<Selection> {
    let (all, selection) = select_topics(session, request, admin).await?;

    if let Some(name) = selection.missing.first()
        && !request.if_exists
    {
        let failure = request.mode.missing_topic_error(admin, name, &all).await;
        return Err(failure.into());
    }
    Ok(selection)
}
