//! Computes a persistent query's consumer lag, whether or not it is running.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_client_core::admin::OffsetSpec;
use ottla_sql::PersistentQuery;
use ottla_streams_core::StreamsState;
use tokio::time::timeout;

use crate::kafka::{Kafka, partitions_of};
use crate::persistent::QueryStatus;

/// A metrics scrape must not hang on unreachable brokers.
const LAG_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the lag of the query's local tasks, or else of its group. `None` if unknown.
pub(crate) async fn lag(kafka: &Kafka, query: &PersistentQuery, seen: &QueryStatus) -> Option<i64> {
    match &seen.streams {
        Some(streams)
            if streams.state() == StreamsState::Running || !streams.tasks().is_empty() =>
        {
            Some(streams.lag())
        }
        _ => timeout(LAG_TIMEOUT, group_lag(kafka, query))
            .await
            .ok()
            .flatten(),
    }
}

/// Sums the lag over all input partitions. Returns `None` if any offset cannot be determined.
async fn group_lag(kafka: &Kafka, query: &PersistentQuery) -> Option<i64> {
    let committed = kafka
        .admin
        .list_group_offsets(&query.application_id, None, false)
        .await
        .ok()?;
    let topics: BTreeSet<&str> = query
        .sources
        .iter()
        .map(|source| &*source.topic)
        .chain(committed.keys().map(|partition| &*partition.topic))
        .collect();
    let mut partitions = Vec::new();
    for topic in topics {
        partitions.extend(partitions_of(&kafka.describe(topic).await.ok()??));
    }

    let (starts, ends) = tokio::join!(
        kafka.offsets(&partitions, OffsetSpec::Earliest),
        kafka.offsets(&partitions, OffsetSpec::Latest)
    );
    let mut lag = 0;

    for partition in &partitions {
        let start = *starts.get(partition)?;
        let end = *ends.get(partition)?;
        let next = match committed.get(partition) {
            Some(Ok(Some(committed))) => committed.offset.max(start),
            _ if query.from_beginning(&partition.topic) => start,
            // The partition was added after the query started, so count from its log start.
            _ if committed.keys().any(|other| other.topic == partition.topic) => start,
            _ => end,
        };
        lag += (end - next).max(0);
    }

    Some(lag)
}
