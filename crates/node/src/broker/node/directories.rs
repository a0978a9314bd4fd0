//! What a broker tells the controller about its log directories. Sources: `BrokerLifecycleManager`,
//! `ReplicaManager.handleLogDirFailure`.

use tracing::warn;

use crate::metadata::image::{MetadataImage, directory};
use crate::storage::log_dirs::LogDirs;

/// Returns the epoch of the broker's last clean stop, or -1 if it may lack records that it had then.
/// `image` is the node's own metadata from before the start.
///
/// Differs: Kafka asks only the directories that are left in `log.dirs`. It may then elect the empty
/// log that it creates in the place of a missing one.
pub(super) fn previous_broker_epoch(log_dirs: &LogDirs, image: &MetadataImage, broker_id: i32) -> i64 {
    let (epoch, present) = (log_dirs.previous_broker_epoch(), log_dirs.directories());
    let partitions = image.topics.iter().flat_map(|topic| topic.partitions.values());
    let mut assigned = partitions.filter_map(|partition| partition.directory(broker_id));
    match assigned.find(|&id| id == directory::LOST || (!directory::is_reserved(id) && present.iter().all(|dir| dir.id != id))) {
        Some(id) if epoch >= 0 => {
            warn!("the log directory {id} had replicas and is not in log.dirs, so the last stop does not count as clean");
            -1
        }
        _ => epoch,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::common::clock::SystemClock;
    use crate::common::topic_partition::TopicPartition;
    use crate::common::uuid::Uuid;
    use crate::metadata::delta::MetadataDelta;
    use crate::protocol::batch::BatchBuilder;
    use crate::protocol::compression::Compression;
    use crate::protocol::messages::{PartitionRecord, TopicRecord};
    use crate::storage::log::AppendOrigin;
    use crate::storage::log_dirs::LogDirsOptions;
    use crate::storage::meta_properties::MetaProperties;

    #[test]
    fn a_stop_is_not_clean_if_a_disk_or_a_log_has_gone_since() {
        let dir = tempfile::tempdir().expect("a directory");
        let [topic_id, present, removed] = [7, 1_000, 2_000].map(Uuid::from_u128);
        let meta = MetaProperties { cluster_id: "cluster".to_owned(), node_id: 1, directory_id: Some(present) };
        meta.write(dir.path(), "now").expect("written");
        let start = || {
            let options = LogDirsOptions {
                dirs: vec![dir.path().to_owned()],
                metadata_only_dir: None,
                node_id: 1,
                clock: SystemClock::shared(),
                recovery_threads_per_data_dir: 1,
                producer_id_expiration_ms: 1000,
                progress: Arc::default(),
            };
            let log_dirs = LogDirs::open(options).expect("opened");
            log_dirs.load_before_metadata(&|_| Arc::default());
            log_dirs
        };
        let log_dirs = start();
        let mut batch = BatchBuilder::new(Compression::None);
        batch.append(1, None, Some(b"value"), &[]).expect("a small record");
        let log = log_dirs.create(&TopicPartition::new("t", 0), topic_id, None, Arc::default()).expect("created");
        log.append_as_leader(&batch.finish().expect("a batch"), 0, AppendOrigin::Client).expect("appended");
        log_dirs.shutdown(42);
        let epoch = |directory| {
            let mut delta = MetadataDelta::new(Arc::default());
            delta.replay(&TopicRecord { name: "t".to_owned(), topic_id, ..Default::default() }.into()).expect("a topic");
            let partition = PartitionRecord { topic_id, replicas: vec![1], directories: vec![directory], ..Default::default() };
            delta.replay(&partition.into()).expect("a partition");
            previous_broker_epoch(&start(), delta.next(), 1)
        };
        assert_eq!([present, directory::UNASSIGNED, removed].map(epoch), [42, 42, -1]);
        std::fs::remove_dir_all(dir.path().join("t-0")).expect("removed");
        assert_eq!(epoch(present), -1);
    }
}
