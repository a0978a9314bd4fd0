//! Lets an operator transfer the store to this cluster, unless remote-only records would be lost.

use std::cmp::Reverse;

use ottla_log::metadata::image::{MetadataImage, TopicImage};
use ottla_log::storage::log::{EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};
use ottla_replication::tier::is_tiered;
use ottla_tiered_storage::backup::{Store, cluster, logs};
use ottla_tiered_storage::list::SegmentList;
use ottla_tiered_storage::marker::{self, MarkerState, OwnerLog};
use ottla_tiered_storage::records::OWNER_TOPIC;
use ottla_tiered_storage::{LogStartBatches, LogStarts, RemoteError};
use ottla_wire::common::topic_name;
use ottla_wire::common::uuid::Uuid;

use super::Tiering;
use crate::TieringError;
use crate::internal_topics::{Cursor, FetchResult};

pub(super) const TAKEOVER_CONFIG: &str = "remote.log.storage.takeover";

impl Tiering {
    pub(super) fn is_takeover_requested(&self, code: &str) -> bool {
        // An already used takeover code in the dynamic config must not hide a newer one in the
        // properties.
        [&self.config.current(), self.config.static_config()]
            .iter()
            .any(|config| config.value(TAKEOVER_CONFIG).as_str().map(str::trim) == Some(code))
    }

    /// Fails if another cluster, such as this clone's original or a restored successor, has written
    /// past this one in any partition. Otherwise reverts that cluster's log start offsets.
    pub(super) async fn prepare_takeover(
        &self,
        notes: &OwnerLog,
        found: &MarkerState,
    ) -> Result<(), TieringError> {
        let image = self.replicas.image();
        // Lost ownership records are not evidence of another cluster. Leaders that also lost their
        // logs cannot serve requests until the takeover completes.
        let has_lost_notes = image.topics.topic(OWNER_TOPIC).is_some()
            && notes.has_unrecorded_claim(found, &self.ownership.cluster_id);
        self.check_backups_are_not_ahead(&image, has_lost_notes)
            .await?;
        self.check_segments_are_not_ahead(&image, has_lost_notes)
            .await?;
        if has_lost_notes {
            Ok(())
        } else {
            self.store_own_log_starts(&image, found).await
        }
    }

    /// Fails if remote segments are ahead of this cluster, as readers would mix up the two logs.
    async fn check_segments_are_not_ahead(
        &self,
        image: &MetadataImage,
        has_lost_notes: bool,
    ) -> Result<(), TieringError> {
        let mut segments = self.storage().list(None).await?;
        segments.retain(|listed| listed.is_whole);

        if has_lost_notes {
            // The segment list may be lost too. Check only the last segments; leaders read the rest
            // themselves.
            segments.sort_by_key(|listed| {
                (
                    listed.topic_id,
                    listed.partition,
                    Reverse(listed.start_offset),
                )
            });
            segments.dedup_by_key(|listed| (listed.topic_id, listed.partition));
        }

        for listed in segments {
            let Some((topic, leader_epoch)) =
                partition_in(image, listed.topic_id, listed.partition)
            else {
                continue;
            };

            let end_of =
                |list: &SegmentList| list.last_finished().map_or(0, |last| last.end_offset + 1);
            let is_beyond = |list: &SegmentList| {
                list.state(listed.id).is_none() && end_of(list) <= listed.start_offset
            };

            if !self
                .tier
                .lists
                .with((listed.topic_id, listed.partition), is_beyond)?
            {
                continue;
            }

            // A restored cluster's segment list omits segments that expired before the restore.
            let segment = match self.storage().describe(&listed).await {
                Err(RemoteError::Damaged { .. }) if has_lost_notes => continue,
                described => described?,
            };
            let own_start = || {
                self.ownership
                    .topics
                    .offset(topic, listed.partition, EARLIEST_TIMESTAMP)
            };

            let has_later_epoch = segment
                .leader_epochs
                .last()
                .is_some_and(|&(epoch, _)| epoch > leader_epoch);
            if has_later_epoch
                || (!has_lost_notes
                    && own_start().await.map_err(waiting_error)? <= segment.end_offset)
            {
                return Err(rejection_error(
                    topic,
                    listed.partition,
                    listed.start_offset,
                    "those segments",
                ));
            }
        }

        Ok(())
    }

