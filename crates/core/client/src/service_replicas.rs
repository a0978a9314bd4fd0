//! Chooses the replication factor of a topic that a service creates for itself.
//!
//! Invariant: it waits only for brokers without which `__consumer_offsets` cannot be created
//! either, so a cluster that is configured for fewer brokers is never held up.

use ottla_wire::protocol::error_code::ErrorCode;

use crate::admin::{Admin, ConfigResource, ConfigResourceType, NewTopic};
use crate::error::{ApiError, ClientError};

/// Returns `wanted`, or the number of brokers if the cluster is meant to have fewer. Waits up to
/// the call timeout for brokers that are expected but cannot take a replica yet.
pub async fn service_replicas(admin: &Admin, topic: &str, wanted: i16) -> Result<i16, ClientError> {
    let capped = |brokers: usize| i64::from(wanted).min(brokers.max(1) as i64) as i16;
    if capped(admin.cluster().metadata().brokers.len()) == wanted {
        return Ok(wanted);
    }

    let mut attempts = admin.cluster().attempts("waiting for brokers");
    loop {
        let mut brokers = admin.describe_cluster(true).await?.brokers;
        let mut replicas = capped(brokers.len());
        brokers.retain(|broker| !broker.is_fenced);
        // A fenced broker gets replicas, unless it was shut down cleanly.
        if capped(brokers.len()) < replicas && !can_place(admin, topic, replicas).await {
            replicas = capped(brokers.len());
        }

        let expected = match brokers.first() {
            Some(broker) if replicas < wanted => expected_brokers(admin, broker.id).await,
            _ => 0,
        };
        if replicas >= expected {
            return Ok(replicas);
        }

        let reason = format!(
            "the topic {topic} needs {} brokers, and the cluster has {replicas}; start the others, \
             or lower offsets.topic.replication.factor",
            expected.min(wanted)
        );
        if attempts.failures() == 0 {
            tracing::warn!("{reason}");
        }
        let error = ApiError::new(ErrorCode::NotEnoughReplicas, Some(reason));
        attempts.pause(error.into()).await?;
    }
}

async fn can_place(admin: &Admin, topic: &str, replicas: i16) -> bool {
    let topics = [NewTopic {
        name: topic.to_owned(),
        replication_factor: Some(replicas),
        ..Default::default()
    }];
    let validated = admin.create_topics(&topics, true).await.remove(topic);
    !matches!(validated, Some(Err(error)) if error.is(ErrorCode::InvalidReplicationFactor))
}

/// Returns how many brokers the configs and the quorum imply, or 0 if the user may not read them.
async fn expected_brokers(admin: &Admin, broker: i32) -> i16 {
    let keys = ["offsets.topic", "default"].map(|prefix| format!("{prefix}.replication.factor"));
    let resources = [ConfigResource::new(
        ConfigResourceType::Broker,
        broker.to_string(),
    )];
    let entries = admin
        .describe_configs(&resources, Some(&keys), false, false)
        .await
        .remove(&resources[0])
        .and_then(Result::ok)
        .unwrap_or_default();
    let [offsets_factor, default_factor] = keys.map(|key| {
        let entry = entries.iter().find(|entry| entry.name == key);
        entry
            .and_then(|entry| entry.value.as_ref()?.parse::<i16>().ok())
            .unwrap_or(0)
    });
    if offsets_factor <= default_factor {
        return offsets_factor;
    }

    // Three is the default for offsets, so it proves nothing alone.
    let quorum = admin.describe_metadata_quorum().await;
    let voters = quorum.map_or(0, |quorum| quorum.voters.len() as i16);
    offsets_factor.min(default_factor.max(voters))
}
