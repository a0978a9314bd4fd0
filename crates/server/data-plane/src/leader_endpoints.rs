//! Looks up current leaders and their endpoints for Produce and Fetch responses, which saves the
//! client a metadata refresh (KIP-951). Source: `KafkaApis.getCurrentLeader`.

use std::collections::BTreeSet;

use ottla_log::metadata::image::MetadataImage;

use crate::context::Broker;

/// Returns a partition's leader and leader epoch.
pub(crate) fn leader_of(
    broker: &Broker,
    image: &MetadataImage,
    topic: &str,
    partition: i32,
) -> Option<(i32, i32)> {
    // A local replica learns of a new leader, and rejects requests, before the image is published.
    let replica = broker
        .replicas
        .partition(topic, partition)
        .ok()
        .and_then(|replica| replica.latest_registration());
    let registration = replica.or_else(|| image.topics.partition(topic, partition).cloned())?;
    Some((registration.leader, registration.leader_epoch))
}

/// Returns the endpoint of each of the `leaders` once, on the listener that the client uses.
/// `make(id, host, port, rack)` builds the result's entries.
pub(crate) fn resolve_endpoints<T>(
    image: &MetadataImage,
    listener_name: &str,
    leaders: Vec<i32>,
    make: impl Fn(i32, String, i32, Option<String>) -> T,
) -> Vec<T> {
    let leaders: BTreeSet<i32> = leaders.into_iter().collect();
    leaders
        .into_iter()
        .filter_map(|id| {
            let broker = image.cluster.broker(id).filter(|broker| !broker.fenced)?;
            let endpoint = broker.listener(listener_name)?;
            Some(make(
                id,
                endpoint.host.clone(),
                i32::from(endpoint.port),
                broker.rack.clone(),
            ))
        })
        .collect()
}
