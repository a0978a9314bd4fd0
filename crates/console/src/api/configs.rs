//! API routes for topic, broker and group configs.

use std::collections::BTreeMap;

use ottla_cli::secret_text::{HIDDEN, is_secret, redacted_value};
use ottla_cli::units;
use ottla_client_core::admin::{ConfigEntry, ConfigResource, ConfigResourceType, ConfigSource};
use ottla_operations::configs::changes::set_or_delete;
use ottla_operations::configs::data_loss::losses;
use ottla_operations::configs::describe::override_source;
use ottla_operations::configs::entity::EntityType;
use serde_json::{Value, json};

use super::dependents;
use super::internal_topics::{self, TopicAction};
use crate::call::ApiCall;
use crate::fields::{Fields, invalid_field};
use crate::plan::ChangePlan;
use crate::problem::{Cause, Problem, Result, single_result};
use ottla_wire::common::errors::pluralize;

/// Substrings of broker config names that can load a file or class, or contact a host.
const UNSAFE_KEY_PARTS: [&str; 11] = [
    "class",
    "classes",
    "dirs",
    "jaas",
    "listener",
    "listeners",
    "location",
    "providers",
    "reporters",
    "sasl",
    "ssl",
];

/// Returns the config resource, its display name and the source of its overrides.
fn resource(call: &ApiCall) -> Result<(ConfigResource, &'static str, ConfigSource)> {
    let noun = call.word("resource", &["topic", "broker", "group"])?;
    let name = call.text("name")?;
    // `int` and `name` are called only to validate the name.
    let (entity_type, resource_type) = match (noun, name) {
        ("broker", "") => (EntityType::Brokers, ConfigResourceType::Broker),
        ("broker", _) => call
            .int("name")
            .map(|_| (EntityType::Brokers, ConfigResourceType::Broker))?,
        ("topic", _) => call
            .name("name")
            .map(|_| (EntityType::Topics, ConfigResourceType::Topic))?,
        _ => call
            .name("name")
            .map(|_| (EntityType::Groups, ConfigResourceType::Group))?,
    };

    let source = override_source(entity_type, name).unwrap_or(ConfigSource::Unknown);
    Ok((ConfigResource::new(resource_type, name), noun, source))
}

async fn describe(call: &ApiCall, resource: &ConfigResource) -> Result<Vec<ConfigEntry>> {
    let mut entries = single_result(
        call.admin()
            .await?
            .describe_configs(std::slice::from_ref(resource), None, true, true)
            .await,
    )?;
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(entries)
}

pub(crate) async fn list(call: &ApiCall) -> Result<Value> {
    let (resource, _, override_source) = resource(call)?;
    let row = |entry: &ConfigEntry| {
        let shown = |value: Option<&String>| value.filter(|_| !entry.is_sensitive).cloned();
        // The value that applies if the override is removed.
        let default = entry
            .synonyms
            .iter()
            .find(|synonym| synonym.source != override_source)
            .map(|synonym| synonym.value.as_ref());
        json!({
            "name": entry.name,
            "value": shown(entry.value.as_ref()),
            "default": shown(
                default.unwrap_or(entry.value.as_ref().filter(|_| entry.source != override_source)),
            ),
            "source": entry.source.name(),
            "isOwn": entry.source == override_source,
            "isSecret": entry.is_sensitive,
            "isReadOnly": entry.is_read_only,
            "doc": entry.documentation,
        })
    };
    Ok(json!({"rows": describe(call, &resource).await?.iter().map(row).collect::<Value>()}))
}

/// Parses config values. As in the CLI, durations and sizes may have a unit suffix.
pub(super) fn parse_config_values(
    call: &ApiCall,
    field: &str,
) -> Result<BTreeMap<String, Option<String>>> {
    let mut configs = call.pairs(field)?;
    for (name, value) in &mut configs {
        *value = value
            .as_ref()
            .map(|value| units::resolve(name, value))
            .transpose()
            .map_err(Problem::invalid)?;
    }
    Ok(configs)
}

