//! Finds the settings of a node's properties file that a config stored in the cluster overrides.

use ottla_log::metadata::config::synonyms;
use ottla_log::metadata::image::{ConfigResource, ConfigResourceType, MetadataImage};
use ottla_wire::internal::notices::{CONFIG_OVERRIDDEN, MIN_ISR_IGNORED, Notice};

use super::BrokerConfig;

/// Only `min.insync.replicas` is stored without being asked for, at the cluster's first start, so
/// only its notice has values. Reading those of others needs DescribeConfigs.
pub fn overridden_settings(image: &MetadataImage, node: &BrokerConfig) -> Vec<Notice> {
    let own = ConfigResource {
        type_: ConfigResourceType::Broker,
        name: node.node_id.to_string(),
    };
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

            let [in_force, wanted] =
                [stored, written].map(|it| it.trim().parse::<u32>().unwrap_or(0));
            let (kind, message, change) = if name != "min.insync.replicas" {
                (
                    CONFIG_OVERRIDDEN,
                    format!("the cluster's stored {name} overrides {key} in the properties file"),
                    format!("--delete-config {name}"),
                )
            } else {
                (
                    if in_force < wanted {
                        MIN_ISR_IGNORED
                    } else {
                        CONFIG_OVERRIDDEN
                    },
                    format!(
                        "{name}={wanted} in the properties file has no effect, because the \
                         cluster has stored the value {in_force}"
                    ),
                    format!("--add-config {name}={wanted}"),
                )
            };
            let advice = format!(
                "if the stored value is intended, update the file; otherwise run 'ottla configs \
                 --alter {scope} {change}' while all brokers run"
            );
            notices.push([kind.to_owned(), message, advice]);
        }
    }
    notices
}
