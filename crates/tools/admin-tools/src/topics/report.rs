//! Prints the results of changes to topics, and words the notices and errors of all actions.

use std::collections::BTreeMap;
use std::io::{self, Write};

use ottla_cli::exit::{Exit, Failure, is_broken_pipe, one_line};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::outcome::Outcome;
use ottla_cli::output::Format;
use ottla_cli::select::{self, Candidate};
use ottla_cli::session::Session;
use ottla_cli::{connect, java_exception};
use ottla_client_core::admin::{Admin, AlterConfigOp, ConfigResource, NewTopic, Results};
use ottla_client_core::{ApiError, ClientError};
use ottla_operations::configs::entity::EntityType;
use ottla_operations::configs::known::suggest_name;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};

use super::request::{Alter, Selector, Wanted};
use crate::advice::with_advice;

/// Kafka's warning about topic names that may collide in metric names.
const COLLISION_WARNING: &str = "WARNING: Due to limitations in metric names, topics with a period \
                                 ('.') or underscore ('_') could collide. To avoid issues it is \
                                 best to use either, but not both.";

const TOPIC_ID_NOTICE: &str = "Only topic id will be used when both --topic and --topic-id are \
                               specified and topicId is not Uuid.ZERO_UUID";

/// Prints an error on standard output, as Kafka's tool does once it has created its client.
pub(super) fn error_as_kafka(session: &mut Session, error: anyhow::Error) -> anyhow::Result<Exit> {
    // Kafka's tool cannot create its client if no bootstrap address can be resolved.
    if connect::is_unresolvable(&error) {
        return Err(java_exception::with_kafka_message(&error));
    }
    if is_broken_pipe(&error) {
        return Err(error);
    }

    let message = one_line(&error);
    writeln!(
        session.out,
        "Error while executing topic command : {message}"
    )?;

    // Print a readable error where Kafka's tool prints a stack trace.
    Ok(session.report(&error))
}

/// Lists the selected topics on standard error, before a prompt or a rejection.
pub(super) fn announce(session: &mut Session, heading: &str, names: &[String]) -> io::Result<()> {
    if session.compat() {
        return Ok(());
    }
    session.announce(heading, names)
}

/// Says that a topic id replaces the names, in the one case in which Kafka's tool does.
pub(super) fn notice_ignored_names(session: &mut Session, selector: &Selector) -> io::Result<()> {
    let has_names = matches!(&selector.wanted, Wanted::Topics(names, _) if !names.is_empty());
    match has_names && selector.may_be_missing {
        true if session.compat() => writeln!(session.out, "{TOPIC_ID_NOTICE}")?,
        true => session.warn(TOPIC_ID_NOTICE),
        false => {}
    }
    Ok(())
}

/// Warns about what the descriptions lack. `stats_limit` is set if too many topics were selected.
pub(super) fn omissions(
    session: &mut Session,
    configs: &[Failure],
    stats_limit: Option<usize>,
) -> io::Result<()> {
    if let Some((first, others)) = configs.split_first() {
        session.out.flush()?;
        let others = match others.len() {
            0 => String::new(),
            count => format!(" (likewise for {count} more)"),
        };
        session.warn(format_args!("{first}{others}"));
    }

    if let Some(limit) = stats_limit
        && !session.quiet()
    {
        session.out.flush()?;
        session.warn(format_args!(
            "describe at most {limit} topics to see offsets, sizes and consumer groups"
        ));
    }
    Ok(())
}

pub(super) async fn missing_topic_error(
    session: &Session,
    admin: &Admin,
    name: &str,
    all: &[Candidate],
) -> Failure {
    select::unlisted_topic_error(admin, name, all, session.compat()).await
}

pub(super) fn missing_id_error(session: &Session, id: Uuid) -> Failure {
    if session.compat() {
        return Failure::new(format!("TopicId '{id}' does not exist as expected"))
            .illegal_argument();
    }

    let describe = if session.is_short() {
        "'ottla topics describe'"
    } else {
        "--describe"
    };
    Failure::new(format!("no topic has the id {id}"))
        .advise(format!("{describe} shows the ids of all topics"))
}

