//! Creates the topics that a flow needs.
//!
//! Source: `MirrorUtils.createSinglePartitionCompactedTopic`.

use ottla_client_core::admin::NewTopic;
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::{Admin, ClientError, ErrorCode, service_replicas};
use ottla_connect_api::{ConnectError, Result};

use crate::flow::{Flow, Side};

/// Returns the replication factor in `key`. The default is capped at the broker count.
pub(crate) async fn replicas(flow: &Flow, key: &str, admin: &Admin, topic: &str) -> Option<i16> {
    let mut count = flow.config.integer(key) as i16;
    if !flow.config.is_set(key) {
        // If brokers are still missing, creating the topic reports it.
        count = service_replicas(admin, topic, count).await.unwrap_or(count);
    }
    (count != -1).then_some(count)
}

/// Returns a topic creation error. `key` is the setting for its replication factor.
pub(crate) fn topic_creation_error(
    flow: &Flow,
    side: Side,
    name: &str,
    key: &str,
    error: &ClientError,
) -> ConnectError {
    let advice = if error.is(ErrorCode::InvalidReplicationFactor) {
        format!("; lower or remove {key}")
    } else if error
        .to_string()
        .contains("Tiered Storage functionality is disabled")
    {
        "; enable tiered storage on that cluster, or add remote.storage.enable to \
         config.properties.exclude"
            .to_owned()
    } else {
        String::new()
    };
    flow.failure(
        side,
        &format!("create the topic {name}"),
        &format!("{}{advice}", error.to_string().trim_end_matches('.')),
    )
}

/// Creates a single-partition compacted topic if missing. `key` sets its replication factor.
pub(crate) async fn ensure_compacted(
    flow: &Flow,
    side: Side,
    admin: &Admin,
    name: &str,
    key: &str,
) -> Result<()> {
    // A user who may not create topics can still use those that exist.
    if admin.cluster().topic(name, AutoCreate::Never).await.is_ok() {
        return Ok(());
    }
    let topic = NewTopic {
        name: name.to_owned(),
        num_partitions: Some(1),
        replication_factor: replicas(flow, key, admin, name).await,
        configs: [("cleanup.policy".to_owned(), "compact".to_owned())].into(),
        ..NewTopic::default()
    };
    match admin.create_topics(&[topic], false).await.remove(name) {
        Some(Err(error)) if !error.is(ErrorCode::TopicAlreadyExists) => {
            Err(topic_creation_error(flow, side, name, key, &error))
        }
        _ => Ok(()),
    }
}

pub(crate) async fn ensure_offset_syncs(flow: &Flow, source: &Admin, target: &Admin) -> Result<()> {
    let (side, name) = flow.offset_syncs();
    ensure_compacted(
        flow,
        side,
        if side == Side::Source { source } else { target },
        &name,
        "offset-syncs.topic.replication.factor",
    )
    .await
}
