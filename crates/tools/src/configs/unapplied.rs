//! Warns of changes to the brokers' configs that some nodes of a cluster cannot follow.

use std::collections::BTreeMap;

use ottla_log::internal::unapplied::{self, PROVIDERS, is_reference, named_providers};
use ottla_wire::internal::Collect;

use super::changes::Changes;
use crate::client::admin::{Admin, ConfigResource, ConfigResourceType, ConfigSource};

type Configs = BTreeMap<String, String>;

/// Returns the warnings for a change that has not been made yet. `broker` is empty for all brokers.
pub(super) async fn warnings(admin: &Admin, broker: &str, changes: &Changes) -> Vec<String> {
    let (mut before, mut defaults) = (Configs::new(), Configs::new());
    if changes.names().any(|name| name.starts_with(PROVIDERS)) || changes.set.values().any(|value| is_reference(value)) {
        before = stored_providers(admin, broker).await;
        if !broker.is_empty() {
            defaults = stored_providers(admin, "").await;
        }
    }
    let after = changed(before.clone(), changes);
    let mut warnings = unapplied::warnings(broker, &after, &defaults);
    // DescribeConfigs shows no reference, so any stored config may have one.
    warnings.extend(named_providers(&before).difference(&named_providers(&after)).map(|provider| {
        format!(
            "Apache Kafka's brokers can no longer resolve dynamic configs with ${{{provider}:…}}; if any is left, name that provider again"
        )
    }));
    warnings
}

/// Returns the dynamic configs that name providers. If they cannot be read, each reference gets a warning.
async fn stored_providers(admin: &Admin, broker: &str) -> Configs {
    let source = if broker.is_empty() { ConfigSource::DynamicDefaultBrokerConfig } else { ConfigSource::DynamicBrokerConfig };
    let resource = ConfigResource::new(ConfigResourceType::Broker, broker);
    let described = admin.describe_configs(std::slice::from_ref(&resource), None, false, false).await.remove(&resource);
    let entries = described.and_then(Result::ok).into_iter().flatten().filter(|it| it.source == source && it.name.starts_with(PROVIDERS));
    entries.map(|entry| (entry.name, entry.value.unwrap_or_default())).collect_map()
}

fn changed(mut configs: Configs, changes: &Changes) -> Configs {
    configs.retain(|name, _| !changes.deleted.contains(name));
    configs.extend(changes.set.clone());
    if let Some(added) = changes.appended.get(PROVIDERS) {
        configs.entry(PROVIDERS.to_owned()).or_default().extend([",", added]);
    }
    if let Some((list, removed)) = configs.get_mut(PROVIDERS).zip(changes.subtracted.get(PROVIDERS)) {
        *list = Vec::from_iter(list.split(',').filter(|name| !removed.split(',').any(|gone| gone == *name))).join(",");
    }
    configs
}