pub(super) fn missing_partition_error(partition: i32) -> Failure {
    Failure::new(format!("no selected topic has partition {partition}"))
        .advise("leave out -p to see all partitions")
}

pub(super) fn missing_override_error(topic: &str, config: &str) -> Failure {
    let advice = similar_config(config)
        .unwrap_or_else(|| "describe the topic to see its overrides".to_owned());
    Failure::new(format!("topic '{topic}' does not override {config}")).advise(advice)
}

/// Returns the error for a topic whose configs cannot be read. It names a missing permission.
pub(super) fn unreadable_configs(topic: &str, error: &ClientError) -> Failure {
    let cause = if error.is(ErrorCode::TopicAuthorizationFailed) {
        "this user lacks DescribeConfigs on it".to_owned()
    } else {
        error.to_string()
    };

    Failure::new(format!(
        "cannot read the configs of topic '{topic}': {cause}"
    ))
    .caused_by(error)
}

/// Like [`unreadable_configs`], for an error that ends `kafka-topics`.
pub(super) fn required_configs_error(
    session: &Session,
    topic: &str,
    error: ClientError,
) -> anyhow::Error {
    if session.compat() {
        error.into()
    } else {
        unreadable_configs(topic, &error).into()
    }
}

/// Prints Kafka's warning about names that may collide, and rejects an empty name.
pub(super) fn check_new_names(session: &mut Session, names: &[String]) -> anyhow::Result<()> {
    for name in names {
        if name.contains(['.', '_']) && session.format() != Format::Json && !session.is_short() {
            writeln!(session.out, "{COLLISION_WARNING}")?;
        }
        if name.is_empty() {
            let failure = if session.compat() {
                Failure::new("The given topic name '' cannot be represented in a request.")
            } else {
                Failure::new("the topic name is empty").advise("is a variable unset?")
            };
            return Err(failure.into());
        }
    }
    Ok(())
}

pub(super) fn created(
    session: &mut Session,
    outcome: &mut Outcome,
    name: &str,
    dry_run: bool,
) -> io::Result<()> {
    let text = if dry_run {
        format!("Topic {name} can be created.")
    } else {
        format!("Created topic {name}.")
    };
    let document = json!({"topic": name, "change": "created", "dryRun": dry_run});
    outcome.done(session, Some(&text), document)
}

/// Returns the error of a rejected creation, with advice. Finding the advice may take a request.
pub(super) async fn creation_error(
    session: &mut Session,
    admin: &Admin,
    topic: &NewTopic,
    error: &ClientError,
) -> io::Result<anyhow::Error> {
    if session.compat() {
        return Ok(error.clone().into());
    }

    // Scripts and Ansible roles look for "already exists" where Kafka's tool prints it.
    if session.is_script()
        && session.format() == Format::Plain
        && error.is(ErrorCode::TopicAlreadyExists)
    {
        writeln!(session.out, "Error while executing topic command : {error}")?;
        session.out.flush()?;
    }

    let advice = match error.code() {
        Some(ErrorCode::InvalidReplicationFactor) => replication_advice(topic, admin).await,
        Some(ErrorCode::InvalidTopicException) if error.to_string().contains("collides") => Some(
            "choose another name, because metric names treat '.' and '_' as the same".to_owned(),
        ),
        Some(ErrorCode::PolicyViolation) if error.to_string().contains("number of partitions") => {
            let alter = if session.is_short() {
                "'ottla topics alter'"
            } else {
                "--alter --partitions"
            };
            Some(format!(
                "create it with fewer partitions, then add more in steps with {alter}"
            ))
        }
        _ => config_advice(error, &topic.configs),
    };
    Ok(with_advice(error, advice))
}

