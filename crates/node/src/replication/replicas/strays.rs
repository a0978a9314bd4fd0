//! The replicas that the cluster has taken from this broker while it was down. A start sets them aside as
//! `…-stray`, where Kafka leaves them for ever. After healing they would keep the broker from being
//! filled again, so the balancer has them deleted.
//!
//! Invariant: a stray is deleted only if this process has set it aside, all replicas of its partition are
//! in sync, and their leader has shown each of its batches from the leader's log start on, among them the
//! last. After a crash the high watermark is too old to say which records were acknowledged.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::Replicas;
use crate::client::conn::Connection;
use crate::common::topic_partition::TopicPartition;
use crate::common::uuid::Uuid;
use crate::metadata::image::MetadataImage;
use crate::protocol::error_code::ErrorCode;
use crate::replication::peer_offsets::{end_of_epoch, list_offset};
use crate::replication::stray_comparison::{PIECE_BYTES, Place, count_same, read_piece};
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
    /// The leader has the batches before this place.
    compared: Place,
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

async fn in_time<T, E>(asked: impl Future<Output = Result<T, E>>) -> Option<T> {
    timeout(PATIENCE, asked).await.ok()?.ok()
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
            replaced.extend(
                log.topic_id().map(|topic_id| (Replaced { name: log.topic_partition().clone(), topic_id, last, compared: (0, 0) }, log)),
            );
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

    /// Deletes the strays whose records the cluster has. `rate` returns how many bytes a second that may
    /// fetch, or `None` to stop it. The next call goes on with the doubtful ones.
    pub(crate) async fn delete_replaced_strays(&self, rate: impl Fn() -> Option<u64>) {
        let all = self.strays.replaced().clone();
        for (path, mut stray) in all {
            let Some(verdict) = self.judge(&path, &mut stray, &rate).await.filter(|_| rate().is_some()) else {
                self.strays.replaced().insert(path, stray);
                continue;
            };
            let (shown, doomed) = (path.display(), path.clone());
            match verdict {
                Err(reason) => warn!("{shown} stays, because {reason}"),
                Ok(()) => match spawn_blocking(move || delete(&doomed)).await.unwrap_or_else(|error| Err(error.to_string())) {
                    Ok(()) => info!("deleted {shown}, because other brokers have replaced this replica (balancer.mode)"),
                    Err(error) => warn!("{shown} cannot be deleted: {error}"),
                },
            }
            self.strays.replaced().remove(&path);
        }
    }

    /// Returns why a stray must stay, or `None` if that cannot be known yet.
    async fn judge(&self, path: &Path, stray: &mut Replaced, rate: &impl Fn() -> Option<u64>) -> Option<Result<(), String>> {
        rate()?;
        let partition = self.image().topics.topic_by_id(stray.topic_id).and_then(|topic| topic.partition(stray.name.partition)).cloned();
        let Some(partition) = partition else { return Some(Err("the cluster no longer has its topic".to_owned())) };
        if !partition.has_leader() || partition.isr.len() < partition.replicas.len() {
            return None;
        }
        let (epoch, end) = match stray.last {
            None => return Some(Ok(())),
            Some((None, _)) => return Some(Err("its records have no leader epoch by which to compare them".to_owned())),
            Some((Some(epoch), end)) => (epoch, end),
        };
        let (connection, own_id) = (in_time(self.fetchers()?.spare_connection(partition.leader)).await?, self.host.broker_id);
        // Most strays that must stay are found here, without a fetch.
        let found = in_time(end_of_epoch(&connection, &stray.name, (own_id, partition.leader_epoch), epoch)).await?;
        let (_, start) = in_time(list_offset(&connection, &stray.name, own_id, partition.leader_epoch, EARLIEST_TIMESTAMP)).await?;
        if found.0 != epoch || found.1 < end {
            return Some(Err(
                "the leader lacks its last records, which were either never acknowledged or lost in an unclean election".into()
            ));
        }
        if start >= end {
            return Some(Err("the leader's log begins after its last record, so the two cannot be compared".to_owned()));
        }
        self.compare(path, stray, (&connection, start), rate).await
    }

    /// Goes on comparing a stray with the leader's log, which begins at `start`.
    async fn compare(
        &self,
        path: &Path,
        stray: &mut Replaced,
        (leader, start): (&Connection, i64),
        rate: &impl Fn() -> Option<u64>,
    ) -> Option<Result<(), String>> {
        loop {
            let (dir, place) = (path.to_owned(), stray.compared);
            let (headers, next) = match spawn_blocking(move || read_piece(&dir, place)).await.ok()? {
                Ok(Some(piece)) => piece,
                Ok(None) => return Some(Ok(())),
                Err(error) => return Some(Err(format!("it cannot be read: {error}"))),
            };
            let mut own = &headers[headers.partition_point(|header| header.next_offset() <= start)..];
            while let Some(first) = own.first() {
                let bytes_per_second = rate()?;
                let request = self.debugging_fetch(stray.topic_id, stray.name.partition, first.base_offset.max(start), PIECE_BYTES);
                let data = in_time(leader.send(&request)).await?.responses.into_iter().flat_map(|topic| topic.partitions).next()?;
                let records = match ErrorCode::from_code(data.error_code) {
                    ErrorCode::None => data.records?.as_bytes()?.clone(),
                    error if error.is_retriable() || error == ErrorCode::OffsetOutOfRange => return None,
                    error => return Some(Err(format!("the leader answers {} for offset {}", error.name(), first.base_offset))),
                };
                sleep(Duration::from_secs_f64(records.len() as f64 / bytes_per_second as f64)).await;
                match count_same(own, &records) {
                    Ok(0) => return None,
                    Ok(same) => own = &own[same..],
                    Err(offset) => return Some(Err(format!("the leader lacks its batch at offset {offset}, or has compacted it"))),
                }
            }
            stray.compared = next;
        }
    }
}
