//! Runs `--alter` for topics, brokers and their loggers, groups and client metrics subscriptions.
//!
//! Invariant: with `--dry-run`, every mutating request is validate-only.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::outcome::Outcome;
use ottla_cli::session::Session;
use ottla_cli::{brokers, java_exception, propagation};
use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    Admin, AlterConfigOp, AlterConfigOpType, ConfigEntry, ConfigResource, ConfigResourceType,
};
use ottla_log::unapplied;
use ottla_wire::common::suggest;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Map, Value, json};

use super::changes::Changes;
use super::dead_letters::warn_if_dlq_unusable;
use super::entity::EntityType;
use super::known;
use super::min_isr::warn_if_leaderless;
use super::options::Request;
use crate::data_loss;

const OLD_BROKER_MESSAGE: &str = "The INCREMENTAL_ALTER_CONFIGS API is not supported by the \
                                  cluster. The API is supported starting from version 2.3.0. You \
                                  may want to use an older version of this tool to interact with \
                                  your cluster, or upgrade your brokers to version 2.3.0 or newer \
                                  to avoid this error.";

/// Returns the message printed after a change. An empty name means the default entity.
pub(super) fn success_message(type_: EntityType, name: &str) -> String {
    match name {
        "" => format!(
            "Completed updating default config for {} in the cluster.",
            type_.name()
        ),
        _ => format!("Completed updating config for {} {name}.", type_.singular()),
    }
}

pub(super) fn dry_run_heading(type_: EntityType, name: &str) -> String {
    match name {
        "" => format!("The default config for {} can be updated:", type_.name()),
        _ => format!("The config for {} {name} can be updated:", type_.key()),
    }
}

pub(super) async fn alter(
    session: &mut Session,
    request: &Request,
    changes: &Changes,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    let type_ = request.type_();
    let Some(resource_type) = type_.resource_type() else {
        return Ok(Exit::SUCCESS);
    };

    let mut changes = changes.clone();
    let names: Vec<&String> = request.targets.iter().flatten().collect();
    brokers::require_online(
        session,
        admin,
        names.iter().filter_map(|name| type_.node_id(name)),
    )
    .await?;

    for name in &names {
        if type_ == EntityType::BrokerLoggers {
            check_loggers(
                session,
                &ConfigResource::new(resource_type, *name),
                &mut changes,
                admin,
            )
            .await?;
        } else if !session.compat() {
            check_names(session, admin, type_, name, &changes).await?;
        }
    }

    let resources: Vec<ConfigResource> = names
        .iter()
        .map(|name| ConfigResource::new(resource_type, *name))
        .collect();
    let mut before = match request.dry_run {
        true => admin.describe_configs(&resources, None, false, false).await,
        false => BTreeMap::new(),
    };

    let topics = (type_ == EntityType::Topics).then(|| names.iter().copied().cloned().collect());
    if !session.compat()
        && warn_if_leaderless(session, admin, topics, &changes).await
        && request.asks
        && !session.confirm("Change it anyway?", false)?
    {
        return Ok(Exit::FAILURE);
    }

    let ops = to_alter_ops(&changes);
    if request.asks {
        let at_risk = data_loss::warn_of_changes(session, admin, &resources, &ops).await?;
        if !data_loss::confirm(session, at_risk)? {
            return Ok(Exit::FAILURE);
        }
    }

    let alterations = resources
        .iter()
        .map(|resource| (resource.clone(), ops.clone()))
        .collect::<BTreeMap<_, _>>();
    let mut results =
        propagation::alter_configs(session, admin, alterations, request.dry_run).await;

    if resource_type == ConfigResourceType::Group
        && !session.compat()
        && results.values().any(Result::is_ok)
    {
        warn_if_dlq_unusable(session, admin, &changes).await;
    }

    let mut outcome = Outcome::new(resources.len());
    for resource in &resources {
        let name = &resource.name;
        if let Some(Err(error)) = results.remove(resource) {
            outcome.failed(session, name, with_advice(session, type_, &changes, error))?;
            continue;
        }

        if resource_type == ConfigResourceType::Broker && !session.compat() {
            let written = changes.set.iter().chain(&changes.appended);
            for warning in written
                .flat_map(|(config, value)| unapplied::warnings(name, config, value))
                .collect::<BTreeSet<_>>()
            {
                session.warn(warning);
            }
        }

        let shown = session.shown(name);
        // `before` has entries only in a dry run.
        let text = match before.remove(resource) {
            Some(before) => format!(
                "{}{}",
                dry_run_heading(type_, &shown),
                format_diff(type_, &changes, &before.unwrap_or_default())
            ),
            None => success_message(type_, &shown),
        };

        let entity = type_.document(name);
        let document = json!({
            "entity": entity,
            "change": "altered",
            "dryRun": request.dry_run,
            "configs": changes_json(type_, &changes),
        });
        outcome.done(session, Some(&text), document)?;
    }

    outcome.finish(session)
}

