//! Runs `--alter --config` and `--alter --delete-config`. In Kafka only `kafka-configs` can do
//! this.

use std::collections::BTreeMap;

use ottla_cli::exit::Failure;
use ottla_cli::outcome::Outcome;
use ottla_cli::propagation;
use ottla_cli::session::Session;
use ottla_client_core::admin::{
    Admin, AlterConfigOp, AlterConfigOpType, ConfigResource, ConfigSource, Results,
};
use serde_json::{Value, json};

use super::Request;
use super::explain::{explain, similar_config};

/// Returns the operations of `--config`, followed by those of `--delete-config`.
pub(super) fn changes(request: &Request) -> Vec<AlterConfigOp> {
    let set = request
        .configs
        .iter()
        .map(|(name, value)| (name, AlterConfigOpType::Set, Some(value.clone())));
    let delete = request
        .deleted_configs
        .iter()
        .map(|name| (name, AlterConfigOpType::Delete, None));

    set.chain(delete)
        .map(|(name, type_, value)| AlterConfigOp {
            name: name.clone(),
            type_,
            value,
        })
        .collect()
}

pub(super) async fn alter(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
    names: &[String],
) -> anyhow::Result<Results<ConfigResource, ()>> {
    check_deletions(request, admin, names).await?;

    let changes = changes(request);
    let by_topic: BTreeMap<ConfigResource, Vec<AlterConfigOp>> = names
        .iter()
        .map(|name| (ConfigResource::topic(name), changes.clone()))
        .collect();

    Ok(propagation::alter_configs(session, admin, by_topic, request.dry_run).await)
}

/// Prints each topic's result of the config changes, and records it in `outcome`.
pub(super) async fn report(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
    results: &Results<ConfigResource, ()>,
    outcome: &mut Outcome,
) -> anyhow::Result<()> {
    let changes = changes(request);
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
            Err(error) => outcome.failed(session, name, explain(error, request, admin).await)?,
        }
    }
    Ok(())
}

/// Returns an error if a config to delete is not set on a topic. Brokers do not report that.
async fn check_deletions(request: &Request, admin: &Admin, names: &[String]) -> anyhow::Result<()> {
    if request.deleted_configs.is_empty() {
        return Ok(());
    }

    let topics: Vec<ConfigResource> = names.iter().map(ConfigResource::topic).collect();
    for (topic, entries) in admin.describe_configs(&topics, None, false, false).await {
        let entries = entries?;
        let is_set = |name: &String| {
            entries.iter().any(|entry| {
                entry.name == *name && entry.source == ConfigSource::DynamicTopicConfig
            })
        };

        if let Some(name) = request.deleted_configs.iter().find(|name| !is_set(name)) {
            let failure = Failure::new(format!("topic '{}' does not override {name}", topic.name));
            let advice = similar_config(name)
                .unwrap_or_else(|| "describe the topic to see its overrides".to_owned());
            return Err(failure.advise(advice).into());
        }
    }
    Ok(())
}
