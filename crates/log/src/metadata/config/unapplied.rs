//! Dynamic broker configs that a cluster accepts, but that some of its nodes cannot follow. The node,
//! `ottla check` and `kafka-configs` warn of them.

use std::collections::BTreeMap;

const MIN_ISR: &str = "min.insync.replicas";
const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";

/// Returns whether the value of a config that takes no free text is like `${env:NAME}`.
pub fn is_reference(text: &str) -> bool {
    text.contains("${")
}

/// Returns the id of the broker that applies the configs under this name. None reads those of `01`.
pub fn applying_broker(name: &str) -> Option<i32> {
    name.parse().ok().filter(|id: &i32| *id >= 0 && id.to_string() == name)
}

/// Returns the warning for one of the `configs` of `broker`, which is empty for all brokers.
pub fn warning(broker: &str, name: &str, configs: &BTreeMap<String, String>) -> Option<String> {
    let text = configs.get(name)?;
    if let Some(id) = broker.parse::<i32>().ok().filter(|id| *id >= 0 && applying_broker(broker).is_none()) {
        return Some(format!("{name} has no effect, because no broker reads the configs of '{broker}'; set it for broker {id}"));
    }
    // A reference can have another value on each node, and can change without a record, so an election
    // that relied on it could lose records.
    let unresolved = |effect: &str| Some(format!("the controller resolves no reference, so it {effect}; set {name} to a plain value"));
    match name {
        UNCLEAN_ELECTION if !broker.is_empty() => {
            Some(format!("{name} counts only while node {broker} is the active controller; set it for all brokers, or on the topics"))
        }
        UNCLEAN_ELECTION if is_reference(text) => unresolved("takes this one for false"),
        MIN_ISR if is_reference(text) => unresolved("keeps no eligible leader replicas, and Apache Kafka's replaces no dead leader"),
        _ => providers_in(text).any(|provider| !configs.contains_key(&format!("config.providers.{provider}.class"))).then(|| {
            format!(
                "Apache Kafka's brokers ignore {name} unless the same dynamic configs name its provider; before one of them runs, add \
                 config.providers and the provider's class there"
            )
        }),
    }
}

fn providers_in(text: &str) -> impl Iterator<Item = &str> {
    text.split("${").skip(1).filter_map(|rest| Some(rest.split_once('}')?.0.split_once(':')?.0))
}
