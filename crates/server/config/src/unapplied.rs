//! Dynamic broker configs that a cluster accepts, but that some of its nodes may not apply. The
//! node, `ottla check` and `kafka-configs` warn of them.
//!
//! Apache Kafka is stricter about config providers (a space in the provider list fails), and one
//! failing config makes it drop the others. Every use that could fail on Kafka gets a warning.

use std::collections::BTreeMap;

use super::setting::IfDynamic;
use super::settings;

pub const PROVIDERS: &str = "config.providers";
const MIN_ISR: &str = "min.insync.replicas";
const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";
pub const DROPPED_CONFIGS_WARNING: &str =
    "and then drop other dynamic configs too, such as a retention";

/// Returns whether a value is a reference like `${env:NAME}`. Not for free-form string configs.
pub fn is_provider_reference(text: &str) -> bool {
    text.contains("${")
}

/// Parses a config resource name as a broker id. A non-canonical form like `01` matches no broker.
pub fn target_broker_id(name: &str) -> Option<i32> {
    name.parse()
        .ok()
        .filter(|id: &i32| *id >= 0 && id.to_string() == name)
}

/// Returns the warnings for a dynamic config. An empty `broker` means the cluster-wide default.
pub fn warnings(broker: &str, name: &str, text: &str) -> Vec<String> {
    if let Some(id) = broker
        .parse::<i32>()
        .ok()
        .filter(|id| *id >= 0 && target_broker_id(broker).is_none())
    {
        return vec![format!(
            "{name} has no effect, because no broker reads the configs of '{broker}'; set it for \
             broker {id}"
        )];
    }

    if settings::get(name).is_some_and(|setting| setting.if_dynamic == IfDynamic::Warn) {
        return vec![format!(
            "{name} has no effect as a dynamic config; set it in the node's properties, and \
             restart the node"
        )];
    }

    controller_warning(broker, name, text)
        .into_iter()
        .chain(kafka_compatibility_warning(name, text))
        .collect()
}

/// Returns a warning if a free-form value, such as a password, references a config provider from
/// `properties`. This is common and usually works, so only the node logs the warning.
pub fn secret_reference_warning(
    name: &str,
    text: &str,
    properties: &BTreeMap<String, String>,
) -> Option<String> {
    let is_used = |provider: &str| text.contains(&format!("${{{}:", provider.trim()));
    let has_reference = properties.get(PROVIDERS)?.split(',').any(is_used);

    (has_reference && kafka_compatibility_warning(name, text).is_none()).then(|| {
        format!(
            "Apache Kafka's brokers may fail on the reference in {name}, \
             {DROPPED_CONFIGS_WARNING}; before one of them runs, move it to the nodes' files, with \
             the configs that belong to it such as a keystore's location"
        )
    })
}

fn controller_warning(broker: &str, name: &str, text: &str) -> Option<String> {
    // A reference can have another value on each node, and can change without a record, so an
    // election that relied on it could lose records.
    let unresolved = |effect: &str| {
        Some(format!(
            "the controller resolves no reference, so it {effect}; set {name} to a plain value"
        ))
    };
    match name {
        UNCLEAN_ELECTION if !broker.is_empty() => Some(format!(
            "{name} counts only while node {broker} is the active controller; set it for all \
             brokers, or on the topics"
        )),
        UNCLEAN_ELECTION if is_provider_reference(text) => unresolved("takes this one for false"),
        MIN_ISR if is_provider_reference(text) => unresolved(
            "keeps no eligible leader replicas, and Apache Kafka's replaces no dead leader",
        ),
        _ => None,
    }
}

/// References in free-form values are handled by [`secret_reference_warning`] instead.
fn kafka_compatibility_warning(name: &str, text: &str) -> Option<String> {
    if name.starts_with(PROVIDERS) {
        return Some(format!(
            "Apache Kafka's brokers may fail on a dynamic {PROVIDERS}, {DROPPED_CONFIGS_WARNING}; \
             before one of them runs, move the providers to the nodes' files"
        ));
    }
    let definition = settings::kafka_definition(name)?;
    (is_provider_reference(text) && definition.parse(text).is_err()).then(|| {
        format!(
            "Apache Kafka's brokers may fail on the reference in {name}, \
             {DROPPED_CONFIGS_WARNING}; before one of them runs, set a plain value"
        )
    })
}
