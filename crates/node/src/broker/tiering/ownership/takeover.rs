//! Lets an operator give the store to this cluster, unless that would destroy records which only the store
//! has.

use ottla_remote::LogStarts;
use ottla_remote::backup::{Store, logs};
use ottla_remote::list::SegmentList;

use super::Tiering;
use crate::broker::tiering::own_topics::{Cursor, Fetched};
use crate::broker::tiering::text;
use crate::common::topic_name;
use crate::common::uuid::Uuid;
use crate::metadata::image::{MetadataImage, TopicImage};
use crate::storage::log::{EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};

pub(super) const TAKEOVER: &str = "remote.log.storage.takeover";

impl Tiering {
    pub(super) fn takes_over(&self, code: &str) -> bool {
        // A dynamic code that was used up must not hide a newer one in the properties.
        [&self.config.current(), self.config.static_config()]
            .iter()
            .any(|config| config.value(TAKEOVER).as_str().map(str::trim) == Some(code))
    }

    /// Fails if another cluster has continued a partition of this one, as the original of an old copy or a
    /// restored successor has. Then takes back that cluster's deletions.
    pub(super) async fn prepare_takeover(&self) -> Result<(), String> {
        let image = self.replicas.image();
        self.check_segments_are_not_ahead(&image).await?;
        self.check_backups_are_not_ahead(&image).await?;
        self.store_own_log_starts(&image).await
    }

    /// Readers of the store could not tell the two histories apart.
    async fn check_segments_are_not_ahead(&self, image: &MetadataImage) -> Result<(), String> {
        for listed in self.storage().list(None).await.map_err(text)? {
            let Some(topic) = topic_with(image, listed.topic_id, listed.partition).filter(|_| listed.is_whole) else { continue };
            let end_of = |list: &SegmentList| list.last_finished().map_or(0, |last| last.end_offset + 1);
            let is_beyond = |list: &SegmentList| list.state(listed.id).is_none() && end_of(list) <= listed.start_offset;
            if self.tier.lists.with((listed.topic_id, listed.partition), is_beyond)?
                && self.ownership.topics.offset(topic, listed.partition, EARLIEST_TIMESTAMP).await? <= listed.start_offset
            {
                return Err(refusal(topic, listed.partition, listed.start_offset, "those segments"));
            }
        }
        Ok(())
    }

    /// This cluster's next backup would replace or continue them. The coordinators' topics do not count,
    /// because any cluster that runs continues them.
    async fn check_backups_are_not_ahead(&self, image: &MetadataImage) -> Result<(), String> {
        let (topics, store) = (&self.ownership.topics, Store::new(self.storage().clone()));
        for (topic_id, partition) in logs::partitions(&store).await.map_err(text)? {
            let Some(topic) = topic_with(image, topic_id, partition).filter(|it| !topic_name::is_internal(&it.name)) else { continue };
            let backup = logs::End::load(&store, topic_id, partition).await.map_err(text)?;
            let end = topics.offset(topic, partition, LATEST_TIMESTAMP).await?;
            let mut is_foreign = backup.offset > end || topic.partition(partition).is_some_and(|it| it.leader_epoch < backup.writer_epoch);
            if !is_foreign && backup.offset > 0 {
                let own = topics.fetch(topic, &[Cursor::at(partition, backup.offset - 1)], false).await?.swap_remove(0)?;
                is_foreign = matches!(own, Fetched::Records { bytes, .. } if backup.differs_from(&bytes));
            }
            if is_foreign {
                return Err(refusal(topic, partition, end.min(backup.offset), &backup.folder));
            }
        }
        Ok(())
    }

    /// Another cluster's start would delete this one's records, as soon as the marker is this one's.
    async fn store_own_log_starts(&self, image: &MetadataImage) -> Result<(), String> {
        for (topic_id, partition) in LogStarts::partitions(self.storage()).await.map_err(text)? {
            let Some(topic) = topic_with(image, topic_id, partition) else { continue };
            let (epoch, offset) = self.ownership.topics.epoch_and_offset(topic, partition, EARLIEST_TIMESTAMP).await?;
            let starts = LogStarts::read(self.storage(), topic_id, partition).await.map_err(text)?;
            starts.replace(self.storage(), epoch.max(0), offset).await.map_err(text)?;
        }
        Ok(())
    }
}

fn topic_with(image: &MetadataImage, id: Uuid, partition: i32) -> Option<&TopicImage> {
    image.topics.topic_by_id(id).filter(|topic| topic.partition(partition).is_some()).map(|topic| &**topic)
}

fn refusal(topic: &TopicImage, partition: i32, offset: i64, objects: &str) -> String {
    format!(
        "{TAKEOVER} is not obeyed, because another cluster has continued {}-{partition} in the store near offset {offset}; bring \
         that one back with ottla restore, or give this one a copy of the store without {objects}",
        topic.name
    )
}
