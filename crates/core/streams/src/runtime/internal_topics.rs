//! Updates the configs of existing internal topics for the current topology.
//!
//! Brokers apply the topology's configs only on topic creation, so limits that have since increased
//! are raised here. Limits are never lowered, because that could delete state.
//!
//! Timestamp limits are lifted here too, since internal topics must accept any timestamp. Putting
//! them in the group's topology would make it differ from Java's and earlier releases'.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client_core::ErrorCode;
use ottla_client_core::admin::{AlterConfigOp, AlterConfigOpType, ConfigResource};

use super::application::Application;
use super::config::Properties;
use super::fault::client_error;
use super::group_topology::changelog_configs;
use super::topic_rules::{
    CLEANUP_POLICY, MAX_SIZE, RULE_KEYS, TIMESTAMP_AFTER_MAX, TIMESTAMP_BEFORE_MAX,
};
use crate::description::{Changelog, StoreDescription};
use crate::error::StreamsError;

/// The attempts and interval when polling for a config change to reach a broker.
const CONFIG_POLLS: usize = 50;
const CONFIG_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Raises the limits of the internal topics, and returns [`Application::retentions`].
pub(super) async fn reconcile_configs(
    app: &Application,
) -> Result<BTreeMap<usize, i64>, StreamsError> {
    let description = app.description();
    let parts = || {
        description
            .subtopologies
            .iter()
            .filter(|subtopology| !subtopology.global)
    };
    let stores = || {
        parts()
            .flat_map(|subtopology| &subtopology.stores)
            .map(|store| (*store, &description.stores[*store]))
    };
    let max_size = app.config.topic_configs.get(MAX_SIZE);
    let repartitions = parts()
        .flat_map(|subtopology| &subtopology.inputs)
        .filter(|input| input.internal)
        .map(|input| input.name.as_str());
    let changelogs = stores().filter_map(|(_, store)| changelog(store));
    let mut found = describe(app, changelogs.chain(repartitions.clone())).await?;

    let stores_with_own_changelog =
        stores().filter(|(_, store)| matches!(store.changelog, Changelog::Own(_)));
    for (_, store) in stores_with_own_changelog.clone() {
        let (Some(key), Some(topic)) = (store.retention_config(), changelog(store)) else {
            continue;
        };
        let wanted = changelog_configs(store, &app.config)
            .remove(key)
            .unwrap_or_default();
        raise_config(
            app,
            found.get_mut(topic),
            (topic, key, &wanted),
            store.retention_ms,
        )
        .await?;
    }
    let internal = Vec::from_iter(
        stores_with_own_changelog
            .filter_map(|(_, store)| changelog(store))
            .chain(repartitions),
    );
    if let Some(max_size) = max_size {
        for topic in &internal {
            raise_config(app, found.get_mut(*topic), (topic, MAX_SIZE, max_size), 0).await?;
        }
    }
    let limit_removals = internal.iter().filter_map(|topic| {
        Some((
            ConfigResource::topic(*topic),
            timestamp_limit_removals(app, found.get(*topic)?),
        ))
    });
    let limit_removals =
        BTreeMap::from_iter(limit_removals.filter(|(_, changes)| !changes.is_empty()));
    for ConfigResource { name, .. } in alter(app, &limit_removals).await {
        let suggested_fix = format!(
            "Allow the application to alter its configs, or raise {TIMESTAMP_AFTER_MAX} and \
             {TIMESTAMP_BEFORE_MAX} with kafka-configs"
        );
        tracing::warn!(
            application = app.id,
            "{name} will reject records whose timestamps are far from the broker's time. \
             {suggested_fix}"
        );
    }

    let retention = |(at, store): (usize, &StoreDescription)| {
        let configs = found.get(changelog(store)?).filter(|configs| {
            configs
                .get(CLEANUP_POLICY)
                .is_some_and(|policy| policy.contains("delete"))
        })?;
        Some((
            at,
            parse_limit(configs.get("retention.ms")?).filter(|ms| *ms < i64::MAX)?,
        ))
    };
    Ok(stores().filter_map(retention).collect())
}

/// Returns the configs that limit which records a topic accepts, if describable. An internal
/// topic's timestamp limits are lifted first, since it may be newer than [`reconcile_configs`].
pub(super) async fn configs_for_writing(
    app: &Application,
    topic: &str,
    is_internal: bool,
) -> Option<Properties> {
    let configs = rule_configs(app, topic).await?;
    let lifts = BTreeMap::from([(
        ConfigResource::topic(topic),
        timestamp_limit_removals(app, &configs),
    )]);
    if !is_internal || lifts.values().all(Vec::is_empty) || !alter(app, &lifts).await.is_empty() {
        return Some(configs);
    }
    await_configs(app, topic, |configs| {
        timestamp_limit_removals(app, configs).is_empty()
    })
    .await
}

async fn rule_configs(app: &Application, topic: &str) -> Option<Properties> {
    let resources = [ConfigResource::topic(topic)];
    let keys = RULE_KEYS.map(str::to_owned);
    let entries = app
        .admin
        .describe_configs(&resources, Some(&keys), false, false)
        .await
        .into_values()
        .next()?
        .ok()?;
    Some(
        entries
            .into_iter()
            .filter_map(|entry| Some((entry.name, entry.value?)))
            .collect(),
    )
}

