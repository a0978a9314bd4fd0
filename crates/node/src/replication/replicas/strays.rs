//! The replicas that the cluster has taken from this broker while it was down. A start sets them aside as
//! `…-stray`, where Kafka leaves them for ever. After healing they would keep the broker from being
//! filled again, so the balancer has them deleted.
//!
//! Invariant: a stray is deleted only if this process has set it aside, all replicas of its partition are
//! in sync, and their leader has its committed records. An unclean election may have lost those.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tracing::{info, warn};

use super::Replicas;
use crate::common::topic_partition::TopicPartition;
use crate::common::uuid::Uuid;
use crate::metadata::image::MetadataImage;
use crate::replication::peer_offsets::end_of_epoch;
use crate::storage::fs;

const SUFFIX: &str = "-stray";
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone)]
struct Replaced {
    name: TopicPartition,
    topic_id: Uuid,
    /// The epoch of the last committed record and the offset after it, if there is one.
    committed: Option<(Option<i32>, i64)>,
}

#[derive(Default)]
pub(super) struct Strays {
    /// Those that may be deleted, by their paths.
    replaced: Mutex<BTreeMap<PathBuf, Replaced>>,
    /// All strays of each log directory, with their sizes.
    sizes: Mutex<BTreeMap<PathBuf, Vec<(PathBuf, u64)>>>,
}

impl Strays {
    fn replaced(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Replaced>> {
        self.replaced.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn is_stray(path: &Path) -> bool {
    path.to_string_lossy().ends_with(SUFFIX)
}

/// Gives a stray the name of a deleted partition first, so that a start finishes the work after a crash.
fn delete(path: &Path) -> Result<(), String> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let deleted = path.with_file_name(format!("{}-delete", name.trim_end_matches(SUFFIX)));
    fs::rename(path, &deleted).and_then(|()| fs::remove_dir_all(&deleted)).map_err(|error| error.to_string())
}

impl Replicas {
    /// Leaves only the logs that `image` expects on this broker.
    pub(super) fn set_strays_aside(&self, image: &MetadataImage) {
        let expected = |found: &TopicPartition| {
            let topic = image.topics.topic(&found.topic)?;
            topic.partition(found.partition)?.replicas.contains(&self.host.broker_id).then_some(topic.id)
        };
        let mut replaced = Vec::new();
        for log in self.log_dirs.logs().into_iter().filter(|log| expected(log.topic_partition()).is_none()) {
            let end = log.high_watermark();
            let committed = (end > log.log_start_offset()).then(|| (log.epoch_of(end - 1), end));
            replaced.extend(log.topic_id().map(|topic_id| (Replaced { name: log.topic_partition().clone(), topic_id, committed }, log)));
        }
        self.log_dirs.settle(&expected);
        *self.strays.replaced() = replaced.into_iter().map(|(it, log)| (log.dir(), it)).filter(|(path, _)| is_stray(path)).collect();
    }

    /// Returns the bytes of the former replicas in a log directory. Only the first call lists it.
    pub(crate) fn stray_bytes(&self, log_dir: &Path) -> u64 {
        let size = |stray: &Path| fs::list(stray).into_iter().flatten().filter_map(|file| fs::size(&file).ok()?).sum();
        let known = self.strays.sizes.lock().unwrap_or_else(PoisonError::into_inner).get(log_dir).cloned();
        let mut strays = known.unwrap_or_else(|| {
            fs::list_dirs(log_dir).into_iter().flatten().filter(|path| is_stray(path)).map(|path| (path.clone(), size(&path))).collect()
        });
        strays.retain(|(path, _)| fs::exists(path));
        let bytes = strays.iter().map(|(_, size)| size).sum();
        self.strays.sizes.lock().unwrap_or_else(PoisonError::into_inner).insert(log_dir.to_owned(), strays);
        bytes
    }

    /// Deletes the strays whose records the cluster has. The next call looks at the doubtful ones again.
    pub(crate) async fn delete_replaced_strays(&self) {
        let all = self.strays.replaced().clone();
        for (path, stray) in all {
            let Ok(Some(is_spare)) = tokio::time::timeout(PATIENCE, self.is_spare(&stray)).await else { continue };
            self.strays.replaced().remove(&path);
            let shown = path.display().to_string();
            if !is_spare {
                warn!("{shown} stays, because the cluster may lack some of its committed records");
            } else if let Ok(Err(error)) = tokio::task::spawn_blocking(move || delete(&path)).await {
                warn!("{shown} cannot be deleted: {error}");
            } else {
                info!("deleted {shown}, because other brokers have replaced this replica (balancer.mode)");
            }
        }
    }

    /// Returns `None` if that cannot be known yet.
    async fn is_spare(&self, stray: &Replaced) -> Option<bool> {
        let image = self.image();
        let Some(partition) = image.topics.topic_by_id(stray.topic_id).and_then(|topic| topic.partition(stray.name.partition)) else {
            return Some(false);
        };
        if !partition.has_leader() || partition.isr.len() < partition.replicas.len() {
            return None;
        }
        let (epoch, end) = match stray.committed {
            Some((Some(epoch), end)) => (epoch, end),
            other => return Some(other.is_none()),
        };
        let connection = self.fetchers()?.spare_connection(partition.leader).await.ok()?;
        let found = end_of_epoch(&connection, &stray.name, (self.host.broker_id, partition.leader_epoch), epoch).await.ok()?;
        Some(found.0 == epoch && found.1 >= end)
    }
}
