//! Quarantines stray logs, and decides when the entries of the quarantine are deleted.
//!
//! Invariants:
//! - Nothing is deleted automatically unless the metadata has the entry's topic id and partition,
//!   or the broker has replayed the topic's deletion. A topic that is merely absent may be missing
//!   from wrong or outdated metadata.
//! - `balancer.delete.strays` deletes a stray only if this broker has replayed every election since
//!   the replica was in sync or last written, and all were clean. The leader's epochs cannot show
//!   that, because retention and compaction erase them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{MetadataImage, PartitionRegistration};
use ottla_log::storage::log::Log;
use ottla_log::storage::log_dirs::quarantined::QuarantineEntry;
use ottla_log::storage::quarantine::report::ReportedEntry;
use ottla_log::storage::quarantine::{Marker, ReplacedReplica};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::{error, warn};

use super::Replicas;
use crate::peer_offsets::end_of_epoch;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const LAST_COPY_NOTE: &str = "may be the last copy";

/// The leader epoch of the last election that may have lost records, by topic id and partition.
#[derive(Default)]
pub(super) struct UncleanElections(BTreeMap<Uuid, BTreeMap<i32, i32>>);

impl UncleanElections {
    pub(super) fn update(&mut self, delta: &MetadataDelta, broker_id: i32) {
        // A snapshot hides earlier elections. They do not matter to a replica that is in sync.
        if let Some(snapshot) = delta.loaded_snapshot() {
            for topic in snapshot.topics.iter() {
                for (&index, partition) in topic.partitions.iter() {
                    if !partition.isr.contains(&broker_id) {
                        self.insert(topic.id, index, partition.leader_epoch);
                    }
                }
            }
        }

        for (&(topic_id, index), &leader_epoch) in delta.maybe_unclean_elections() {
            self.insert(topic_id, index, leader_epoch);
        }

        for topic in delta.deleted_topics() {
            self.0.remove(&topic.id);
        }
    }

    fn insert(&mut self, topic_id: Uuid, index: i32, leader_epoch: i32) {
        self.0
            .entry(topic_id)
            .or_default()
            .insert(index, leader_epoch);
    }

    fn last_epoch(&self, topic_id: Uuid, index: i32) -> Option<i32> {
        self.0.get(&topic_id)?.get(&index).copied()
    }
}

/// A stray to which `balancer.delete.strays` applies, with its partition's current state.
struct DeletableStray {
    replica: ReplacedReplica,
    name: TopicPartition,
    partition: Arc<PartitionRegistration>,
}

impl Replicas {
    /// Quarantines the logs that `image` does not assign to this broker.
    pub(super) fn quarantine_strays(&self, image: &MetadataImage) {
        let assigned_topic_id = |found: &TopicPartition| {
            let topic = image.topics.topic(&found.topic)?;
            topic
                .partition(found.partition)?
                .replicas
                .contains(&self.host.broker_id)
                .then_some(topic.id)
        };

        let logs = self.log_dirs.logs();
        self.log_dirs.settle(&assigned_topic_id);
        for log in logs.iter() {
            if assigned_topic_id(log.topic_partition()).is_none() {
                self.mark_replaced(log);
            }
        }
    }

    /// Quarantines the log of a replica that was reassigned while this broker was running.
    pub(super) fn quarantine_replaced(&self, log: &Log) {
        let name = log.topic_partition();
        if let Err(failure) = self.log_dirs.mark_stray(name) {
            return error!("the log of {name} could not be quarantined: {failure}");
        }
        warn!(
            "quarantined {name} as {}, because it was replaced before it could learn whether an \
             election has lost its records",
            log.dir().display()
        );
        self.mark_replaced(log);
    }

    /// Lets `balancer.delete.strays` delete a new stray, unless it may have a record's last copy.
    fn mark_replaced(&self, log: &Log) {
        let path = log.dir();
        let index = log.topic_partition().partition;
        let high_watermark = log.high_watermark();
        let Some(marker) = Marker::read(&path) else {
            return;
        };
        let Some((_, partition)) = self.find_partition(&marker, index) else {
            return;
        };

        let has_records = log.log_end_offset() > log.local_log_start_offset();
        let is_clean = |epoch| self.is_clean_since(epoch, &marker, index, &partition);
        if has_records && !log.latest_epoch().is_some_and(is_clean) {
            return warn!(
                "{} stays in the quarantine, because an election may have lost its records",
                path.display()
            );
        }

        let committed_epoch = log
            .epoch_of(high_watermark - 1)
            .unwrap_or(partition.leader_epoch);
        let replaced = Some(ReplacedReplica {
            verified_epoch: partition.leader_epoch,
            committed_epoch,
            high_watermark,
        });
        write_marker(&Marker { replaced, ..marker }, &path);
    }

