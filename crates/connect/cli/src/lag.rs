//! Fetches each sink's consumer lag from the brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::anyhow;
use ottla_cli::connect::{Connection, admin_config};
use ottla_cli::session::Session;
use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::{Admin, ClientError, TopicPartition};
use serde_json::Value;

use crate::client::{Client, json_str};
use crate::subscription::Subscription;

/// Short, because the states are useful without the lag, especially when the brokers are down.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The bounds of a lag. A partition without a committed offset adds between nothing and its size.
#[derive(Default)]
pub(crate) struct SinkLag {
    pub(crate) min: i64,
    pub(crate) max: i64,
}

/// Fills `lags` incrementally. `sinks` holds the responses to `GET /connectors/NAME`.
pub(crate) async fn measure_sink_lags(
    session: &mut Session,
    connection: &Connection,
    client: &Client,
    sinks: &[&Value],
    lags: &mut BTreeMap<String, SinkLag>,
) -> anyhow::Result<()> {
    let config = admin_config(session, connection, None)?;
    let limit = session.wait_limit().unwrap_or(TIMEOUT);
    let timed_out = |_| {
        anyhow!(
            "the brokers did not respond within {} ms",
            limit.as_millis()
        )
    };
    let admin = tokio::time::timeout(limit, Admin::connect(&config))
        .await
        .map_err(timed_out)??;
    client
        .check_cluster(admin.cluster().metadata().cluster_id.as_deref())
        .await?;

    let topics = tokio::time::timeout(limit, admin.list_topics())
        .await
        .map_err(timed_out)??;
    for info in sinks {
        let subscription = Subscription::from_info(info);
        if subscription.has_own_brokers || subscription.has_references {
            continue;
        }

        let topics: Vec<&str> = topics
            .iter()
            .map(|topic| topic.name.as_str())
            .filter(|topic| subscription.has(topic))
            .collect();
        let lag =
            tokio::time::timeout(limit, fetch_group_lag(&admin, &subscription.group, &topics))
                .await
                .map_err(timed_out)??;
        lags.insert(json_str(&info["name"]).to_owned(), lag);
    }

    Ok(())
}

/// Returns a group's total lag in `topics`, counted from the committed offset or the log start,
/// whichever is later.
async fn fetch_group_lag(
    admin: &Admin,
    group: &str,
    topics: &[&str],
) -> Result<SinkLag, ClientError> {
    let mut partitions = Vec::new();
    for topic in topics {
        partitions.extend(partitions_of(admin, topic).await?);
    }
    let starts = list_offsets(admin, &partitions, OffsetSpec::Earliest).await?;
    let mut committed = admin.list_group_offsets(group, None, false).await?;
    let mut lag = SinkLag::default();
    for (partition, end) in list_offsets(admin, &partitions, OffsetSpec::Latest).await? {
        let committed = committed
            .remove(&partition)
            .transpose()?
            .flatten()
            .map(|committed| committed.offset);
        let unread = (end - committed.max(starts.get(&partition).copied()).unwrap_or(0)).max(0);
        lag.max += unread;
        if committed.is_some() {
            lag.min += unread;
        }
    }
    Ok(lag)
}

pub(crate) async fn partitions_of(
    admin: &Admin,
    topic: &str,
) -> Result<Vec<TopicPartition>, ClientError> {
    let count = admin
        .cluster()
        .topic(topic, AutoCreate::Never)
        .await?
        .partitions
        .len();
    Ok((0..)
        .take(count)
        .map(|partition| TopicPartition::new(topic, partition))
        .collect())
}

/// Looks up an offset in each partition. Open transactions do not count.
pub(crate) async fn list_offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
    let mut specs = BTreeMap::new();
    let mut offsets = BTreeMap::new();
    specs.extend(partitions.iter().map(|partition| (partition.clone(), spec)));
    for (partition, listed) in admin
        .list_offsets(&specs, IsolationLevel::ReadCommitted)
        .await
    {
        offsets.insert(partition, listed?.offset);
    }
    Ok(offsets)
}
