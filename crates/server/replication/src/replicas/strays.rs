//! Stray logs: replicas reassigned while this broker was down, which are renamed to `…-stray`.
//! Their disk space would block rebalancing after self-healing, so `balancer.delete.strays` deletes
//! them.
//!
//! Invariant: a stray is deleted only if this process quarantined it, all replicas of its partition
//! are in sync, and the leader returned its last batch and every unexpired one, in one
//! uninterrupted pass without a leader or ISR change. After a crash the high watermark is too stale
//! to show which records were acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use ottla_client::conn::Connection;
use ottla_log::metadata::image::{MetadataImage, PartitionRegistration};
use ottla_log::storage::fs;
use ottla_log::storage::inspect::InspectError;
use ottla_log::storage::log::{EARLIEST_TIMESTAMP, Log};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::internal::sync::Mutex;
use ottla_wire::protocol::batch::LOG_OVERHEAD;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{FetchRequest, FetchResponse};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

use super::Replicas;
use super::peers::fetched;
use crate::peer_offsets::{end_of_epoch, list_offset};
use crate::stray_comparison::{StrayPosition, count_matching_batches, has_expired, read_chunk, segments, skip_expired};

const SUFFIX: &str = "-stray";
const MAX_NAME_BYTES: usize = 255;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of attempts without progress after which a stray is logged and reported.
const TRIES_BEFORE_WARNING: u32 = 5;
const MAX_LOGGED_REASONS: usize = 10;
/// The maximum number of restarts of an interrupted comparison.
const MAX_RESTARTS: u32 = 5;
const REFETCH_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone)]
struct StrayLog {
    name: TopicPartition,
    topic_id: Uuid,
    /// The stray log's last leader epoch and end offset, or `None` if it is empty.
    last: Option<(Option<i32>, i64)>,
    log_start_offset: i64,
    progress: ComparisonProgress,
    restarts: u32,
    failed_tries: u32,
    /// The reasons for keeping the stray that were already logged.
    told: BTreeSet<String>,
}

impl StrayLog {
    fn from_log(log: &Log) -> Option<StrayLog> {
        let (log_start_offset, end) = (log.log_start_offset(), log.log_end_offset());
        Some(StrayLog {
            name: log.topic_partition().clone(),
            topic_id: log.topic_id()?,
            last: (end > log_start_offset).then(|| (log.epoch_of(end - 1), end)),
            log_start_offset,
            progress: ComparisonProgress::default(),
            restarts: 0,
            failed_tries: 0,
            told: BTreeSet::new(),
        })
    }
}

#[derive(Clone, Copy, Default, PartialEq)]
struct ComparisonProgress {
    /// The position before which all batches are known to have expired.
    expired: StrayPosition,
    /// The records from the leader's log start to this offset are verified.
    end: i64,
    /// The position at which the comparison resumes.
    piece: StrayPosition,
}

/// Why a stray is not deleted. Each string is logged after "because".
enum KeepReason {
    ForGood(String),
    ForNow(String),
    /// The balancer no longer allows deletion, or the stray's log directory is offline.
    Stopped,
}

#[derive(Default)]
pub(super) struct Strays {
    /// The strays that are candidates for deletion, by path.
    replaced: Mutex<BTreeMap<PathBuf, StrayLog>>,
    /// The cached stray listing of each log directory.
    listings: Mutex<BTreeMap<PathBuf, StrayListing>>,
    /// The number of logs quarantined since startup.
    additions: AtomicUsize,
}

/// The value of `additions` at listing time, and a directory's strays with their sizes.
type StrayListing = (usize, Vec<(PathBuf, u64)>);

impl Strays {
    fn replaced(&self) -> MutexGuard<'_, BTreeMap<PathBuf, StrayLog>> {
        self.replaced.lock()
    }
}

fn is_stray(path: &Path) -> bool {
    path.to_string_lossy().ends_with(SUFFIX)
}

async fn with_timeout<T, E: Display>(asked: impl Future<Output = Result<T, E>>) -> Result<T, KeepReason> {
    let answer = timeout(REQUEST_TIMEOUT, asked).await.map_err(|_| KeepReason::ForNow("the leader does not answer".to_owned()))?;
    answer.map_err(|error| KeepReason::ForNow(format!("a request to the leader failed ({error})")))
}

async fn read_stray<T: Send + 'static>(read: impl FnOnce() -> Result<T, InspectError> + Send + 'static) -> Result<T, KeepReason> {
    spawn_blocking(read).await.map_err(|_| KeepReason::Stopped)?.map_err(|error| KeepReason::ForGood(format!("it cannot be read: {error}")))
}

