//! Runs `find-hanging`, which finds open transactions that no coordinator will end.
//!
//! Source: `FindHangingTransactionsCommand`.

use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ProducerState};
use ottla_operations::transactions::{OpenTxn, retain_hanging};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::topic_partition::TopicPartition;
use serde_json::json;

use super::report::{self, Column, number, text, time};
use super::{call_error, producers, producers_message, to_user_error};
use crate::offline_brokers::require_online;

const MAX_ITEMS_PER_REQUEST: usize = 500;

/// The partitions and minimum age for a search for hanging transactions.
pub(super) struct Search {
    pub(super) topic: Option<String>,
    pub(super) partition: Option<i32>,
    /// Searches only the replicas on this broker.
    pub(super) broker: Option<i32>,
    /// The minimum transaction age. Newer transactions may still complete normally.
    pub(super) older_than_ms: i64,
}

const COLUMNS: [Column; 8] = [
    text("Topic", "topic", "TOPIC"),
    number("Partition", "partition", "PARTITION"),
    number("ProducerId", "producerId", "PRODUCER"),
    number("ProducerEpoch", "producerEpoch", "EPOCH").optional(),
    number("CoordinatorEpoch", "coordinatorEpoch", "COORDINATOR-EPOCH")
        .or_minus_one()
        .optional(),
    number("StartOffset", "startOffset", "START-OFFSET").or_minus_one(),
    time("LastTimestamp", "lastTimestamp", "LAST-WRITE"),
    number("Duration(min)", "durationMinutes", "MINUTES"),
];

pub(super) async fn find(
    session: &mut Session,
    admin: &Admin,
    search: &Search,
) -> anyhow::Result<Exit> {
    require_online(session, admin, search.broker).await?;
    let partitions = partitions(session, admin, search).await?;
    let candidates = session
        .with_progress(
            "Reading the open transactions",
            candidates(session, admin, search, &partitions),
        )
        .await?;
    let hanging = if candidates.is_empty() {
        candidates
    } else {
        retain_hanging(admin, candidates).await.map_err(|error| {
            match error.downcast_ref::<ClientError>() {
                Some(cause) => call_error(session, &error, cause.clone()),
                None => error,
            }
        })?
    };

    let now_ms = SystemClock::new().now_ms();
    let row = |(partition, state): &OpenTxn| {
        vec![
            json!(partition.topic),
            json!(partition.partition),
            json!(state.producer_id),
            json!(state.producer_epoch),
            json!(state.coordinator_epoch),
            json!(state.current_transaction_start_offset),
            json!(state.last_timestamp),
            json!((now_ms - state.last_timestamp) / 60_000),
        ]
    };
    report::print(session, &COLUMNS, hanging.iter().map(row).collect())?;
    if !session.compat() && !session.quiet() && !hanging.is_empty() {
        session.warn("'abort --topic TOPIC --partition N --start-offset OFFSET' ends one");
    }

    Ok(Exit::SUCCESS)
}

/// Returns the partitions to search: the named one, or those of the topic (or of all topics) that
/// have a replica on the chosen broker, if there is one.
async fn partitions(
    session: &Session,
    admin: &Admin,
    search: &Search,
) -> anyhow::Result<Vec<TopicPartition>> {
    let topics = match (&search.topic, search.partition) {
        (Some(topic), Some(partition)) => {
            return Ok(vec![TopicPartition::new(topic.clone(), partition)]);
        }
        (Some(topic), None) => vec![topic.clone()],
        (None, _) => {
            let listed = session
                .with_progress("Listing topics", admin.list_topics())
                .await;
            let listed =
                listed.map_err(|error| call_error(session, "Failed to list topics", error))?;
            listed.into_iter().map(|topic| topic.name).collect()
        }
    };

    let mut partitions = Vec::new();
    for batch in topics.chunks(MAX_ITEMS_PER_REQUEST) {
        for (topic, described) in admin.describe_topics(batch).await {
            let described = described.map_err(|error| {
                let what = format!("Failed to describe {} topics", batch.len());
                let what = if session.compat() {
                    what
                } else {
                    format!("topic '{topic}'")
                };
                call_error(session, what, error)
            })?;

            let kept = described.partitions.iter().filter(|info| {
                search
                    .broker
                    .is_none_or(|broker| info.replicas.contains(&broker))
            });
            partitions.extend(kept.map(|info| TopicPartition::new(topic.clone(), info.partition)));
        }
    }

    Ok(partitions)
}

/// Returns the open transactions that are old enough to be possibly hanging.
async fn candidates(
    session: &Session,
    admin: &Admin,
    search: &Search,
    partitions: &[TopicPartition],
) -> anyhow::Result<Vec<OpenTxn>> {
    let mut candidates = Vec::new();
    for batch in partitions.chunks(MAX_ITEMS_PER_REQUEST) {
        let results = producers(admin, batch, search.broker).await;
        let now_ms = SystemClock::new().now_ms();
        for (partition, states) in results {
            let states = states.map_err(|error| {
                let broker = search.broker.map_or_else(
                    || "Optional.empty".to_owned(),
                    |broker| format!("Optional[{broker}]"),
                );
                let kafka_context = format!(
                    "Failed to describe producers for {} partitions on broker {broker}",
                    batch.len()
                );
                let context = if session.compat() {
                    kafka_context
                } else {
                    format!("cannot read the producers of {partition}")
                };
                let kafka_message = producers_message(&partition, search.broker, &error);
                to_user_error(session, context, error, kafka_message)
            })?;

            let is_old = |state: &ProducerState| {
                state.current_transaction_start_offset.is_some()
                    && now_ms - state.last_timestamp > search.older_than_ms
            };
            candidates.extend(
                states
                    .into_iter()
                    .filter(is_old)
                    .map(|state| (partition.clone(), state)),
            );
        }
    }

    Ok(candidates)
}