    fn find_partition(
        &self,
        marker: &Marker,
        index: i32,
    ) -> Option<(TopicPartition, Arc<PartitionRegistration>)> {
        let image = self.host.image();
        let topic = image.topics.topic_by_id(marker.topic_id)?;
        Some((
            TopicPartition::new(topic.name.clone(), index),
            Arc::clone(topic.partition(index)?),
        ))
    }

    /// Returns whether the metadata has reached `epoch`, and all later elections were clean.
    fn is_clean_since(
        &self,
        epoch: i32,
        marker: &Marker,
        index: i32,
        partition: &PartitionRegistration,
    ) -> bool {
        let unclean_epoch = self
            .unclean_elections
            .lock()
            .last_epoch(marker.topic_id, index);
        unclean_epoch.unwrap_or(-1) <= epoch && epoch <= partition.leader_epoch
    }

    /// Returns an entry's replica and partition if `balancer.delete.strays` applies to it.
    fn deletable_stray(&self, entry: &QuarantineEntry) -> Option<DeletableStray> {
        let marker = entry.marker?;
        let replica = marker.replaced?;
        let (name, partition) = self.find_partition(&marker, entry.name.partition)?;
        self.is_clean_since(replica.verified_epoch, &marker, name.partition, &partition)
            .then_some(DeletableStray {
                replica,
                name,
                partition,
            })
    }

    /// Returns the time until an entry expires, or why it does not expire.
    fn remaining_ms(&self, entry: &QuarantineEntry, grace_ms: i64) -> Result<i64, &'static str> {
        let image = self.host.image();
        let age_ms = self.log_dirs.quarantine_age_ms(entry);
        if entry.marker.is_some_and(|marker| {
            marker.is_topic_deleted && image.topics.topic_by_id(marker.topic_id).is_none()
        }) {
            return Ok(grace_ms.saturating_sub(age_ms));
        }

        if entry.kind == QuarantineEntry::TRUNCATED {
            return Err(LAST_COPY_NOTE);
        }

        let marker = entry.marker.ok_or("unknown age")?;
        let topic = image
            .topics
            .topic_by_id(marker.topic_id)
            .ok_or("deleted or unknown topic")?;
        topic
            .partition(entry.name.partition)
            .ok_or("unknown partition")?;

        let config = (self.log_configs)(&image, &topic.name);
        if !config.cleanup_policy.delete || config.retention_ms < 0 {
            return Err(if config.cleanup_policy.compact {
                "compacted topic"
            } else {
                "unlimited retention"
            });
        }