fn to_alter_ops(changes: &Changes) -> Vec<AlterConfigOp> {
    let with_values = |configs: &BTreeMap<String, String>, type_| -> Vec<AlterConfigOp> {
        configs
            .iter()
            .map(|(name, value)| AlterConfigOp {
                name: name.clone(),
                type_,
                value: Some(value.clone()),
            })
            .collect()
    };

    let deletions = changes.deleted.iter().map(|name| AlterConfigOp {
        name: name.clone(),
        type_: AlterConfigOpType::Delete,
        value: None,
    });

    deletions
        .chain(with_values(&changes.set, AlterConfigOpType::Set))
        .chain(with_values(&changes.appended, AlterConfigOpType::Append))
        .chain(with_values(
            &changes.subtracted,
            AlterConfigOpType::Subtract,
        ))
        .collect()
}

/// Rejects a likely typo of a known config name, unless the cluster knows the name.
async fn check_names(
    session: &mut Session,
    admin: &Admin,
    type_: EntityType,
    name: &str,
    changes: &Changes,
) -> anyhow::Result<()> {
    let mut typos = changes
        .names()
        .filter_map(|name| known::suggest_name(type_, name).map(|near| (name, near)))
        .peekable();
    let (Some(resource_type), Some(_)) = (type_.resource_type(), typos.peek()) else {
        return Ok(());
    };

    let resource = ConfigResource::new(resource_type, name);

    // Ignore describe errors: the alter request will report them.
    let described = admin
        .describe_configs(std::slice::from_ref(&resource), None, false, false)
        .await
        .remove(&resource);
    let Some(Ok(entries)) = described else {
        return Ok(());
    };

    for (name, near) in typos.filter(|(name, _)| !entries.iter().any(|entry| entry.name == **name))
    {
        if resource_type != ConfigResourceType::Broker {
            let failure = Failure::new(format!("Unknown {} config name: {name}", type_.singular()));
            let code = if resource_type == ConfigResourceType::ClientMetrics {
                ErrorCode::InvalidRequest
            } else {
                ErrorCode::InvalidConfig
            };
            let failure = failure.with_code(code);
            return Err(failure.advise(format!("did you mean '{near}'?")).into());
        }

        session.warn(format_args!(
            "{name} is not a Kafka config; did you mean '{near}'?"
        ));
        if !session.confirm(&format!("Set {name} anyway?"), false)? {
            return Err(Failure::new("nothing was changed").into());
        }
    }

    Ok(())
}

/// Returns an error for loggers that the broker does not have. Levels may be written in lower case.
async fn check_loggers(
    session: &Session,
    resource: &ConfigResource,
    changes: &mut Changes,
    admin: &Admin,
) -> anyhow::Result<()> {
    let described = admin
        .describe_configs(std::slice::from_ref(resource), None, false, false)
        .await
        .remove(resource);
    let entries = described.unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()));
    let entries = entries.map_err(|error| {
        if session.compat() {
            java_exception::wrap_rethrown(error)
        } else {
            error.into()
        }
    })?;

    let loggers: Vec<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
    let unknown: Vec<&str> = changes
        .deleted
        .iter()
        .chain(changes.set.keys())
        .map(String::as_str)
        .filter(|name| !loggers.contains(name))
        .collect();

    if let Some(first) = unknown.first() {
        let failure = Failure::new(format!("Invalid broker logger(s): {}", unknown.join(",")));
        return Err(match suggest::closest(first, loggers.iter().copied()) {
            Some(near) if !session.compat() => failure.advise(format!("did you mean '{near}'?")),
            _ => failure,
        }
        .into());
    }

    if !session.compat() {
        changes
            .set
            .values_mut()
            .for_each(|level| level.make_ascii_uppercase());
    }

    Ok(())
}

fn with_advice(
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

    match advice {
        Some(advice) => Failure::new(error.to_string())
            .caused_by(&error)
            .advise(advice)
            .into(),
        None => error.into(),
    }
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
