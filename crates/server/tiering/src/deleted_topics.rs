//! Removes the remote objects of deleted topics after a grace period.
//!
//! Differs: Kafka's leader deletes the objects immediately, and leaks them if it fails
//! (KAFKA-15313). Here any broker can do it, based on a deletion record in `__remote_log_owner`.
//!
//! Invariant: only this cluster's own topics get deletion records. Unknown objects are kept.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_tiered_storage::marker::DeletedTopic;
use ottla_tiered_storage::records::OWNER_TOPIC;
use ottla_tiered_storage::{LogStarts, SegmentMetadata};
use ottla_wire::common::uuid::Uuid;
use tokio::time::{sleep, timeout};

use super::status::QUIET_FAILURES;
use super::{Key, MAX_SEGMENTS_PER_BATCH, Tiering, TieringError};

/// How many intervals other brokers wait before taking over the cleanup from the leader of
/// `__remote_log_owner`, which may be an Apache Kafka broker.
const INTERVALS_FOR_LEADER: i64 = 10;

/// Runs a cleanup round whenever one is due, or a topic is created or deleted.
pub(super) async fn run(tiering: Arc<Tiering>) {
    let mut swept = BTreeSet::new();
    let mut failures = 0_u32;
    loop {
        match run_cleanup_round(&tiering, &mut swept).await {
            Ok(next_ms) => {
                failures = 0;
                let pause = next_ms.map(|next_ms| {
                    Duration::from_millis(
                        next_ms
                            .saturating_sub(tiering.clock.now_ms())
                            .max(1)
                            .unsigned_abs(),
                    )
                });

                let _ = timeout(
                    pause.unwrap_or(Duration::MAX),
                    tiering.tier.updates.topics_changed.notified(),
                )
                .await;
            }
            Err(problem) => {
                if failures > QUIET_FAILURES {
                    tiering
                        .warnings
                        .warn_limited("the objects of deleted topics cannot be removed", &problem);
                }
                failures = failures.saturating_add(1);
            }
        }

        // A round scans all segment lists, so wait to batch the changes of many topics.
        sleep(tiering.retry_backoff(failures)).await;
    }
}

/// Cleans up due topics and returns the next due time. `swept` lists topics awaiting a final sweep.
async fn run_cleanup_round(
    tiering: &Tiering,
    swept: &mut BTreeSet<Uuid>,
) -> Result<Option<i64>, TieringError> {
    // The name and partitions of each topic that has a segment list but is not in the metadata.
    let mut listed: BTreeMap<Uuid, (String, Vec<Key>)> = BTreeMap::new();
    let image = tiering.replicas.image();
    tiering.tier.lists.each(&mut |key, list| {
        if image.topics.topic_by_id(key.0).is_none() {
            listed
                .entry(key.0)
                .or_insert_with(|| (list.topic().to_owned(), Vec::new()))
                .1
                .push(key);
        }
    });

    let noted = sync_deletion_records(tiering, &listed).await?;
    swept.retain(|topic_id| noted.contains_key(topic_id) && !listed.contains_key(topic_id));

    let config = tiering.config.current();
    let leads = tiering
        .replicas
        .image()
        .topics
        .partition(OWNER_TOPIC, 0)
        .is_some_and(|partition| partition.leader == tiering.broker_id());
    let delay_ms = if leads {
        0
    } else {
        config
            .long("remote.log.manager.task.interval.ms")
            .saturating_mul(INTERVALS_FOR_LEADER)
    };

    let mut next_due_times = Vec::<i64>::new();
    let mut outcome = Ok(());
    for (&topic_id, topic) in &noted {
        let due_ms = topic
            .deleted_ms
            .saturating_add(config.long("remote.log.deleted.topic.retention.ms"))
            .saturating_add(delay_ms);

        // Schedule a second sweep, because an in-flight upload can complete after the first.
        let final_sweep_ms = due_ms.saturating_add(config.long("remote.log.sweep.interval.ms"));
        let now_ms = tiering.clock.now_ms();
        next_due_times.extend([due_ms, final_sweep_ms].into_iter().find(|&ms| ms > now_ms));
        if now_ms < due_ms || (now_ms < final_sweep_ms && swept.contains(&topic_id)) {
            continue;
        }

        let partitions = listed.remove(&topic_id).unwrap_or_default().1;
        match delete(tiering, topic_id, &topic.name, &partitions).await {
            Ok(()) if now_ms >= final_sweep_ms => {
                tiering.record_deleted_topic(topic_id, None).await?
            }
            Ok(()) => drop(swept.insert(topic_id)),
            failed => outcome = failed,
        }
    }

    tiering.tier.forget_counters(&tiering.replicas.image());
    outcome.map(|()| next_due_times.into_iter().min())
}