fn extract_records(response: FetchResponse) -> Result<Bytes, KeepReason> {
    let (error, _, records) = fetched(response);
    let reason = || format!("a fetch from the leader failed with {}", error.name());
    match error {
        ErrorCode::None => Ok(records),
        _ if error.is_retriable() || error == ErrorCode::OffsetOutOfRange => Err(KeepReason::ForNow(reason())),
        _ => Err(KeepReason::ForGood(reason())),
    }
}

/// Fetches from the leader, retrying empty responses because a remote read can outlast a fetch.
async fn fetch(leader: &Connection, request: &FetchRequest, rate: &impl Fn() -> Option<u64>) -> Result<Bytes, KeepReason> {
    let fetching = async {
        loop {
            rate().ok_or(KeepReason::Stopped)?;
            let records = extract_records(with_timeout(leader.send(request)).await?)?;
            if !records.is_empty() {
                return Ok(records);
            }
            sleep(REFETCH_PAUSE).await;
        }
    };
    timeout(REQUEST_TIMEOUT, fetching).await.unwrap_or_else(|_| Ok(Bytes::new()))
}

/// Sleeps long enough to keep `bytes` within the rate limit, which may change during the wait.
async fn throttle_bytes(mut bytes: u64, rate: &impl Fn() -> Option<u64>) -> Result<(), KeepReason> {
    while bytes > 0 {
        let bytes_per_second = rate().ok_or(KeepReason::Stopped)?;
        let part = bytes.min(bytes_per_second);
        sleep(Duration::from_secs_f64(part as f64 / bytes_per_second as f64)).await;
        bytes -= part;
    }
    Ok(())
}

/// Renames a stray like a deleted partition first, so that a restart finishes the deletion.
fn delete(path: &Path) -> Result<(), String> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let mut deleted = format!("{}-delete", name.trim_end_matches(SUFFIX));
    // The directory name may already be at the limit, and the new suffix is one byte longer.
    if deleted.len() > MAX_NAME_BYTES {
        deleted.remove(0);
    }
    let deleted = path.with_file_name(deleted);
    fs::rename(path, &deleted).and_then(|()| fs::remove_dir_all(&deleted)).map_err(|error| error.to_string())
}

impl Replicas {
    /// Quarantines the logs that `image` does not assign to this broker.
    pub(super) fn quarantine_strays(&self, image: &MetadataImage) {
        let expected = |found: &TopicPartition| {
            let topic = image.topics.topic(&found.topic)?;
            topic.partition(found.partition)?.replicas.contains(&self.host.broker_id).then_some(topic.id)
        };
        let unexpected = self.log_dirs.logs().into_iter().filter(|log| expected(log.topic_partition()).is_none());
        let replaced: Vec<_> = unexpected.filter_map(|log| Some((StrayLog::from_log(&log)?, log))).collect();
        self.log_dirs.settle(&expected);
        *self.strays.replaced() = replaced.into_iter().map(|(it, log)| (log.dir(), it)).filter(|(path, _)| is_stray(path)).collect();
    }

    /// Quarantines the log of a replica that was reassigned while this broker was running.
    pub(super) fn quarantine_replaced(&self, log: &Log) {
        let (name, replaced) = (log.topic_partition(), StrayLog::from_log(log));
        if let Err(failure) = self.log_dirs.mark_stray(name) {
            return error!("the log of {name} could not be quarantined: {failure}");
        }
        let path = log.dir();
        warn!(
            "quarantined {name} as {}, because it was replaced before it could learn whether an election has lost its records",
            path.display()
        );
        self.strays.replaced().extend(replaced.filter(|_| is_stray(&path)).map(|it| (path, it)));
        self.strays.additions.fetch_add(1, Ordering::SeqCst);
    }