        Ok(config.retention_ms.saturating_sub(age_ms))
    }

    /// Describes an entry of the quarantine for tools. A deleted topic's stays for `grace_ms`.
    pub fn describe_quarantined(&self, entry: &QuarantineEntry, grace_ms: i64) -> ReportedEntry {
        let remaining_ms = self.remaining_ms(entry, grace_ms);
        let known = entry
            .marker
            .and_then(|marker| self.find_partition(&marker, entry.name.partition));
        let is_unverified = entry.kind == QuarantineEntry::STRAY
            && known.is_some()
            && self.deletable_stray(entry).is_none();

        let mut notes = Vec::new();
        if let Err(reason) = remaining_ms {
            notes.push(reason);
        }
        if is_unverified {
            notes.push(LAST_COPY_NOTE);
        }

        ReportedEntry {
            path: std::path::absolute(&entry.path)
                .unwrap_or_else(|_| entry.path.clone())
                .display()
                .to_string(),
            topic: known.map_or_else(|| entry.name.topic.clone(), |(name, _)| name.topic),
            partition: entry.name.partition.into(),
            kind: entry.kind.to_owned(),
            bytes: entry.bytes,
            expires_at_ms: remaining_ms
                .ok()
                .map(|ms| self.host.clock.now_ms().saturating_add(ms)),
            note: notes.join(", "),
        }
    }

    /// Returns the quarantine, without the strays that are about to be deleted if `deletes_strays`.
    pub fn retained_quarantine(&self, deletes_strays: bool) -> Vec<QuarantineEntry> {
        self.log_dirs
            .quarantine_entries()
            .into_iter()
            .filter(|entry| !deletes_strays || self.deletable_stray(entry).is_none())
            .collect()
    }

    /// Deletes the entries that have been in the quarantine for their topic's `retention.ms`, or
    /// whose topic has been deleted for `grace_ms`.
    pub fn expire_quarantine(&self, grace_ms: i64) {
        // The metadata may be outdated until it has this process's registration.
        if !self.is_loaded_and_registered() {
            return;
        }

        let deleted = std::mem::take(&mut *self.deleted_topics.lock());
        for entry in self.log_dirs.quarantine_entries() {
            if let Some(marker) = self.changed_marker(&entry, &deleted) {
                write_marker(&marker, &entry.path);
            } else if self.remaining_ms(&entry, grace_ms).is_ok_and(|ms| ms < 0) {
                self.delete_quarantined(&entry, "its topic's retention has passed");
            }
        }
    }

    /// Returns an entry's new marker if its topic was deleted or restored since the last check.
    fn changed_marker(&self, entry: &QuarantineEntry, deleted: &BTreeSet<Uuid>) -> Option<Marker> {
        let old = entry.marker?;
        let is_absent = self.host.image().topics.topic_by_id(old.topic_id).is_none();
        let is_topic_deleted =
            is_absent && (old.is_topic_deleted || deleted.contains(&old.topic_id));

        (is_topic_deleted != old.is_topic_deleted).then(|| Marker {
            is_topic_deleted,
            since_ms: old.since_ms.max(self.host.clock.now_ms()),
            ..old
        })
    }

    fn is_loaded_and_registered(&self) -> bool {
        self.loaded.load(Ordering::SeqCst) && self.host.is_registered()
    }

    fn delete_quarantined(&self, entry: &QuarantineEntry, reason: &str) {
        if let Err(error) = self.log_dirs.delete_quarantined(entry, reason) {
            warn!("cannot delete an entry of the quarantine: {error}");
        }
    }

    /// Deletes the strays of fully replicated partitions, for as long as `is_allowed`.
    pub async fn delete_replaced_strays(self: &Arc<Self>, is_allowed: impl Fn() -> bool) {
        if !is_allowed() || !self.is_loaded_and_registered() {
            return;
        }

        let log_dirs = Arc::clone(&self.log_dirs);
        let entries = spawn_blocking(move || log_dirs.quarantine_entries()).await;
        for entry in entries.unwrap_or_default() {
            let Ok(Some(is_replicated)) =
                timeout(REQUEST_TIMEOUT, self.leader_has_committed_offsets(&entry)).await
            else {
                continue;
            };

            // The setting may have changed during the request.
            if !is_allowed() {
                return;
            }

            let replicas = Arc::clone(self);
            let _ = spawn_blocking(move || replicas.delete_or_keep(&entry, is_replicated)).await;
        }
    }

    /// Deletes a stray whose records the leader has. Keeps any other, and stops checking it.
    fn delete_or_keep(&self, entry: &QuarantineEntry, is_replicated: bool) {
        if is_replicated {
            self.delete_quarantined(
                entry,
                "other brokers have replaced this replica (balancer.delete.strays)",
            );
        } else if let Some(mut marker) = entry.marker {
            warn!(
                "{} stays in the quarantine, because the leader lacks its committed records",
                entry.path.display()
            );
            marker.replaced = None;
            write_marker(&marker, &entry.path);
        }
    }

    /// Returns whether the leader's log reaches a stray's high watermark, which guards against
    /// lagging or restored metadata. Returns `None` if the stray cannot be deleted now.
    async fn leader_has_committed_offsets(&self, entry: &QuarantineEntry) -> Option<bool> {
        let DeletableStray {
            replica,
            name,
            partition,
        } = self.deletable_stray(entry)?;
        if !partition.has_leader() || partition.isr.len() < partition.replicas.len() {
            return None;
        }

        let leader = self
            .fetchers()?
            .spare_connection(partition.leader)
            .await
            .ok()?;
        let (_, end_offset) = end_of_epoch(
            &leader,
            &name,
            self.host.broker_id,
            partition.leader_epoch,
            replica.committed_epoch,
        )
        .await
        .ok()?;

        // The response proves nothing if the partition has changed during the request.
        let latest = self.deletable_stray(entry)?.partition;
        if latest.partition_epoch != partition.partition_epoch || end_offset < 0 {
            return None;
        }
        Some(end_offset >= replica.high_watermark)
    }
}

fn write_marker(marker: &Marker, entry: &Path) {
    if let Err(error) = marker.write(entry) {
        warn!("cannot update an entry of the quarantine: {error}");
    }
}
