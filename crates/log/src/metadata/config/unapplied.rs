//! Dynamic broker configs that a cluster accepts, as Apache Kafka does, but cannot follow. The node
//! and `kafka-configs` warn of them.

/// The controller reads these as they are stored. A reference can have another value on each node, and
/// can change without a record, so an election that relied on it could lose records.
const READ_BY_CONTROLLER: [(&str, &str); 2] =
    [("min.insync.replicas", "keeps no eligible leader replicas"), ("unclean.leader.election.enable", "takes it for false")];

/// Returns whether the value of a config that takes no free text is like `${env:NAME}`.
pub fn is_reference(text: &str) -> bool {
    text.contains("${")
}

/// Returns the id of the broker that applies the configs under this name. None reads those of `01`.
pub fn applying_broker(name: &str) -> Option<i32> {
    name.parse().ok().filter(|id: &i32| *id >= 0 && id.to_string() == name)
}

/// Returns the warning for a config of `broker`, which is empty for all brokers.
pub fn warning(broker: &str, name: &str, text: &str) -> Option<String> {
    if let Some(id) = broker.parse::<i32>().ok().filter(|id| *id >= 0 && applying_broker(broker).is_none()) {
        return Some(format!("{name} has no effect, because no broker reads the configs of '{broker}'; set it for broker {id}"));
    }
    let (_, effect) = READ_BY_CONTROLLER.iter().find(|(read, _)| *read == name && is_reference(text))?;
    Some(format!("the controller resolves no reference, so it {effect}; set {name} to a plain value"))
}
