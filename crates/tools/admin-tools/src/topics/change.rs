//! The steps of creating, altering and deleting topics.
//!
//! Invariant: a dry run never modifies the cluster.

use ottla_cli::exit::Exit;
use ottla_cli::outcome::Outcome;
use ottla_cli::propagation::{self, CommittedChanges, ExpectedTopic};
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ConfigResource, NewTopic};
use ottla_operations::risks::{self, TopicAlteration};
use ottla_operations::topics::change::{add_partitions, find_missing_override};
use ottla_operations::topics::repartitioning::repartition_warnings;
use ottla_wire::common::errors::pluralize;
use ottla_wire::protocol::error_code::ErrorCode;

use super::report;
use super::request::{Alter, Create, Delete, Selector, Wanted};
use super::selection::select_topics;
use crate::data_loss::{self, Confirmation};

pub(super) async fn create(
    session: &mut Session,
    admin: &Admin,
    request: &Create,
) -> anyhow::Result<Exit> {
    report::check_new_names(session, &request.names)?;

    let new_topic = |name: &String| NewTopic {
        name: name.clone(),
        ..request.template.clone()
    };
    let new_topics: Vec<NewTopic> = request.names.iter().map(new_topic).collect();
    let creating = admin.create_topics(&new_topics, request.dry_run);
    let results = session.with_progress("Creating", creating).await;

    let is_tolerated =
        |error: &ClientError| request.if_not_exists && error.is(ErrorCode::TopicAlreadyExists);
    if !request.dry_run {
        let existing = results.iter().filter_map(|(name, result)| match result {
            Ok(created) => Some((name.clone(), ExpectedTopic::Created(created.topic_id))),
            // Another client may have created it so recently that some brokers do not know it yet.
            Err(error) if is_tolerated(error) => {
                Some((name.clone(), ExpectedTopic::MinPartitions(1)))
            }
            Err(_) => None,
        });
        let changes = CommittedChanges {
            topics: existing.collect(),
            ..Default::default()
        };
        changes.wait_for_brokers(session, admin).await;
    }

    let mut outcome = Outcome::new(results.len());
    for name in &request.names {
        match results.get(name) {
            Some(Ok(_)) => report::created(session, &mut outcome, name, request.dry_run)?,
            Some(Err(error)) if !is_tolerated(error) => {
                let error =
                    report::creation_error(session, admin, &request.template, error).await?;
                outcome.failed(session, name, error)?;
            }
            _ => {}
        }
    }
    outcome.finish(session)
}

pub(super) async fn alter(
    session: &mut Session,
    admin: &Admin,
    request: &Alter,
) -> anyhow::Result<Exit> {
    let (names, needs_consent) = select_existing(session, admin, &request.topics).await?;
    let mut outcome = Outcome::new(names.len());
    if names.is_empty() {
        return outcome.finish(session);
    }

    if let Some((topic, config)) =
        find_missing_override(admin, &names, &request.deleted_configs).await?
    {
        return Err(report::missing_override_error(&topic, config).into());
    }

    let warnings = alter_warnings(session, admin, request, &names).await?;
    if needs_consent || !warnings.is_empty() {
        let question = if needs_consent {
            format!("Change {}?", pluralize(names.len(), "topic"))
        } else {
            data_loss::change_question(&Vec::from_iter(names.iter().map(ConfigResource::topic)))
        };
        if needs_consent && !request.dry_run {
            report::announce(session, "These topics match and will be changed", &names)?;
        }

        let confirmation = Confirmation {
            question,
            warnings,
            requires_consent: needs_consent,
        };
        if !confirmation.ask(session, request.dry_run)? {
            return Ok(Exit::FAILURE);
        }
    }

    let changes = request.config_changes();
    if !changes.is_empty() {
        let by_topic = names
            .iter()
            .map(|name| (ConfigResource::topic(name), changes.clone()));
        let results =
            propagation::alter_configs(session, admin, by_topic.collect(), request.dry_run).await;
        report::altered_configs(session, &mut outcome, request, &results)?;
    }

    if let Some(total_count) = request.partitions {
        let assignment = request.replica_assignment.as_deref();
        let adding = add_partitions(admin, &names, total_count, assignment, request.dry_run);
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

        report::added_partitions(
            session,
            &mut outcome,
            &results,
            total_count,
            request.dry_run,
        )?;
    }

    outcome.finish(session)
}

/// Returns what a change may lose. `kafka-topics` looks only at compaction and Streams.
async fn alter_warnings(
    session: &Session,
    admin: &Admin,
    request: &Alter,
    names: &[String],
) -> Result<Vec<String>, ClientError> {
    let alterations = Vec::from_iter(names.iter().map(|topic| TopicAlteration {
        topic,
        configs: request.config_changes(),
        partitions: request.partitions,
    }));

    if data_loss::is_checked(session, request.dry_run) {
        let checking = risks::of_topics(admin, &alterations);
        let risks = session.with_progress("Checking", checking).await?;
        return Ok(data_loss::warnings(risks));
    }
    if session.is_ottla_command() || session.compat() {
        return Ok(Vec::new());
    }

    let increases = alterations
        .iter()
        .filter_map(TopicAlteration::partition_increase);
    let warnings = repartition_warnings(admin, &Vec::from_iter(increases)).await;
    Ok(warnings.into_values().collect())
}

/// Deletes the selected topics. `servers` names the cluster in the prompt.
pub(super) async fn delete(
    session: &mut Session,
    admin: &Admin,
    request: &Delete,
    servers: &str,
) -> anyhow::Result<Exit> {
    let (names, needs_consent) = select_existing(session, admin, &request.topics).await?;
    if names.is_empty() {
        return report::planned_deletions(session, &names);
    }

    if needs_consent && !request.dry_run {
        report::announce(session, "These topics match and will be deleted", &names)?;
    }

    let warnings = data_loss::service_warnings(session, admin, &names, request.dry_run).await?;
    let anyway = if warnings.is_empty() { "" } else { " anyway" };
    let what = match names.as_slice() {
        [name] => format!("topic '{name}' and all its records"),
        _ => format!("{} topics and all their records", names.len()),
    };
    let confirmation = Confirmation {
        question: format!("Delete {what} at {servers}{anyway}?"),
        warnings,
        requires_consent: needs_consent,
    };
    if !confirmation.ask(session, request.dry_run)? {
        return Ok(Exit::FAILURE);
    }
    if request.dry_run {
        return report::planned_deletions(session, &names);
    }

    let results = propagation::delete_topics(session, admin, &names).await;
    report::deleted(session, &results)
}

/// Returns the topics to alter or delete, and whether changing them needs explicit consent. Fails
/// if a named topic does not exist.
async fn select_existing(
    session: &Session,
    admin: &Admin,
    selector: &Selector,
) -> anyhow::Result<(Vec<String>, bool)> {
    let (all, selection) = select_topics(session, admin, selector).await?;
    if let Some(name) = selection.missing.first() {
        return Err(report::missing_topic_error(session, admin, name, &all)
            .await
            .into());
    }

    // In an `ottla` command a pattern always needs it, so that a script does not begin to fail when
    // a second topic matches.
    let needs_consent = matches!(selector.wanted, Wanted::Include(_))
        || (selection.by_pattern && (selection.names.len() > 1 || session.is_ottla_command()));
    Ok((selection.names, needs_consent))
}
