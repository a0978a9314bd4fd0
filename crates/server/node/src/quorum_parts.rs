//! Macros for fields shared by the Raft messages, each of which has its own generated types.

/// Returns the request's metadata partition, or `None` if it refers to any other partition.
macro_rules! metadata_partition {
    ($request:expr) => {
        match &$request.topics[..] {
            [topic] if topic.topic_name == ottla_wire::common::topic_name::CLUSTER_METADATA => {
                topic
                    .partitions
                    .first()
                    .filter(|only| only.partition_index == 0)
            }
            _ => None,
        }
    };
}

/// Builds `node_endpoints` with the leader's address. Empty if unknown or before version `$since`.
macro_rules! leader_endpoint {
    ($endpoint:ident, $ctx:expr, since $since:literal, $leader_id:expr, $address:expr) => {{
        let address = $address.filter(|_| $ctx.api_version >= $since);
        let endpoint = address.map(|(host, port)| $endpoint {
            node_id: $leader_id,
            host,
            port: port.into(),
            ..Default::default()
        });
        endpoint.into_iter().collect()
    }};
}

pub(crate) use {leader_endpoint, metadata_partition};