/// Briefly polls until a config change is visible on a broker. Returns the latest configs.
async fn await_configs(
    app: &Application,
    topic: &str,
    has_changed: impl Fn(&Properties) -> bool,
) -> Option<Properties> {
    for _ in 0..CONFIG_POLLS {
        let configs = rule_configs(app, topic).await?;
        if has_changed(&configs) {
            return Some(configs);
        }
        tokio::time::sleep(CONFIG_POLL_INTERVAL).await;
    }
    rule_configs(app, topic).await
}

/// Returns the changes that lift a topic's limits on timestamps, as far as `topic.NAME` allows.
fn timestamp_limit_removals(app: &Application, configs: &Properties) -> Vec<AlterConfigOp> {
    let lift = |key: &str| {
        let wanted = app
            .config
            .topic_configs
            .get(key)
            .cloned()
            .unwrap_or_else(|| i64::MAX.to_string());
        (parse_limit(configs.get(key)?) < parse_limit(&wanted)).then(|| set(key, &wanted))
    };
    [TIMESTAMP_AFTER_MAX, TIMESTAMP_BEFORE_MAX]
        .into_iter()
        .filter_map(lift)
        .collect()
}

fn set(key: &str, value: &str) -> AlterConfigOp {
    AlterConfigOp {
        name: key.to_owned(),
        type_: AlterConfigOpType::Set,
        value: Some(value.to_owned()),
    }
}

/// Alters topic configs, and returns the topics that failed.
async fn alter(
    app: &Application,
    changes: &BTreeMap<ConfigResource, Vec<AlterConfigOp>>,
) -> Vec<ConfigResource> {
    if changes.is_empty() {
        return Vec::new();
    }
    let altered = app.admin.incremental_alter_configs(changes, false).await;
    altered
        .into_iter()
        .filter(|(_, outcome)| outcome.is_err())
        .map(|(topic, _)| topic)
        .collect()
}

fn changelog(store: &StoreDescription) -> Option<&str> {
    match &store.changelog {
        Changelog::Own(topic) | Changelog::Source(topic) => Some(topic),
        Changelog::None => None,
    }
}

/// Parses a limit, where -1 means unlimited.
fn parse_limit(text: &str) -> Option<i64> {
    text.parse()
        .ok()
        .map(|limit| if limit == -1 { i64::MAX } else { limit })
}

/// Describes topic configs, skipping topics that the application is not authorized for.
async fn describe(
    app: &Application,
    topics: impl Iterator<Item = &str>,
) -> Result<BTreeMap<String, Properties>, StreamsError> {
    let resources = Vec::from_iter(
        topics
            .map(ConfigResource::topic)
            .collect::<std::collections::BTreeSet<_>>(),
    );
    let mut found = BTreeMap::new();
    if resources.is_empty() {
        return Ok(found);
    }

    let keys = [
        CLEANUP_POLICY,
        TIMESTAMP_AFTER_MAX,
        TIMESTAMP_BEFORE_MAX,
        MAX_SIZE,
        "min.compaction.lag.ms",
        "retention.ms",
    ]
    .map(str::to_owned);

    for (ConfigResource { name, .. }, entries) in app
        .admin
        .describe_configs(&resources, Some(&keys), false, false)
        .await
    {
        match entries {
            Ok(entries) => drop(
                found.insert(
                    name,
                    entries
                        .into_iter()
                        .filter_map(|entry| Some((entry.name, entry.value?)))
                        .collect(),
                ),
            ),
            // A topic not yet in the metadata was just created, so its configs are current.
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => {}
            Err(error) => match client_error(
                format_args!("cannot check that {name} keeps its records for long enough"),
                &error,
            ) {
                transient @ StreamsError::Unavailable(_) => return Err(transient),
                refusal => tracing::warn!(application = app.id, "{refusal}"),
            },
        }
    }

    Ok(found)
}

/// Raises one config of a topic. A rejection is an error if the config is below `needed`.
async fn raise_config(
    app: &Application,
    configs: Option<&mut Properties>,
    (topic, key, wanted): (&str, &str, &str),
    needed: i64,
) -> Result<(), StreamsError> {
    let Some(value) = configs
        .and_then(|configs| configs.get_mut(key))
        .filter(|value| parse_limit(value) < parse_limit(wanted))
    else {
        return Ok(());
    };

    let changes = BTreeMap::from([(ConfigResource::topic(topic), vec![set(key, wanted)])]);
    let Some(Err(error)) = app
        .admin
        .incremental_alter_configs(&changes, false)
        .await
        .into_values()
        .next()
    else {
        tracing::info!(
            application = app.id,
            "raised {key} of {topic} from {value} to {wanted}"
        );
        wanted.clone_into(value);
        // Wait for propagation, since the writer validates records against the broker's configs.
        await_configs(app, topic, |configs| {
            configs
                .get(key)
                .is_none_or(|shown| parse_limit(shown) >= parse_limit(wanted))
        })
        .await;
        return Ok(());
    };

    let what = format_args!(
        "{topic} needs {key}={wanted} instead of {value}; set that with kafka-configs, since the \
         application cannot"
    );
    match client_error(what, &error) {
        refusal @ StreamsError::Cluster(_) if parse_limit(value) >= Some(needed) => {
            tracing::warn!(application = app.id, "{refusal}")
        }
        error => return Err(error),
    }

    Ok(())
}