/// Records deleted topics in `__remote_log_owner`, removes restored ones, and returns the entries.
/// `listed` has the topics that have a segment list but are not in the metadata.
async fn sync_deletion_records(
    tiering: &Tiering,
    listed: &BTreeMap<Uuid, (String, Vec<Key>)>,
) -> Result<BTreeMap<Uuid, DeletedTopic>, TieringError> {
    let mut recorded = tiering.deleted_topics().await?;

    // A newly observed deletion overwrites any existing record, which may predate a topic restore.
    let mut unverified = tiering.tier.updates.deleted_topics.lock().clone();
    unverified.extend(
        listed
            .iter()
            .filter(|(id, _)| !recorded.contains_key(*id))
            .map(|(id, (name, _))| (*id, name.clone())),
    );
    unverified.extend(
        recorded
            .iter()
            .filter(|(id, _)| exists(tiering, **id))
            .map(|(id, topic)| (*id, topic.name.clone())),
    );

    if !unverified.is_empty() {
        // Refresh the metadata first: a topic missing locally may be new rather than deleted.
        tiering.catch_up_with_controller().await?;
    }

    for (topic_id, name) in unverified {
        if !exists(tiering, topic_id) {
            let topic = DeletedTopic {
                name,
                deleted_ms: tiering.clock.now_ms(),
            };
            tiering.record_deleted_topic(topic_id, Some(&topic)).await?;
            recorded.insert(topic_id, topic);
        } else if recorded.remove(&topic_id).is_some() {
            tiering.record_deleted_topic(topic_id, None).await?;
        }
        tiering.tier.updates.deleted_topics.lock().remove(&topic_id);
    }

    Ok(recorded)
}

fn exists(tiering: &Tiering, topic_id: Uuid) -> bool {
    tiering
        .replicas
        .image()
        .topics
        .topic_by_id(topic_id)
        .is_some()
}

/// Deletes a topic's listed segments, its other objects and its log starts, as long as the topic
/// stays deleted.
async fn delete(
    tiering: &Tiering,
    topic_id: Uuid,
    name: &str,
    partitions: &[Key],
) -> Result<(), TieringError> {
    let is_gone = || {
        !exists(tiering, topic_id)
            && !tiering
                .tier
                .updates
                .deleted_topics
                .lock()
                .contains_key(&topic_id)
    };

    for &key in partitions {
        loop {
            let oldest: Vec<SegmentMetadata> = tiering.tier.lists.with(key, |list| {
                list.segments().take(MAX_SEGMENTS_PER_BATCH).collect()
            })?;
            if oldest.is_empty() || !is_gone() {
                break;
            }
            tiering.delete(&oldest, &is_gone).await?;
        }
    }

    tiering.owns_bucket().await?;
    let mut leftovers = tiering.storage().list(Some(name)).await?;
    leftovers.retain(|listed| listed.topic_id == topic_id);
    tiering.delete_unlisted(&leftovers, &is_gone).await?;

    let has_starts = LogStarts::exist_for_topic(tiering.storage(), topic_id).await?;
    if has_starts && tiering.may_delete(&is_gone).await? {
        LogStarts::delete_topic(tiering.storage(), topic_id).await?;
    }

    if is_gone() {
        tiering.tier.lists.forget(topic_id);
        if !partitions.is_empty() || !leftovers.is_empty() {
            tracing::info!("deleted the remote segments of the deleted topic {name} ({topic_id})");
        }
    }

    Ok(())
}
