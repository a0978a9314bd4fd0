//! Starting offsets for persistent queries with `auto.offset.reset=latest`.
//!
//! The sources' end offsets are stored with the statement. Partitions with neither a stored nor a
//! committed offset start at `earliest`. Without stored offsets, Streams applies `latest` itself.
//!
//! The offsets are not committed while the group is empty, because that can prevent a Kafka 4.2.0
//! group coordinator from loading (KAFKA-20254).

use std::collections::BTreeMap;

use ottla_client_core::ClientError;
use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_sql::PersistentQuery;

use crate::kafka::{Kafka, partitions_of};

/// End offsets by topic id and partition.
pub(crate) type EndOffsets = BTreeMap<String, Vec<i64>>;

/// Fetches the end offsets of the sources that the query does not read from the beginning.
pub(crate) async fn fetch_current(
    kafka: &Kafka,
    query: &PersistentQuery,
    is_exactly_once: bool,
) -> Result<EndOffsets, ClientError> {
    fetch_end_offsets(
        kafka,
        &topics_starting_at_latest(query),
        isolation(query, is_exactly_once),
    )
    .await
}

pub(crate) fn stored_offsets(query: &PersistentQuery) -> Option<&EndOffsets> {
    query.start.as_ref()?.ends.as_ref()
}

fn topics_starting_at_latest(query: &PersistentQuery) -> Vec<String> {
    query
        .sources
        .iter()
        .map(|source| source.topic.clone())
        .filter(|topic| !query.from_beginning(topic))
        .collect()
}

/// The isolation level for end offsets: under `read_committed`, open transactions count as new.
fn isolation(query: &PersistentQuery, is_exactly_once: bool) -> IsolationLevel {
    let sets_committed = |(name, level): (&String, &String)| {
        name.ends_with("isolation.level") && level == "read_committed"
    };
    let reads_committed = is_exactly_once || query.streams_properties().iter().any(sets_committed);
    if reads_committed {
        IsolationLevel::ReadCommitted
    } else {
        IsolationLevel::ReadUncommitted
    }
}

/// Returns the end offsets of each topic in partition order, keyed by topic id.
async fn fetch_end_offsets(
    kafka: &Kafka,
    topics: &[String],
    isolation: IsolationLevel,
) -> Result<EndOffsets, ClientError> {
    let mut ends = EndOffsets::new();
    for name in topics {
        // Skip missing topics: once created, they are read from the beginning.
        let Some(topic) = kafka.describe(name).await? else {
            continue;
        };
        let specs = partitions_of(&topic)
            .into_iter()
            .map(|partition| (partition, OffsetSpec::Latest))
            .collect();
        let listed = kafka.admin.list_offsets(&specs, isolation).await;
        let offsets = listed
            .into_values()
            .map(|listed| listed.map(|end| end.offset))
            .collect::<Result<_, _>>()?;
        ends.insert(topic.topic_id.to_string(), offsets);
    }
    Ok(ends)
}
