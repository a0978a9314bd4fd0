//! Where a persistent query with `auto.offset.reset=latest` begins.
//!
//! Invariant: `latest` is applied once. The application gets the ends that its sources had then,
//! and otherwise always resets to `earliest`. So it skips nothing of a partition that is added
//! later, of a topic that is created again, or behind records that retention has deleted.
//!
//! The ends are not committed before the group has a member, because such offsets can keep a
//! coordinator of Kafka 4.2.0 from loading (KAFKA-20254).

use std::collections::BTreeMap;

use ottla_client::admin::{IsolationLevel, OffsetSpec};
use ottla_client::{ClientError, ErrorCode};
use ottla_sql::PersistentQuery;
use tracing::warn;

use crate::kafka::{Kafka, partitions_of};

/// The end of each partition, by the id of its topic.
pub(crate) type Ends = BTreeMap<String, Vec<i64>>;

/// Returns where the sources end now that the query does not read from their beginning.
pub(crate) async fn current(kafka: &Kafka, query: &PersistentQuery, is_exactly_once: bool) -> Result<Ends, ClientError> {
    ends_of(kafka, &latest_topics(query), isolation(query, is_exactly_once)).await
}

/// Returns the ends that were stored with the statement. A query without any gets the current ends
/// of the topics that its group has not begun to read.
pub(crate) async fn at_start(kafka: &Kafka, query: &PersistentQuery) -> Result<Ends, ClientError> {
    if let Some(stored) = query.start.as_ref().and_then(|start| start.ends.clone()) {
        return Ok(stored);
    }
    let mut topics = latest_topics(query);
    if topics.is_empty() {
        return Ok(Ends::new());
    }
    let committed = match kafka.admin.list_group_offsets(&query.application_id, None, true).await {
        Err(error) if error.is(ErrorCode::GroupIdNotFound) => BTreeMap::new(),
        listed => listed?,
    };
    for (partition, offset) in committed {
        if offset?.is_some() {
            topics.retain(|topic| *topic != partition.topic);
        }
    }
    if !topics.is_empty() {
        warn!("The query {} has no offsets for {}, and skips the records that are there now", query.id, topics.join(", "));
    }
    ends_of(kafka, &topics, isolation(query, query.is_exactly_once())).await
}

fn latest_topics(query: &PersistentQuery) -> Vec<String> {
    query.sources.iter().map(|source| source.topic.clone()).filter(|topic| !query.from_beginning(topic)).collect()
}

/// For a reader of committed records, those of an open transaction are still to come.
fn isolation(query: &PersistentQuery, is_exactly_once: bool) -> IsolationLevel {
    let sets_committed = |(name, level): (&String, &String)| name.ends_with("isolation.level") && level == "read_committed";
    let reads_committed = is_exactly_once || query.streams_properties().iter().any(sets_committed);
    if reads_committed { IsolationLevel::ReadCommitted } else { IsolationLevel::ReadUncommitted }
}

async fn ends_of(kafka: &Kafka, topics: &[String], isolation: IsolationLevel) -> Result<Ends, ClientError> {
    let mut ends = Ends::new();
    for name in topics {
        // All records of a topic that does not exist yet will be new.
        let Some(topic) = kafka.describe(name).await? else { continue };
        let specs = partitions_of(&topic).into_iter().map(|partition| (partition, OffsetSpec::Latest)).collect();
        let listed = kafka.admin.list_offsets(&specs, isolation).await;
        let offsets = listed.into_values().map(|listed| listed.map(|end| end.offset)).collect::<Result<_, _>>()?;
        ends.insert(topic.topic_id.to_string(), offsets);
    }
    Ok(ends)
}
