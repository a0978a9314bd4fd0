//! What several requests and responses between the nodes of the quorum have in common. Each message
//! has its own types for these parts, so macros read and build them.

/// Returns the metadata log's only partition, or `None` if the request names another one.
macro_rules! metadata_partition {
    ($request:expr) => {
        match &$request.topics[..] {
            [topic] if topic.topic_name == ottla_wire::common::topic_name::CLUSTER_METADATA => {
                topic.partitions.first().filter(|only| only.partition_index == 0)
            }
            _ => None,
        }
    };
}

/// Returns the leader's address as the `node_endpoints` of a response. They are empty if nobody knows
/// the address, and in versions before `$since`, which have no such field.
macro_rules! leader_endpoint {
    ($endpoint:ident, $ctx:expr, since $since:literal, $leader_id:expr, $address:expr) => {{
        let address = $address.filter(|_| $ctx.api_version >= $since);
        let endpoint = address.map(|(host, port)| $endpoint { node_id: $leader_id, host, port: port.into(), ..Default::default() });
        endpoint.into_iter().collect()
    }};
}

pub(crate) use {leader_endpoint, metadata_partition};
