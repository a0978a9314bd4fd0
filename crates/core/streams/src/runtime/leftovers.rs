//! Rejects a topology change that would strand records in an old repartition topic.
//!
//! Their inputs are already committed, so such records would never be processed. Lag alone cannot
//! detect them, because transaction markers and aborted records also occupy offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::cluster::{AutoCreate, Topics};
use ottla_client_core::{ErrorCode, PartitionPoll, PartitionReader, TopicPartition};
use ottla_wire::common::uuid::Uuid;

use super::application::Application;
use super::fault::{client_error, from_consumer_error, unreadable_batch_error};
use crate::error::StreamsError;

/// Long enough for a crashed process's open transaction to time out.
const READ_TIMEOUT: Duration = Duration::from_secs(90);

/// Checks the repartition topics that the application no longer reads: those in `former`, and those
/// for which its group has offsets.
pub(super) async fn check_no_stranded_records(
    app: &Application,
    former: &[&str],
) -> Result<(), StreamsError> {
    let committed = group_offsets(app, None).await?;
    let is_internal = |name: &&str| app.description().is_repartition(name);
    let names = committed
        .keys()
        .map(|partition| partition.topic.as_str())
        .filter(is_internal)
        .chain(former.iter().copied());
    let names: BTreeSet<&str> = names
        .filter(|name| app.topics(false).all(|read| read != *name))
        .collect();
    let names: Vec<String> = names.into_iter().map(str::to_owned).collect();
    let mut partitions = partitions_of(app, &names).await?;

    // A long-unused topic may have partially expired offsets, so skip partitions without one.
    partitions.retain(|partition, _| {
        committed.contains_key(partition) || former.contains(&partition.topic.as_str())
    });
    if partitions.is_empty() {
        return Ok(());
    }

    let committed = group_offsets(app, Some(&Vec::from_iter(partitions.keys().cloned()))).await?;
    let each = |spec: OffsetSpec| {
        partitions
            .keys()
            .map(|partition| (partition.clone(), spec))
            .collect::<Vec<_>>()
    };
    let log_starts = app
        .list_offsets(each(OffsetSpec::Earliest), IsolationLevel::ReadUncommitted)
        .await?;
    let ends = app
        .list_offsets(each(OffsetSpec::Latest), IsolationLevel::ReadUncommitted)
        .await?;
    let reader = PartitionReader::start(
        &app.config.restore,
        &app.cluster,
        &format!("{}-restore-consumer", app.id),
    )
    .map_err(from_consumer_error)?;

    for (partition, topic_id) in &partitions {
        let offset_in =
            |offsets: &BTreeMap<TopicPartition, i64>| offsets.get(partition).copied().unwrap_or(0);
        let start = offset_in(&log_starts).max(offset_in(&committed));
        let end = offset_in(&ends);
        if start >= end {
            continue;
        }

        reader.add(partition, *topic_id, start, None);
        let found = tokio::time::timeout(READ_TIMEOUT, first_record(&reader, partition, end)).await;
        if let Some(offset) = found.map_err(|_| {
            StreamsError::Unavailable(format!("{partition} cannot be read to its end"))
        })?? {
            return Err(StreamsError::Cluster(format!(
                "{partition} has records from offset {offset} on that are not processed, and this \
                 topology no longer reads it. Run the previous version without new input until its \
                 lag is 0, or delete the topic {} to give them up.",
                partition.topic
            )));
        }
        reader.remove(partition);
    }

    Ok(())
}

/// Waits for pending transactional offsets. Listing all offsets would omit a pending first one.
pub(super) async fn await_pending_offsets(
    app: &Application,
    topics: &[String],
) -> Result<(), StreamsError> {
    let partitions = Vec::from_iter(partitions_of(app, topics).await?.into_keys());
    if !partitions.is_empty() {
        group_offsets(app, Some(&partitions)).await?;
    }
    Ok(())
}

/// Returns the partitions and topic ids of the named topics, skipping missing ones.
async fn partitions_of(
    app: &Application,
    names: &[String],
) -> Result<BTreeMap<TopicPartition, Uuid>, StreamsError> {
    let mut partitions = BTreeMap::new();
    if names.is_empty() {
        return Ok(partitions);
    }

    // Any error resurfaces below.
    drop(
        app.cluster
            .refresh(Topics::Named(names), AutoCreate::Never)
            .await,
    );

    for (name, topic) in app
        .cluster
        .topics(names, AutoCreate::Never)
        .await
        .map_err(|error| client_error("cannot look up the topics", &error))?
    {
        let topic = match topic {
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => continue,
            topic => topic.map_err(|error| {
                client_error(format_args!("cannot look up the topic {name}"), &error)
            })?,
        };
        partitions.extend(
            (0..topic.partitions.len() as i32)
                .map(|partition| (TopicPartition::new(&name, partition), topic.id)),
        );
    }

    Ok(partitions)
}

/// Fetches all group offsets, or waits for stable offsets of the `stable` partitions. While a
/// transactional offset commit is pending, its input records still look unprocessed.
async fn group_offsets(
    app: &Application,
    stable: Option<&[TopicPartition]>,
) -> Result<BTreeMap<TopicPartition, i64>, StreamsError> {
    let listed = match app
        .admin
        .list_group_offsets(&app.id, stable, stable.is_some())
        .await
    {
        Err(error) if error.is(ErrorCode::GroupIdNotFound) => BTreeMap::new(),
        listed => listed.map_err(|error| {
            client_error(
                format_args!("cannot read the offsets of the group {}", app.id),
                &error,
            )
        })?,
    };

    let mut offsets = BTreeMap::new();
    for (partition, offset) in listed {
        match offset {
            Err(error) if stable.is_some() => {
                return Err(client_error(
                    format_args!("cannot read the group's offset of {partition}"),
                    &error,
                ));
            }
            offset => offsets.extend(
                offset
                    .ok()
                    .flatten()
                    .map(|offset| (partition, offset.offset)),
            ),
        }
    }

    Ok(offsets)
}

/// Returns the offset of the next committed record before `end`, if any.
async fn first_record(
    reader: &PartitionReader,
    partition: &TopicPartition,
    end: i64,
) -> Result<Option<i64>, StreamsError> {
    loop {
        let changed = reader.changed();
        reader
            .take_error()
            .map_or(Ok(()), |error| Err(from_consumer_error(error)))?;
        let PartitionPoll::Batches(mut batches) = reader.take(partition) else {
            changed.await;
            continue;
        };
        let record = batches
            .next_record()
            .map_err(|error| unreadable_batch_error(partition, batches.position().0, &error))?;
        if record.is_some() || batches.position().0 >= end {
            return Ok(record.map(|record| record.offset));
        }
    }
}