/// Plans config changes for a topic, a group, a broker or, with an empty name, all brokers.
pub(crate) async fn alter(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let ((resource, noun, _), changes, admin) = (
        resource(call)?,
        parse_config_values(call, "changes")?,
        call.admin().await?,
    );
    if changes.is_empty() {
        return Err(invalid_field("changes", "at least one config"));
    }

    // A config provider reference in a value can read a file.
    let is_unsafe = |(name, value): &(&String, &Option<String>)| {
        name.split('.').any(|word| UNSAFE_KEY_PARTS.contains(&word))
            || value.as_ref().is_some_and(|value| value.contains("${"))
    };

    if let Some((name, _)) = changes.iter().find(is_unsafe).filter(|_| noun == "broker") {
        let problem = Cause::ReadOnly.because(format!(
            "'{name}' can name a file, a class or a host, so the console does not change it"
        ));
        return Err(problem.advise("use kafka-configs"));
    }

    let entries = describe(call, &resource).await?;
    let name = call.text("name")?;
    let owner = if noun == "topic" {
        internal_topics::check_action(call, name, TopicAction::Alter).await?
    } else {
        None
    };
    let entity = if name.is_empty() {
        vec!["broker-defaults"]
    } else {
        vec![noun, name]
    };
    let what = if resource.name.is_empty() {
        "all brokers".to_owned()
    } else {
        format!("{noun} '{}'", resource.name)
    };

    let operations = Vec::from_iter(
        changes
            .iter()
            .map(|(name, value)| set_or_delete(name, value.as_deref())),
    );
    let losses = Vec::from_iter(
        losses(&entries, &operations)
            .into_iter()
            .map(|loss| loss.warning),
    );

    let mut rows = Vec::new();
    let mut added = Vec::new();

    for (name, value) in &changes {
        let old = entries.iter().find(|entry| entry.name == *name);
        let is_hidden = old.map_or_else(|| is_secret(name), |old| old.is_sensitive);
        let old = old.and_then(|old| old.value.as_deref());
        let shown = value.as_ref().map(|value| {
            if is_hidden {
                HIDDEN.to_owned()
            } else {
                redacted_value("", value)
            }
        });
        added.extend(shown.as_ref().map(|value| format!("{name}={value}")));

        rows.push(vec![
            name.clone(),
            if is_hidden {
                HIDDEN
            } else {
                old.unwrap_or_default()
            }
            .to_owned(),
            shown.unwrap_or_else(|| "(the default)".to_owned()),
        ]);
    }

    let removed: Vec<&str> = changes
        .iter()
        .filter(|(_, value)| value.is_none())
        .map(|(name, _)| name.as_str())
        .collect();
    let commands = [
        ("configs set", added.iter().map(String::as_str).collect()),
        ("configs unset", removed),
    ];
    let commands = commands
        .into_iter()
        .filter(|(_, configs)| !configs.is_empty());
    let command = commands
        .map(|(verb, configs)| call.short(verb, &[&entity[..], &configs[..]].concat(), ""))
        .collect::<Vec<_>>()
        .join("\n");

    let effect = format!(
        "{} of {what} will change: {}.",
        pluralize(changes.len(), "config"),
        changes.keys().cloned().collect::<Vec<_>>().join(", ")
    );
    let confirm =
        (!losses.is_empty()).then_some(if name.is_empty() { "all brokers" } else { name });
    let request = [(resource, operations)].into();
    // Only validate here, so that the preview shows the errors.
    single_result(admin.incremental_alter_configs(&request, true).await)?;

    let apply = async move {
        single_result(admin.incremental_alter_configs(&request, false).await)
            .map(|()| format!("The configs of {what} were changed."))
    };
    let plan = ChangePlan::new(effect, command, Box::pin(apply))
        .with_table(&["Config", "Now", "Then"], rows)
        .warn(losses)
        .require_confirmation(confirm);
    Ok(match noun {
        "topic" if confirm.is_some() => plan
            .warn(dependents::collect_warnings(call, name).await?)
            .pin_topic(name, owner),
        "topic" => plan.pin_topic(name, owner),
        _ => plan,
    })
}
