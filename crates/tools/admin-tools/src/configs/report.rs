//! Prints the results of changes, and words the errors of all actions.
//!
//! Invariant: a password is never printed.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::{self, Write as _};

use ottla_cli::exit::{Failure, Usage, is_broken_pipe};
use ottla_cli::java_exception::{self, CausedBy, KafkaFailure};
use ottla_cli::outcome::Outcome;
use ottla_cli::secret_text;
use ottla_cli::select::with_suggestion;
use ottla_cli::session::Session;
use ottla_client_core::admin::{ConfigEntry, UserScramCredentialAlteration};
use ottla_client_core::{ApiError, ClientError};
use ottla_operations::configs::changes::Changes;
use ottla_operations::configs::entity::EntityType;
use ottla_operations::configs::known;
use ottla_operations::configs::quotas::{Plan, PlanError};
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Map, Value, json};

use super::description::entity_json;
use super::request::{AlterConfigs, AlterQuotas};
use crate::advice::with_advice;

const OLD_BROKER_MESSAGE: &str = "The INCREMENTAL_ALTER_CONFIGS API is not supported by the \
                                  cluster. The API is supported starting from version 2.3.0. You \
                                  may want to use an older version of this tool to interact with \
                                  your cluster, or upgrade your brokers to version 2.3.0 or newer \
                                  to avoid this error.";

/// A change of one entity.
struct Altered<'a> {
    type_: EntityType,
    /// An empty name means the default entity.
    name: &'a str,
    entity: Value,
    configs: Value,
    /// The lines that a dry run prints, each after a line break.
    details: String,
}

impl Altered<'_> {
    fn print(self, session: &mut Session, outcome: &mut Outcome, dry_run: bool) -> io::Result<()> {
        let Altered { type_, details, .. } = self;
        let text = match (session.shown(self.name).as_str(), dry_run) {
            ("", true) => format!(
                "The default config for {} can be updated:{details}",
                type_.name()
            ),
            (name, true) => format!(
                "The config for {} {name} can be updated:{details}",
                type_.key()
            ),
            ("", false) => format!(
                "Completed updating default config for {} in the cluster.",
                type_.name()
            ),
            (name, false) => format!("Completed updating config for {} {name}.", type_.singular()),
        };
        let document = json!({
            "entity": self.entity,
            "change": "altered",
            "dryRun": dry_run,
            "configs": self.configs,
        });
        outcome.done(session, Some(&text), document)
    }
}

/// `before` has the entity's configs in a dry run.
pub(super) fn altered_configs(
    session: &mut Session,
    outcome: &mut Outcome,
    request: &AlterConfigs,
    name: &str,
    before: &[ConfigEntry],
) -> io::Result<()> {
    let type_ = request.entities.type_;
    let altered = Altered {
        type_,
        name,
        entity: entity_json(type_, name),
        configs: changes_json(type_, &request.changes),
        details: format_diff(type_, &request.changes, before),
    };
    altered.print(session, outcome, request.dry_run)
}

pub(super) fn altered_quotas(
    session: &mut Session,
    outcome: &mut Outcome,
    request: &AlterQuotas,
    name: &str,
    plan: &Plan,
) -> io::Result<()> {
    let Plan { before, alteration } = plan;
    let mut details = String::new();
    for (name, after) in &alteration.ops {
        let text =
            |value: Option<f64>| value.map_or("no limit".to_owned(), |value| value.to_string());
        let _ = write!(
            details,
            "\n  {name}: {} -> {}",
            text(before.get(name).copied()),
            text(*after)
        );
    }

    let altered = Altered {
        type_: request.entities.types[0],
        name,
        entity: json!(alteration.entity),
        configs: json!(alteration.ops),
        details,
    };
    altered.print(session, outcome, request.dry_run)
}