    /// Fails if backups are ahead of this cluster, whose next backup would replace or extend them.
    /// Another cluster's coordinator topic backups are exempt, as any running cluster extends them.
    async fn check_backups_are_not_ahead(
        &self,
        image: &MetadataImage,
        has_lost_notes: bool,
    ) -> Result<(), TieringError> {
        let topics = &self.ownership.topics;
        let store = Store::new(self.storage().clone());
        let tails = cluster::tails_of_all_clusters(&store).await?;
        for (topic_id, partition) in logs::backed_up_partitions(&store).await? {
            let is_checked = |name: &str| {
                !is_tiered(image, name) && (has_lost_notes || !topic_name::is_internal(name))
            };
            let known = partition_in(image, topic_id, partition)
                .filter(|(topic, _)| is_checked(&topic.name));
            let Some((topic, leader_epoch)) = known else {
                continue;
            };

            let backup = logs::BackupEnd::load(&store, &tails, topic_id, partition).await?;
            let end = topics
                .offset(topic, partition, LATEST_TIMESTAMP)
                .await
                .map_err(waiting_error)?;
            let mut is_foreign = backup.offset > end || backup.writer_epoch > leader_epoch;

            if !is_foreign && backup.offset > 0 {
                let own = topics
                    .fetch(topic, &[Cursor::new(partition, backup.offset - 1)], false)
                    .await?
                    .swap_remove(0)?;
                is_foreign = matches!(own, FetchResult::Records { bytes, .. } if backup.differs_from(&bytes));
            }

            if is_foreign {
                return Err(rejection_error(
                    topic,
                    partition,
                    end.min(backup.offset),
                    &backup.folder,
                ));
            }
        }

        Ok(())
    }

    /// Overwrites another cluster's log starts, which would delete records after the takeover.
    async fn store_own_log_starts(
        &self,
        image: &MetadataImage,
        found: &MarkerState,
    ) -> Result<(), TieringError> {
        let storage = self.storage();
        let batches = LogStartBatches::read(storage).await?;
        for (topic_id, partition) in LogStarts::partitions(storage, &batches).await? {
            let Some((topic, _)) = partition_in(image, topic_id, partition) else {
                continue;
            };

            let starts = LogStarts::read_with(storage, &batches, topic_id, partition).await?;

            // If another broker finished the takeover first, leaders may already be storing newer
            // start offsets.
            if marker::read(storage).await?.0 != *found {
                return Ok(());
            }

            let (epoch, offset) = self
                .ownership
                .topics
                .epoch_and_offset(topic, partition, EARLIEST_TIMESTAMP)
                .await
                .map_err(|cause| {
                    let error = waiting_error(cause);
                    let message = format!(
                        "{error}, or remove {}, which brings its deleted records back",
                        starts.url(storage)
                    );
                    error.explained(message)
                })?;

            let stored = starts.of(&[]);
            if stored > offset {
                tracing::warn!(
                    "{}-{partition}: the store had the log start {stored}, and gets this \
                     cluster's, {offset}; if this cluster has deleted the records in between, \
                     delete them again",
                    topic.name
                );
            }

            starts.replace(storage, epoch.max(0), offset).await?;
        }

        batches.delete(storage).await.map_err(TieringError::from)
    }
}

/// Returns a partition's topic and leader epoch, if it exists in the metadata.
fn partition_in(
    image: &MetadataImage,
    topic_id: Uuid,
    partition: i32,
) -> Option<(&TopicImage, i32)> {
    let topic = image.topics.topic_by_id(topic_id)?;
    Some((&**topic, topic.partition(partition)?.leader_epoch))
}

fn waiting_error(cause: TieringError) -> TieringError {
    let message = format!(
        "{TAKEOVER_CONFIG} waits for the leader of a partition: {cause}; if its disk is lost, use \
         ottla restore"
    );
    cause.explained(message)
}

fn rejection_error(topic: &TopicImage, partition: i32, offset: i64, objects: &str) -> TieringError {
    format!(
        "{TAKEOVER_CONFIG} is not applied, because another cluster has continued {}-{partition} in \
         the store near offset {offset}, or this one has lost that log; bring the records back \
         with ottla restore, or give this cluster a copy of the store without {objects}",
        topic.name
    )
    .into()
}
