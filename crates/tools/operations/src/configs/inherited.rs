//! Works out the values that apply where a config has no override, or after a change removes it.

use ottla_client_core::admin::{
    Admin, AlterConfigOp, AlterConfigOpType, ConfigEntry, ConfigResource, ConfigResourceType,
    ConfigSource,
};
use ottla_log::metadata::config::{self, synonyms};

use super::changes::apply;
use super::values::{Configs, values};

/// Returns a resource for each running broker.
pub(crate) fn all_brokers(admin: &Admin) -> Vec<ConfigResource> {
    let resource = |id: &i32| ConfigResource::new(ConfigResourceType::Broker, id.to_string());
    let metadata = admin.cluster().metadata();
    metadata.brokers.keys().map(resource).collect()
}

/// Returns the default topic configs. Omits values that differ between brokers or that the user may
/// not read. Topic config synonyms cannot be used, because they omit `log.retention.hours`.
pub async fn defaults(admin: &Admin) -> Configs {
    let brokers = all_brokers(admin);
    let described = admin.describe_configs(&brokers, None, false, false).await;
    let mut of_brokers = described
        .into_values()
        .map(|entries| topic_defaults(&values(&entries.unwrap_or_default())));

    let mut agreed = of_brokers.next().unwrap_or_default();
    for other in of_brokers {
        agreed.retain(|name, value| other.get(name) == Some(&*value));
    }
    agreed
}

/// Returns the topic configs that follow from a broker's configs.
pub(crate) fn topic_defaults(broker: &Configs) -> Configs {
    let inherited = config::topic().iter().filter_map(|definition| {
        let value = inherited_value(broker, definition.name)?;
        Some((definition.name.to_owned(), value))
    });
    inherited.collect()
}

/// Returns the value that a topic config inherits from a broker, in the topic config's unit.
fn inherited_value(broker: &Configs, name: &str) -> Option<String> {
    synonyms::of_topic_config(name)
        .into_iter()
        .find_map(|(synonym, factor)| {
            let value = broker.get(synonym)?;
            if factor == 1 {
                return Some(value.clone());
            }

            let number: i64 = value.parse().ok()?;
            Some(number.saturating_mul(factor).max(-1).to_string())
        })
}

/// Returns the values of a topic or a broker after changes to the configs of the source `level`.
/// `entries` must have synonyms. A removed config is omitted if they do not show its next value.
pub(crate) fn after_changes(
    entries: &[ConfigEntry],
    changes: &[AlterConfigOp],
    level: ConfigSource,
) -> Configs {
    let mut after = values(entries);
    for change in changes {
        let Some(entry) = entries.iter().find(|entry| entry.name == change.name) else {
            apply(&mut after, change);
            continue;
        };

        let is_removal = change.type_ == AlterConfigOpType::Delete;
        let is_overridden = entry.source == ConfigSource::DynamicBrokerConfig
            && level == ConfigSource::DynamicDefaultBrokerConfig;
        if is_overridden || (is_removal && entry.source != level) {
            continue;
        }
        apply(&mut after, change);

        let next = entry.synonyms.iter().find(|synonym| {
            let has_other_unit =
                synonym.name.ends_with(".hours") || synonym.name.ends_with(".minutes");
            is_removal && synonym.source != level && !has_other_unit
        });
        if let Some(value) = next.and_then(|synonym| synonym.value.clone()) {
            after.insert(change.name.clone(), value);
        }
    }
    after
}
