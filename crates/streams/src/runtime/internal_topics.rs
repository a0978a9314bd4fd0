//! Fits the internal topics that exist already to this version of the topology.
//!
//! The brokers give a topic its configs only when they create it. So a limit that has grown since
//! is raised here. None is ever lowered, because that could delete state.

use std::collections::BTreeMap;

use ottla_client::ErrorCode;
use ottla_client::admin::{AlterConfigOp, AlterConfigOpType, ConfigResource};

use super::application::Application;
use super::config::Properties;
use super::fault::failed;
use super::group_topology::changelog_configs;
use crate::description::{Changelog, StoreDescription};
use crate::error::StreamsError;

const MAX_SIZE: &str = "max.message.bytes";

/// Raises the limits of the internal topics, and returns [`Application::retentions`].
pub(super) async fn fit(app: &Application) -> Result<BTreeMap<usize, i64>, StreamsError> {
    let description = app.description();
    let parts = || description.subtopologies.iter().filter(|it| !it.global);
    let stores = || parts().flat_map(|it| &it.stores).map(|store| (*store, &description.stores[*store]));
    let size = app.config.topic_configs.get(MAX_SIZE);
    let repartitions = parts().flat_map(|it| &it.inputs).filter(|input| input.internal && size.is_some()).map(|input| input.name.as_str());
    let changelogs = stores().filter_map(|(_, store)| changelog(store));
    let mut found = describe(app, changelogs.chain(repartitions.clone())).await?;

    let own = stores().filter(|(_, store)| matches!(store.changelog, Changelog::Own(_)));
    for (_, store) in own.clone() {
        let (Some(key), Some(topic)) = (store.retention_config(), changelog(store)) else { continue };
        let wanted = changelog_configs(store, &app.config).remove(key).unwrap_or_default();
        raise(app, found.get_mut(topic), (topic, key, &wanted), store.retention_ms).await?;
    }
    for (topic, size) in own.filter_map(|(_, store)| changelog(store)).chain(repartitions).filter_map(|topic| Some((topic, size?))) {
        raise(app, found.get_mut(topic), (topic, MAX_SIZE, size), 0).await?;
    }

    let retention = |(at, store): (usize, &StoreDescription)| {
        let configs =
            found.get(changelog(store)?).filter(|configs| configs.get("cleanup.policy").is_some_and(|it| it.contains("delete")))?;
        Some((at, limit(configs.get("retention.ms")?).filter(|ms| *ms < i64::MAX)?))
    };
    Ok(stores().filter_map(retention).collect())
}

fn changelog(store: &StoreDescription) -> Option<&str> {
    match &store.changelog {
        Changelog::Own(topic) | Changelog::Source(topic) => Some(topic),
        Changelog::None => None,
    }
}

/// Reads a limit, of which -1 is the highest.
fn limit(text: &str) -> Option<i64> {
    text.parse().ok().map(|limit| if limit == -1 { i64::MAX } else { limit })
}

/// Returns the configs of those topics that the application may describe.
async fn describe(app: &Application, topics: impl Iterator<Item = &str>) -> Result<BTreeMap<String, Properties>, StreamsError> {
    let resources = Vec::from_iter(topics.map(ConfigResource::topic).collect::<std::collections::BTreeSet<_>>());
    let mut found = BTreeMap::new();
    if resources.is_empty() {
        return Ok(found);
    }
    let keys = ["cleanup.policy", MAX_SIZE, "min.compaction.lag.ms", "retention.ms"].map(str::to_owned);
    for (ConfigResource { name, .. }, entries) in app.admin.describe_configs(&resources, Some(&keys), false, false).await {
        match entries {
            Ok(entries) => drop(found.insert(name, entries.into_iter().filter_map(|entry| Some((entry.name, entry.value?))).collect())),
            // It is so new that it has this topology's configs.
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => {}
            Err(error) => match failed(format_args!("cannot check that {name} keeps its records for long enough"), &error) {
                passing @ StreamsError::Unavailable(_) => return Err(passing),
                refusal => tracing::warn!(application = app.id, "{refusal}"),
            },
        }
    }
    Ok(found)
}

/// Raises one config of a topic. A refusal is an error if the config is below `needed`.
async fn raise(
    app: &Application,
    configs: Option<&mut Properties>,
    (topic, key, wanted): (&str, &str, &str),
    needed: i64,
) -> Result<(), StreamsError> {
    let Some(value) = configs.and_then(|configs| configs.get_mut(key)).filter(|value| limit(value) < limit(wanted)) else { return Ok(()) };
    let set = AlterConfigOp { name: key.to_owned(), type_: AlterConfigOpType::Set, value: Some(wanted.to_owned()) };
    let changes = BTreeMap::from([(ConfigResource::topic(topic), vec![set])]);
    let Some(Err(error)) = app.admin.incremental_alter_configs(&changes, false).await.into_values().next() else {
        tracing::info!(application = app.id, "raised {key} of {topic} from {value} to {wanted}");
        wanted.clone_into(value);
        app.status().size_limits.remove(topic);
        return Ok(());
    };
    let what = format_args!("{topic} needs {key}={wanted} instead of {value}; set that with kafka-configs, since the application cannot");
    match failed(what, &error) {
        refusal @ StreamsError::Cluster(_) if limit(value) >= Some(needed) => tracing::warn!(application = app.id, "{refusal}"),
        error => return Err(error),
    }
    Ok(())
}