fn config_advice(error: &ClientError, configs: &BTreeMap<String, String>) -> Option<String> {
    if error.code() != Some(ErrorCode::InvalidConfig) {
        None
    } else if error.to_string().contains("Not a number") {
        Some("expected a whole number".to_owned())
    } else {
        configs.keys().find_map(|name| similar_config(name))
    }
}

/// Says why the cluster rejected a replication factor, if it can be asked for its brokers.
async fn replication_advice(topic: &NewTopic, admin: &Admin) -> Option<String> {
    let brokers = admin.describe_cluster(false).await.ok()?.brokers.len();
    let has_enough_brokers = topic
        .replication_factor
        .is_some_and(|factor| (1..=brokers).contains(&(factor as usize)));

    Some(if has_enough_brokers {
        "a broker is stopping or cordoned; 'ottla cluster add-broker --id ID' uncordons one"
            .to_owned()
    } else if brokers == 1 {
        "there is 1 broker: use --replication-factor 1".to_owned()
    } else {
        format!("there are {brokers} brokers: use --replication-factor {brokers} or less")
    })
}

/// Suggests a similar name for an unknown topic config.
pub(super) fn similar_config(name: &str) -> Option<String> {
    suggest_name(EntityType::Topics, name).map(|near| format!("did you mean '{near}'?"))
}

pub(super) fn altered_configs(
    session: &mut Session,
    outcome: &mut Outcome,
    request: &Alter,
    results: &Results<ConfigResource, ()>,
) -> anyhow::Result<()> {
    let changes = request.config_changes();
    let verb = if request.dry_run { "can be" } else { "is now" };
    let describe = |change: &AlterConfigOp| {
        let value = change.value.as_deref().unwrap_or("the cluster's default");
        format!("{} {verb} {value}", change.name)
    };
    let summary = changes.iter().map(describe).collect::<Vec<_>>().join(", ");

    let configs: Value = changes
        .iter()
        .map(|change| (change.name.clone(), change.value.clone()))
        .collect();

    for (topic, result) in results {
        let name = &topic.name;
        match result {
            Ok(()) => {
                let text = format!("Topic {name}: {summary}.");
                let document = json!({
                    "topic": name,
                    "change": "altered",
                    "dryRun": request.dry_run,
                    "configs": configs,
                });
                outcome.done(session, Some(&text), document)?;
            }
            Err(error) if session.compat() => outcome.failed(session, name, error.clone())?,
            Err(error) => {
                let advice = config_advice(error, &request.configs);
                outcome.failed(session, name, with_advice(error, advice))?;
            }
        }
    }
    Ok(())
}

pub(super) fn added_partitions(
    session: &mut Session,
    outcome: &mut Outcome,
    results: &Results<String, ()>,
    total_count: i32,
    dry_run: bool,
) -> anyhow::Result<()> {
    for (name, result) in results {
        if let Err(error) = result {
            outcome.failed(session, name, error.clone())?;
            continue;
        }

        let text = if dry_run {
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
            "dryRun": dry_run,
            "partitions": total_count,
        });
        outcome.done(session, text.as_deref(), document)?;
    }
    Ok(())
}

pub(super) fn planned_deletions(session: &mut Session, names: &[String]) -> anyhow::Result<Exit> {
    let mut outcome = Outcome::new(names.len());
    for name in names {
        let text = format!("Topic {name} would be deleted.");
        let document = json!({"topic": name, "change": "deleted", "dryRun": true});
        outcome.done(session, Some(&text), document)?;
    }
    outcome.finish(session)
}

pub(super) fn deleted(
    session: &mut Session,
    results: &Results<String, ()>,
) -> anyhow::Result<Exit> {
    // Kafka's tool prints nothing for a deleted topic, and gives no advice.
    let is_native = !session.compat();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_typo_gets_a_suggestion() {
        assert_eq!(
            similar_config("retention.sm").as_deref(),
            Some("did you mean 'retention.ms'?")
        );
        assert_eq!(similar_config("retention.ms"), None);
        assert_eq!(similar_config("num.io.threads"), None);
    }
}