    /// Returns the size of a log directory's strays; with `deletes`, only of those that will be
    /// kept. The listing is cached until another log is quarantined.
    #[doc(hidden)]
    pub fn stray_bytes(&self, log_dir: &Path, deletes: bool) -> u64 {
        let size = |stray: &Path| fs::list(stray).into_iter().flatten().filter_map(|file| fs::size(&file).ok()?).sum();
        let (additions, listings) = (self.strays.additions.load(Ordering::SeqCst), &self.strays.listings);
        let known = listings.lock().get(log_dir).filter(|it| it.0 == additions).map(|it| it.1.clone());
        let mut strays = known.unwrap_or_else(|| {
            fs::list_dirs(log_dir).into_iter().flatten().filter(|path| is_stray(path)).map(|path| (path.clone(), size(&path))).collect()
        });
        strays.retain(|(path, _)| fs::exists(path));
        let stays = |path: &Path| !deletes || self.strays.replaced().get(path).is_none_or(|it| it.failed_tries >= TRIES_BEFORE_WARNING);
        let bytes = strays.iter().filter(|(path, _)| stays(path)).map(|(_, size)| size).sum();
        listings.lock().insert(log_dir.to_owned(), (additions, strays));
        bytes
    }

    /// Deletes stray logs whose records are verified to exist on the leader. `rate` returns the
    /// fetch limit in bytes per second, or `None` to stop. The next call resumes the work.
    #[doc(hidden)]
    pub async fn delete_replaced_strays(&self, rate: impl Fn() -> Option<u64>) {
        let all = self.strays.replaced().clone();
        for (path, mut stray) in all {
            let is_online = || self.log_dirs.directories().iter().any(|dir| dir.online && path.parent() == Some(&dir.path));
            let rate = || rate().filter(|_| is_online());
            let (shown, doomed, before) = (path.display(), path.clone(), stray.progress.end);
            match self.verify_stray(&path, &mut stray, &rate).await.and_then(|()| rate().ok_or(KeepReason::Stopped)) {
                Ok(_) => match spawn_blocking(move || delete(&doomed)).await.unwrap_or_else(|error| Err(error.to_string())) {
                    Ok(()) => info!("deleted {shown}, because other brokers have replaced this replica (balancer.delete.strays)"),
                    Err(error) => warn!("{shown} cannot be deleted: {error}"),
                },
                Err(KeepReason::ForGood(reason)) => warn!("{shown} stays, because {reason}"),
                Err(kept) => {
                    stray.failed_tries = if stray.progress.end > before { 0 } else { stray.failed_tries };
                    if let KeepReason::ForNow(reason) = kept {
                        stray.failed_tries = stray.failed_tries.saturating_add(1);
                        if stray.failed_tries >= TRIES_BEFORE_WARNING
                            && stray.told.len() < MAX_LOGGED_REASONS
                            && stray.told.insert(reason.clone())
                        {
                            warn!("{shown} stays for now, because {reason}");
                        }
                    }
                    self.strays.replaced().insert(path, stray);
                    continue;
                }
            }
            self.strays.replaced().remove(&path);
        }
    }

    /// Returns a stray's partition if all its replicas are in sync.
    fn in_sync_partition(&self, stray: &StrayLog) -> Result<Arc<PartitionRegistration>, KeepReason> {
        let partition = self.image().topics.topic_by_id(stray.topic_id).and_then(|topic| topic.partition(stray.name.partition)).cloned();
        let partition = partition.ok_or_else(|| KeepReason::ForGood("the cluster no longer has its topic".to_owned()))?;
        let is_whole = partition.has_leader() && partition.isr.len() >= partition.replicas.len();
        if is_whole { Ok(partition) } else { Err(KeepReason::ForNow("not all replicas of its partition are in sync".to_owned())) }
    }

    fn check_unchanged(&self, stray: &StrayLog, partition_epoch: i32) -> Result<(), KeepReason> {
        let holds = self.in_sync_partition(stray)?.partition_epoch == partition_epoch;
        if holds { Ok(()) } else { Err(KeepReason::ForNow("the leader or the replicas of its partition keep changing".to_owned())) }
    }

    async fn verify_stray(&self, path: &Path, stray: &mut StrayLog, rate: &impl Fn() -> Option<u64>) -> Result<(), KeepReason> {
        if stray.progress != ComparisonProgress::default() {
            // The cluster may have lost records that an earlier attempt verified. Resuming only
            // avoids repeating fetches while the comparison is blocked.
            self.compare_remaining(path, stray, rate).await?;
            (stray.progress, stray.restarts) = (ComparisonProgress::default(), stray.restarts + 1);
            if stray.restarts > MAX_RESTARTS {
                return Err(KeepReason::ForGood("the comparison with the leader's log was interrupted too often".to_owned()));
            }
        }
        self.compare_remaining(path, stray, rate).await
    }