pub(super) fn altered_credentials(
    session: &mut Session,
    outcome: &mut Outcome,
    user: &str,
    alterations: &[UserScramCredentialAlteration],
    dry_run: bool,
) -> io::Result<()> {
    let mut details = String::new();
    let mut configs = Map::new();
    for alteration in alterations {
        let (mechanism, text, value) = match alteration {
            UserScramCredentialAlteration::Deletion { mechanism } => {
                (mechanism, "deleted".to_owned(), Value::Null)
            }
            UserScramCredentialAlteration::Upsertion {
                mechanism,
                iterations,
                ..
            } => (
                mechanism,
                format!("a new password with {iterations} iterations"),
                json!({"iterations": iterations}),
            ),
        };

        let _ = write!(details, "\n  {}: {text}", mechanism.name());
        configs.insert(mechanism.name().to_owned(), value);
    }

    let altered = Altered {
        type_: EntityType::Users,
        name: user,
        entity: entity_json(EntityType::Users, user),
        configs: configs.into(),
        details,
    };
    altered.print(session, outcome, dry_run)
}

fn display_value(type_: EntityType, name: &str, value: &str) -> String {
    if known::is_secret(type_, name) {
        "[hidden]".to_owned()
    } else {
        value.to_owned()
    }
}

/// Returns one line for each config with its value before and after the change.
fn format_diff(type_: EntityType, changes: &Changes, before: &[ConfigEntry]) -> String {
    let mut lines = String::new();
    let mut line = |name: &str, after: &str| {
        let entry = before.iter().find(|entry| entry.name == name);
        let was = entry
            .and_then(|entry| entry.value.as_deref())
            .map_or("not set".to_owned(), |value| {
                display_value(type_, name, value)
            });
        let _ = write!(lines, "\n  {name}: {was} -> {after}");
    };

    changes
        .deleted
        .iter()
        .for_each(|name| line(name, "the default"));
    changes
        .set
        .iter()
        .for_each(|(name, value)| line(name, &display_value(type_, name, value)));
    changes
        .appended
        .iter()
        .for_each(|(name, value)| line(name, &format!("the same with {value}")));
    changes
        .subtracted
        .iter()
        .for_each(|(name, value)| line(name, &format!("the same without {value}")));
    lines
}

/// Returns the changes as JSON. Each config has its new value, or null for the default, or the
/// items that are added to or removed from a list.
fn changes_json(type_: EntityType, changes: &Changes) -> Value {
    let mut configs: Map<String, Value> = changes
        .deleted
        .iter()
        .map(|name| (name.clone(), Value::Null))
        .collect();
    configs.extend(
        changes
            .set
            .iter()
            .map(|(name, value)| (name.clone(), display_value(type_, name, value).into())),
    );
    configs.extend(
        changes
            .appended
            .iter()
            .map(|(name, value)| (name.clone(), json!({"appended": value}))),
    );

    configs.extend(
        changes
            .subtracted
            .iter()
            .map(|(name, value)| (name.clone(), json!({"subtracted": value}))),
    );
    configs.into()
}

/// Except for argument errors, Kafka's tool prints the command line before an error.
pub(super) fn with_command_line(
    session: &mut Session,
    typed: &[String],
    error: anyhow::Error,
) -> anyhow::Error {
    if !session.compat() || error.is::<Usage>() || error.is::<Failure>() || is_broken_pipe(&error) {
        return error;
    }

    let words: Vec<String> = typed.iter().map(|word| secret_text::redact(word)).collect();
    let _ = writeln!(
        session.err,
        "Error while executing config command with args '{}'",
        words.join(" ")
    );

    match error.downcast_ref::<KafkaFailure>() {
        Some(failure) => Failure::new(&failure.kafka).into(),
        None => error,
    }
}

/// Converts a client error, using Kafka's wording in compatibility mode.
pub(super) fn client_error(session: &Session, error: ClientError) -> anyhow::Error {
    if session.compat() {
        java_exception::wrap_rethrown(error)
    } else {
        error.into()
    }
}

/// Returns an error that the tool finds itself, where with Kafka's tool the client or the cluster
/// rejects the request.
fn rejection_as_kafka(code: ErrorCode, message: &str) -> anyhow::Error {
    java_exception::wrap_rethrown(ApiError::new(code, Some(message.to_owned())).into())
}

