//! The steps of creating, altering and deleting topics.
//!
//! Invariant: a dry run never modifies the cluster.

use ottla_cli::exit::Exit;
use ottla_cli::outcome::Outcome;
use ottla_cli::propagation::{self, CommittedChanges, ExpectedTopic};
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ConfigResource, NewTopic};
use ottla_operations::topics::change::{add_partitions, find_missing_override};
use ottla_operations::topics::repartitioning::{PartitionIncrease, repartition_warnings};
use ottla_wire::protocol::error_code::ErrorCode;

use super::report;
use super::request::{Alter, Create, Delete, Selector, Wanted};
use super::selection::select_topics;
use crate::data_loss;
use ottla_wire::common::errors::pluralize;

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

    if needs_consent && !request.dry_run {
        report::announce(session, "These topics match and will be changed", &names)?;
        let question = format!("Change {}?", pluralize(names.len(), "topic"));
        if !session.confirm(&question, true)? {
            return Ok(Exit::FAILURE);
        }
    }

    let at_risk = warn_of_data_loss(session, request, admin, &names).await?;
    if !request.dry_run && !data_loss::confirm(session, at_risk)? {
        return Ok(Exit::FAILURE);
    }

    let changes = request.config_changes();
    if !changes.is_empty() {
        if let Some((topic, config)) =
            find_missing_override(admin, &names, &request.deleted_configs).await?
        {
            return Err(report::missing_override_error(&topic, config).into());
        }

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

/// Prints the warnings about a change, and returns the topics to ask about.
async fn warn_of_data_loss(
    session: &mut Session,
    request: &Alter,
    admin: &Admin,
    names: &[String],
) -> anyhow::Result<Vec<String>> {
    let mut at_risk = Vec::new();
    if request.confirms_data_loss {
        let topics: Vec<ConfigResource> = names.iter().map(ConfigResource::topic).collect();
        let changes = request.config_changes();
        at_risk = data_loss::warn_of_changes(session, admin, &topics, &changes).await?;
    }

    if let Some(total_count) = request.partitions
        && request.confirms_moved_keys
    {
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

/// Deletes the selected topics. `servers` names the cluster in the prompt.
pub(super) async fn delete(
    session: &mut Session,
    admin: &Admin,
    request: &Delete,
    servers: &str,
) -> anyhow::Result<Exit> {
    let (names, needs_consent) = select_existing(session, admin, &request.topics).await?;
    if request.dry_run || names.is_empty() {
        return report::planned_deletions(session, &names);
    }

    if needs_consent {
        report::announce(session, "These topics match and will be deleted", &names)?;
    }

    let has_warned = request.confirms_data_loss
        && data_loss::warn_internal_topics(session, admin, &names).await?;
    let anyway = if has_warned { " anyway" } else { "" };
    let what = match names.as_slice() {
        [name] => format!("topic '{name}' and all its records"),
        _ => format!("{} topics and all their records", names.len()),
    };
    let question = format!("Delete {what} at {servers}{anyway}?");
    if !session.confirm(&question, needs_consent)? {
        return Ok(Exit::FAILURE);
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

    // An expression always needs it, so that a script does not begin to fail when a second topic
    // matches.
    let needs_consent = matches!(selector.wanted, Wanted::Include(_))
        || (selection.by_pattern && selection.names.len() > 1);
    Ok((selection.names, needs_consent))
}