    async fn compare_remaining(&self, path: &Path, stray: &mut StrayLog, rate: &impl Fn() -> Option<u64>) -> Result<(), KeepReason> {
        rate().ok_or(KeepReason::Stopped)?;
        let for_good = |reason: &str| KeepReason::ForGood(reason.to_owned());
        let PartitionRegistration { leader, leader_epoch, partition_epoch, .. } = *self.in_sync_partition(stray)?;
        let Some((epoch, end)) = stray.last else { return Ok(()) };
        let epoch = epoch.ok_or_else(|| for_good("its records have no leader epoch by which to compare them"))?;
        let connection = with_timeout(self.fetchers().ok_or(KeepReason::Stopped)?.spare_connection(leader)).await?;
        // The epoch check rules out most undeletable strays without fetching any records.
        let found = with_timeout(end_of_epoch(&connection, &stray.name, (self.host.broker_id, leader_epoch), epoch)).await?;
        if found.0 != epoch || found.1 < end {
            return Err(for_good("the leader lacks its last records, which were either never acknowledged or lost in an unclean election"));
        }
        let dir = path.to_owned();
        let segments = Arc::new(read_stray(move || segments(&dir)).await?);
        let start = self.verified_start(&segments, stray, (&connection, leader_epoch)).await?;
        if start >= end {
            return Err(for_good("the leader's log begins after its last record, so the two cannot be compared"));
        }
        self.compare(&segments, stray, (&connection, partition_epoch, start), rate).await?;
        // Recheck expiry, because the log start offset and retention may change during a long
        // comparison. This also confirms that the broker is still the leader.
        stray.progress.expired = (0, 0);
        self.verified_start(&segments, stray, (&connection, leader_epoch)).await?;
        self.check_unchanged(stray, partition_epoch)
    }

    /// Returns the leader's log start offset, after checking that all earlier stray records have
    /// expired.
    async fn verified_start(
        &self,
        segments: &Arc<Vec<PathBuf>>,
        stray: &mut StrayLog,
        (leader, leader_epoch): (&Connection, i32),
    ) -> Result<i64, KeepReason> {
        let (_, start) = with_timeout(list_offset(leader, &stray.name, self.host.broker_id, leader_epoch, EARLIEST_TIMESTAMP)).await?;
        let (config, now_ms) = ((self.log_configs)(&self.image(), &stray.name.topic), self.host.clock.now_ms());
        let (segments, place, starts) = (Arc::clone(segments), stray.progress.expired, (stray.log_start_offset, start));
        let place = read_stray(move || skip_expired(&segments, place, starts, |header| has_expired(header, &config, now_ms))).await?;
        let early =
            || KeepReason::ForGood(format!("the leader's log begins at offset {start}, after records that are within retention.ms"));
        stray.progress.expired = place.ok_or_else(early)?;
        Ok(start)
    }

    /// Resumes comparing a stray log with the leader's log, whose start offset is `start`.
    async fn compare(
        &self,
        segments: &Arc<Vec<PathBuf>>,
        stray: &mut StrayLog,
        (leader, partition_epoch, start): (&Connection, i32, i64),
        rate: &impl Fn() -> Option<u64>,
    ) -> Result<(), KeepReason> {
        loop {
            let (segments, place) = (Arc::clone(segments), stray.progress.piece.max(stray.progress.expired));
            let Some((headers, next)) = read_stray(move || read_chunk(&segments, place)).await? else { return Ok(()) };
            let from = stray.progress.end.max(stray.log_start_offset).max(start);
            let mut own = &headers[headers.partition_point(|header| header.next_offset() <= from)..];
            while let Some(first) = own.first() {
                self.check_unchanged(stray, partition_epoch)?;
                let max_bytes = own.iter().fold(0_i32, |sum, header| sum.saturating_add(header.length).saturating_add(LOG_OVERHEAD as i32));
                let request = self.debug_replica_request(stray.topic_id, stray.name.partition, first.base_offset.max(start), max_bytes);
                let records = fetch(leader, &request, rate).await?;
                let lacks =
                    |offset| KeepReason::ForGood(format!("the leader lacks its batch at offset {offset}, or has compacted or damaged it"));
                let (same, rest) = own.split_at(count_matching_batches(own, &records).map_err(lacks)?);
                let last = same.last().ok_or_else(|| {
                    KeepReason::ForNow(
                        "the leader sends no records in time; see its bucket, and on Apache Kafka the client quotas".to_owned(),
                    )
                })?;
                (stray.progress.end, own) = (last.next_offset(), rest);
                throttle_bytes(records.len() as u64, rate).await?;
            }
            stray.progress.piece = next;
        }
    }
}
