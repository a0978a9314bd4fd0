//! Lets an operator give the store to this cluster, unless that would destroy records which only the store
//! has.

use ottla_remote::backup::{Store, logs};
use ottla_remote::list::SegmentList;

use super::Tiering;
use crate::broker::tiering::text;
use crate::common::topic_name;
use crate::storage::log::LATEST_TIMESTAMP;

pub(super) const TAKEOVER: &str = "remote.log.storage.takeover";

impl Tiering {
    pub(super) fn takes_over(&self, code: &str) -> bool {
        // A dynamic code that was used up must not hide a newer one in the properties.
        [&self.config.current(), self.config.static_config()]
            .iter()
            .any(|config| config.value(TAKEOVER).as_str().map(str::trim) == Some(code))
    }

    /// Fails if another cluster has continued a partition of this one, as the original of an old copy or a
    /// restored successor has.
    pub(super) async fn check_store_is_not_ahead(&self) -> Result<(), String> {
        self.check_segments_are_not_ahead().await?;
        self.check_backups_are_not_ahead().await
    }

    /// Readers of the store could not tell the two histories apart.
    async fn check_segments_are_not_ahead(&self) -> Result<(), String> {
        let image = self.replicas.image();
        for listed in self.storage().list(None).await.map_err(text)? {
            if !listed.is_whole || image.topics.topic_by_id(listed.topic_id).is_none() {
                continue;
            }
            let end_of = |list: &SegmentList| list.last_finished().map_or(list.deleted_below(), |last| last.end_offset + 1);
            let is_ahead = |list: &SegmentList| list.state(listed.id).is_none() && end_of(list) <= listed.start_offset;
            if self.tier.lists.with((listed.topic_id, listed.partition), is_ahead)? {
                return Err(refusal(&listed.topic, listed.partition, listed.start_offset, "those segments"));
            }
        }
        Ok(())
    }

    /// This cluster's next backup would replace them. The coordinators' topics do not count, because any
    /// cluster that runs continues them.
    async fn check_backups_are_not_ahead(&self) -> Result<(), String> {
        let (image, store) = (self.replicas.image(), Store::new(self.storage().clone()));
        for (topic_id, partition) in logs::partitions(&store).await.map_err(text)? {
            let topic = image.topics.topic_by_id(topic_id).filter(|topic| !topic_name::is_internal(&topic.name));
            let Some(topic) = topic.filter(|topic| topic.partition(partition).is_some()) else { continue };
            let (backed_up, folder) = logs::end_of_backup(&store, topic_id, partition).await.map_err(text)?;
            let end = self.ownership.topics.offset(topic, partition, LATEST_TIMESTAMP).await?;
            if backed_up > end {
                return Err(refusal(&topic.name, partition, end, &folder));
            }
        }
        Ok(())
    }
}

fn refusal(topic: &str, partition: i32, offset: i64, objects: &str) -> String {
    format!(
        "{TAKEOVER} is not obeyed, because another cluster has continued {topic}-{partition} in the store from offset {offset}; bring \
         that one back with ottla restore, or give this one a copy of the store without {objects}"
    )
}
