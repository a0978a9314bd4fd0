//! Warns about the properties of a node that are unknown or have no effect.

use ottla_log::settings;

use super::{Properties, authorizer, tiering};

pub(super) fn of_properties(properties: &Properties) -> Vec<String> {
    unknown_names(properties)
        .into_iter()
        .chain(ignored_values(properties))
        .chain(unknown_replica_selector(properties))
        .chain(authorizer::warnings(properties))
        .collect()
}

pub(super) fn unknown_name(name: &str) -> String {
    match settings::similar(name) {
        Some(near) => format!("unknown configuration '{name}' is ignored; did you mean '{near}'?"),
        None => format!("unknown configuration '{name}' is ignored"),
    }
}

fn unknown_names(properties: &Properties) -> Option<String> {
    let unknown: Vec<&String> = properties
        .keys()
        .filter(|name| !settings::is_known(name) && !tiering::has_custom_prefix(properties, name))
        .collect();
    let with_hint = |name: &String| match settings::similar(name) {
        Some(near) => format!("'{name}' (did you mean '{near}'?)"),
        None => format!("'{name}'"),
    };

    match unknown[..] {
        [] => None,
        [name] => Some(unknown_name(name)),
        _ => {
            let names: Vec<String> = unknown.into_iter().map(with_hint).collect();
            Some(format!(
                "unknown configurations are ignored: {}",
                names.join(", ")
            ))
        }
    }
}

fn ignored_values(properties: &Properties) -> Option<String> {
    let ignored: Vec<String> = properties
        .iter()
        .filter_map(|(name, text)| {
            let reason = settings::kafka_definition(name)?.no_effect(text)?;
            Some(format!("{name}={text} ({reason})"))
        })
        .collect();

    (!ignored.is_empty()).then(|| format!("these settings have no effect: {}", ignored.join(", ")))
}

fn unknown_replica_selector(properties: &Properties) -> Option<String> {
    let class = properties.get("replica.selector.class")?.trim();
    (!class.is_empty() && !class.ends_with(".RackAwareReplicaSelector")).then(|| {
        format!(
            "replica.selector.class={class} has no effect: ottla has only Kafka's \
             RackAwareReplicaSelector"
        )
    })
}