pub(super) fn config_error(
    session: &Session,
    type_: EntityType,
    changes: &Changes,
    error: ClientError,
) -> anyhow::Error {
    if error.is_unsupported_version() {
        return Failure::new(OLD_BROKER_MESSAGE).caused_by(&error).into();
    }
    if session.compat() {
        return java_exception::wrap_rethrown(error);
    }

    let advice = match error.code() {
        Some(ErrorCode::InvalidConfig) => changes
            .names()
            .find_map(|name| known::suggest_name(type_, name))
            .map(|near| format!("did you mean '{near}'?")),
        Some(ErrorCode::InvalidRequest)
            if changes
                .set
                .keys()
                .any(|name| changes.deleted.contains(name)) =>
        {
            Some("a config cannot be set and deleted at once".to_owned())
        }
        _ => None,
    };

    with_advice(&error, advice)
}

pub(super) fn misspelt_name_error(type_: EntityType, name: &str, near: &str) -> Failure {
    let code = if type_ == EntityType::ClientMetrics {
        ErrorCode::InvalidRequest
    } else {
        ErrorCode::InvalidConfig
    };
    Failure::new(format!("Unknown {} config name: {name}", type_.singular()))
        .with_code(code)
        .advise(format!("did you mean '{near}'?"))
}

pub(super) fn quota_error(session: &Session, error: PlanError) -> anyhow::Error {
    let failure = match error {
        PlanError::Client(error) => return client_error(session, error),
        PlanError::Duplicate(name) if session.compat() => {
            let message = format!("Duplicate quota key {name}");
            return rejection_as_kafka(ErrorCode::InvalidRequest, &message);
        }
        PlanError::Duplicate(name) => {
            Failure::new(format!("{name} cannot be set and deleted at once"))
        }
        PlanError::Invalid(failure) => failure,
        PlanError::NotSet(names) => {
            let describe = if session.is_short() {
                "'ottla configs get'"
            } else {
                "--describe"
            };
            Failure::new(format!("Invalid config(s): {}", names.join(",")))
                .advise(format!("only what {describe} shows can be deleted"))
        }
    };
    failure.into()
}

pub(super) fn empty_password_error(session: &Session) -> anyhow::Error {
    let message = "Password must not be empty";
    if session.compat() {
        rejection_as_kafka(ErrorCode::UnacceptableCredential, message)
    } else {
        Failure::new(message).into()
    }
}

/// Returns the error. Compatibility mode prints it on standard output and does not fail.
pub(super) fn unreadable_credentials(
    session: &mut Session,
    user: &str,
    error: ClientError,
) -> anyhow::Result<()> {
    if !session.compat() {
        let context = format!("cannot describe the credentials of '{user}'");
        return Err(anyhow::Error::from(error).context(context));
    }

    let error = java_exception::exception(&error);
    writeln!(
        session.out,
        "Error retrieving SCRAM credential configs for user-principal '{user}': \
         ExecutionException: {error}"
    )?;
    Ok(())
}

/// Reports a missing entity. Compatibility mode prints it on standard output and does not fail.
pub(super) fn missing_entity(
    session: &mut Session,
    type_: EntityType,
    name: &str,
    known: &BTreeSet<String>,
) -> anyhow::Result<()> {
    if session.compat() {
        writeln!(
            session.out,
            "The {} '{name}' doesn't exist and doesn't have dynamic config.",
            type_.singular()
        )?;
        return Ok(());
    }

    let failure = match type_ {
        EntityType::Topics => Failure::new(format!("topic '{name}' does not exist"))
            .with_code(ErrorCode::UnknownTopicOrPartition),
        EntityType::Brokers | EntityType::BrokerLoggers => {
            Failure::new(format!("{} '{name}' does not exist", type_.key()))
        }
        EntityType::Groups => {
            Failure::new(format!("group '{name}' does not exist and has no configs"))
                .with_code(ErrorCode::GroupIdNotFound)
        }
        _ => Failure::new(format!("no client metrics subscription named '{name}'")),
    };

    Err(with_suggestion(failure, name, known).into())
}
