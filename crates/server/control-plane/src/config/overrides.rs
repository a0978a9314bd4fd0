//! Finds the settings of a node's properties file that a config stored in the cluster overrides.

use ottla_log::metadata::config::synonyms;
use ottla_log::metadata::image::{ConfigResource, MetadataImage};
use ottla_wire::protocol::notices::{CONFIG_OVERRIDDEN, MIN_ISR_IGNORED, Notice};

use super::BrokerConfig;

/// Only `min.insync.replicas` is stored without being asked for, at the cluster's first start, so
/// only its notice has values. Reading those of others needs DescribeConfigs.
pub fn overridden_settings(image: &MetadataImage, node: &BrokerConfig) -> Vec<Notice> {
    let own = ConfigResource::broker(node.node_id);
    let normalized = |text: &str| text.replace(' ', "").to_lowercase();
    let mut notices = Vec::new();

    for (resource, scope) in [
        (
            &ConfigResource::broker_default(),
            "--broker-defaults".to_owned(),
        ),
        (&own, format!("--broker {}", own.name)),
    ] {
        let configs = image.configs.resource(resource).into_iter();
        for (name, stored) in configs.flat_map(|set| set.iter()) {
            let mut names = synonyms::of_broker_config(name).into_iter();
            let Some((key, written)) = names.find_map(|key| node.originals().get_key_value(key))
            else {
                continue;
            };
            let is_shadowed = *resource != own && image.configs.value(&own, name).is_some();
            if is_shadowed || normalized(stored) == normalized(written) {
                continue;
            }

            notices.push(notice(name, stored, key, written, &scope));
        }
    }

    notices
}

/// Returns the notice that the config `name` with the value `stored` overrides the file's `key`
/// with the value `written`. `scope` has the flags that select the stored config.
fn notice(name: &str, stored: &str, key: &str, written: &str, scope: &str) -> Notice {
    let advice = |change: String| {
        format!(
            "if the stored value is intended, update the file; otherwise run 'ottla configs \
             --alter {scope} {change}' while all brokers run"
        )
    };

    if name != "min.insync.replicas" {
        return [
            CONFIG_OVERRIDDEN.to_owned(),
            format!("the cluster's stored {name} overrides {key} in the properties file"),
            advice(format!("--delete-config {name}")),
        ];
    }

    let in_force: u32 = stored.trim().parse().unwrap_or(0);
    let wanted: u32 = written.trim().parse().unwrap_or(0);
    let kind = if in_force < wanted {
        MIN_ISR_IGNORED
    } else {
        CONFIG_OVERRIDDEN
    };
    [
        kind.to_owned(),
        format!(
            "{name}={wanted} in the properties file has no effect, because the cluster has stored \
             the value {in_force}"
        ),
        advice(format!("--add-config {name}={wanted}")),
    ]
}
