//! The replicas that the cluster has taken from this broker while it was down. A start sets them aside as
//! `…-stray`, where Kafka leaves them for ever. After healing they would keep the broker from being
//! filled again, so the balancer has them deleted.
//!
//! Invariant: a stray is deleted only if this process has set it aside, all replicas of its partition are
//! in sync, and their leader's log continues the stray's last record. An unclean election may have lost
//! records, and after a crash the high watermark is too old to say which were acknowledged.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tracing::{info, warn};

use super::Replicas;
use crate::common::topic_partition::TopicPartition;
use crate::common::uuid::Uuid;
use crate::metadata::image::MetadataImage;
use crate::replication::peer_offsets::{end_of_epoch, list_offset};
use crate::storage::fs;
use crate::storage::log::EARLIEST_TIMESTAMP;

const SUFFIX: &str = "-stray";
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone)]
struct Replaced {
    name: TopicPartition,
    topic_id: Uuid,
    /// The epoch of the last record and the offset after it, if there is one.
    last: Option<(Option<i32>, i64)>,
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
            let end = log.log_end_offset();
            let last = (end > log.log_start_offset()).then(|| (log.epoch_of(end - 1), end));
            replaced.extend(log.topic_id().map(|topic_id| (Replaced { name: log.topic_partition().clone(), topic_id, last }, log)));
        }
        self.log_dirs.settle(&expected);
        *self.strays.replaced() = replaced.into_iter().map(|(it, log)| (log.dir(), it)).filter(|(path, _)| is_stray(path)).collect();
    }

    /// Returns the bytes of the former replicas in a log directory, with `deletes` only of those that stay.
    /// Only the first call lists the directory.
    pub(crate) fn stray_bytes(&self, log_dir: &Path, deletes: bool) -> u64 {
        let size = |stray: &Path| fs::list(stray).into_iter().flatten().filter_map(|file| fs::size(&file).ok()?).sum();
        let known = self.strays.sizes.lock().unwrap_or_else(PoisonError::into_inner).get(log_dir).cloned();
        let mut strays = known.unwrap_or_else(|| {
            fs::list_dirs(log_dir).into_iter().flatten().filter(|path| is_stray(path)).map(|path| (path.clone(), size(&path))).collect()
        });
        strays.retain(|(path, _)| fs::exists(path));
        let bytes = strays.iter().filter(|(path, _)| !deletes || !self.strays.replaced().contains_key(path)).map(|(_, size)| size).sum();
        self.strays.sizes.lock().unwrap_or_else(PoisonError::into_inner).insert(log_dir.to_owned(), strays);
        bytes
    }

    /// Deletes the strays whose records the cluster has, while that `is_allowed`. The next call looks at the
    /// doubtful ones again.
    pub(crate) async fn delete_replaced_strays(&self, is_allowed: impl Fn() -> bool) {
        let all = self.strays.replaced().clone();
        for (path, stray) in all {
            let Ok(Some(verdict)) = tokio::time::timeout(PATIENCE, self.judge(&stray)).await else { continue };
            if !is_allowed() {
                return;
            }
            let (shown, doomed) = (path.display(), path.clone());
            match verdict {
                Err(reason) => warn!("{shown} stays, because {reason}"),
                Ok(()) => match tokio::task::spawn_blocking(move || delete(&doomed)).await.unwrap_or_else(|error| Err(error.to_string())) {
                    Ok(()) => info!("deleted {shown}, because other brokers have replaced this replica (balancer.mode)"),
                    Err(error) => warn!("{shown} cannot be deleted: {error}"),
                },
            }
            self.strays.replaced().remove(&path);
        }
    }

    /// Returns why a stray must stay, or `None` if that cannot be known yet.
    async fn judge(&self, stray: &Replaced) -> Option<Result<(), &'static str>> {
        let image = self.image();
        let Some(partition) = image.topics.topic_by_id(stray.topic_id).and_then(|topic| topic.partition(stray.name.partition)) else {
            return Some(Err("the cluster no longer has its topic"));
        };
        if !partition.has_leader() || partition.isr.len() < partition.replicas.len() {
            return None;
        }
        let (epoch, end) = match stray.last {
            None => return Some(Ok(())),
            Some((None, _)) => return Some(Err("its records have no leader epoch by which to compare them")),
            Some((Some(epoch), end)) => (epoch, end),
        };
        let (connection, own_id) = (self.fetchers()?.spare_connection(partition.leader).await.ok()?, self.host.broker_id);
        let found = end_of_epoch(&connection, &stray.name, (own_id, partition.leader_epoch), epoch).await.ok()?;
        // A leader claims any epoch from before its log's start, so that is asked second.
        let (_, start) = list_offset(&connection, &stray.name, own_id, partition.leader_epoch, EARLIEST_TIMESTAMP).await.ok()?;
        Some(if found.0 != epoch || found.1 < end {
            Err("the leader lacks its last records, which were either never acknowledged or lost in an unclean election")
        } else if start >= end {
            Err("the leader's log begins after its last record, so the two cannot be compared")
        } else {
            Ok(())
        })
    }
}
