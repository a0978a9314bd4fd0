//! Writes records in the Archiving state to the dead letter queue, with one task per share
//! partition. Source: `SharePartition.initiateDLQAndArchive`.
//!
//! Invariant: a task holds record data only while it has a permit. Pending records are stored only
//! as offset ranges, bounded by `share.partition.max.record.locks`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ottla_coordinator::share::ShareStateError;
use ottla_coordinator::share::batches::delivery_state::ARCHIVING;
use ottla_log::metadata::image::ConfigResource;
use ottla_log::storage::log::Log;
use ottla_server_common::tasks::boxed;
use ottla_server_common::warning_limiter::WarningLimiter;
use ottla_wire::common::backoff::Backoff;
use ottla_wire::protocol::batch::Batches;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::letter::{self, CopiedContent, DeadLetter};
use super::queue::Queue;
use super::{GroupDlqState, is_config_true, queue_name};
use crate::context::Broker;
use crate::share::share_partition::DeadRecord;
use crate::share::{LoadedShare, ShareError, State, StateWrite, log_batches};

const MAX_CONCURRENT_WRITES: usize = 16;
const RECORDS_PER_WRITE: usize = 1000;
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
/// The number of initial failures that are not logged, as a new topic or leader causes a few.
const MAX_UNLOGGED_FAILURES: u32 = 3;
/// How long writes must fail before `ottla health` reports the group.
const REPORT_AFTER_MS: u64 = 5_000;
/// The interval at which a persistent failure is logged again.
const LOG_INTERVAL_MS: u64 = 60_000;

/// The state shared by a broker's dead-letter tasks.
struct Writer {
    broker: Arc<Broker>,
    permits: Semaphore,
    uncopied: WarningLimiter,
}

/// Spawns a dead-letter task per share partition on demand. Dropping this future cancels them.
pub async fn run(broker: Arc<Broker>) {
    let writer = Arc::new(Writer {
        broker,
        permits: Semaphore::new(MAX_CONCURRENT_WRITES),
        uncopied: WarningLimiter::default(),
    });
    let mut requests = writer.broker.shares.archiving_requests.lock().await;
    let mut tasks = JoinSet::new();
    while let Some(loaded) = requests.recv().await {
        while tasks.try_join_next().is_some() {}
        tasks.spawn(boxed(Arc::clone(&writer).drain(loaded)));
    }
}

impl Writer {
    /// Writes dead letters until no archiving records remain or the share partition is closed.
    async fn drain(self: Arc<Self>, loaded: Arc<LoadedShare>) {
        let group_id = &loaded.key.group_id;
        let source = loaded.partition.topic_partition();
        let mut failures = 0_u32;
        // The failure that was last logged, and when.
        let mut last_logged = None::<(String, u64)>;
        let mut progress_ms = self.broker.clock.monotonic_ms();

        while has_more_work(&loaded) {
            let Err(reason) = self.archive_next(&loaded, failures > 0).await else {
                if last_logged.take().is_some() {
                    tracing::info!(
                        "dead letters of share group {group_id} from {source} are no longer blocked"
                    );
                }
                failures = 0;
                progress_ms = self.broker.clock.monotonic_ms();
                loaded.lock().dead_letter_failure = None;
                continue;
            };

            if !has_more_work(&loaded) {
                return;
            }

            let now_ms = self.broker.clock.monotonic_ms();
            loaded.lock().dead_letter_failure =
                (now_ms >= progress_ms + REPORT_AFTER_MS).then(|| reason.clone());

            if failures >= MAX_UNLOGGED_FAILURES
                && last_logged.as_ref().is_none_or(|(last, at_ms)| {
                    *last != reason || now_ms >= at_ms + LOG_INTERVAL_MS
                })
            {
                tracing::error!(
                    "dead letters of share group {group_id} from {source} cannot be written, which \
                     blocks the group: {reason}"
                );
                last_logged = Some((reason, now_ms));
            }

            tokio::time::sleep(RETRY_BACKOFF.exact(failures)).await;
            failures = failures.saturating_add(1);
        }
    }

    /// Fails and unloads the share partition if its state was reset at the coordinator.
    async fn check_not_reset(&self, loaded: &Arc<LoadedShare>) -> Result<(), String> {
        let was_reset = self.was_reset(loaded).await.map_err(ShareError::from);
        if !was_reset
            .map_err(|error| format!("failed to read the share partition state: {error}"))?
        {
            return Ok(());
        }
        let group_id = &loaded.key.group_id;
        let source = loaded.partition.topic_partition();
        let reason = "its offsets were reset or deleted";
        tracing::warn!(
            "dead letters of share group {group_id} from {source} are dropped, because {reason}"
        );
        self.broker
            .shares
            .drop_loaded(loaded, ErrorCode::NotLeaderOrFollower.into());
        Err(reason.to_owned())
    }

    /// Returns whether the group's offsets were reset. Fencing cannot detect this: a waiting
    /// partition writes nothing, and a recreated group restarts its epochs.
    async fn was_reset(&self, loaded: &LoadedShare) -> Result<bool, ShareStateError> {
        let own = match &loaded.lock().state {
            State::Active(partition) => partition.write_state(Vec::new()),
            _ => return Ok(false),
        };
        // Only an abandoned partition has finished the state writes of all its archiving records.
        let is_abandoned = loaded.is_abandoned();
        let differs = self.broker.shares.is_outdated(loaded).await?;
        if differs || !is_abandoned {
            return Ok(differs);
        }
        let (stored, _) = self
            .broker
            .share_persister
            .read(&loaded.key, own.leader_epoch)
            .await?;
        Ok(loaded.lock().dead_record_count() > 0
            && stored
                .state_batches
                .iter()
                .all(|batch| batch.delivery_state != ARCHIVING))
    }

    /// Archives the next chunk of records, or returns the reason to retry later.
    async fn archive_next(
        &self,
        loaded: &Arc<LoadedShare>,
        has_waited: bool,
    ) -> Result<(), String> {
        if has_waited {
            self.check_not_reset(loaded).await?;
        }

        let broker = &self.broker;
        let group_id = loaded.key.group_id.as_str();

        // Use the replica manager's image, which triggered the archiving. The node's image may be
        // older.
        let image = broker.replicas.image();
        let resource = ConfigResource::group(group_id);
        let Some(name) = queue_name(&image, &resource) else {
            let records = self.dead_records(loaded);
            let count = records.len();
            let source = loaded.partition.topic_partition();
            tracing::warn!(
                "{count} dead letters of share group {group_id} from {source} are dropped, because \
                 it no longer names a queue"
            );
            return self.archive(loaded, &records).await;
        };

        let group = broker.shares.dead_letter_groups.of(group_id);
        let queue = Queue::open(broker, name, loaded.key.partition).await?;
        let _turns = (group.permits.acquire().await, self.permits.acquire().await);
        let mut records = self.dead_records(loaded);
        let log = loaded
            .partition
            .leader_log(-1)
            .map_err(|code| format!("the records cannot be read: {}", code.name()))?;
        let remote = self.read_remote(loaded, &log, &mut records).await?;

        let mut letters = if is_config_true(
            &image,
            &resource,
            "errors.deadletterqueue.copy.record.enable",
        ) {
            broker
                .append_queue
                .run_heavy(|| {
                    letter::copy_records(&log, remote.as_ref(), &records, queue.max_message_bytes)
                })
                .await?
        } else {
            records
                .into_iter()
                .map(|record| DeadLetter {
                    record,
                    content: CopiedContent::HeadersOnly,
                })
                .collect()
        };

        // Find transaction markers: Apache Kafka and ottla 0.4 let members acquire them, so a
        // stored state may have them as undeliverable.
        let markers = broker.append_queue.run_heavy(|| {
            let is_marker = |offset| match &remote {
                Some(bytes) => Batches::new(bytes).map_while(Result::ok).any(|batch| {
                    batch.header().is_control() && batch.header().base_offset == offset
                }),
                None => log_batches::is_marker(&log, offset),
            };
            let uncopied = letters
                .iter()
                .filter(|letter| !matches!(letter.content, CopiedContent::Copied { .. }));
            uncopied
                .map(|letter| letter.record)
                .filter(|record| is_marker(record.offset))
                .collect::<Vec<_>>()
        });

        let markers = markers.await;
        drop(remote);

        if !markers.is_empty() {
            letters.retain(|letter| {
                markers
                    .binary_search_by_key(&letter.record.offset, |marker| marker.offset)
                    .is_err()
            });
            self.archive(loaded, &markers).await?;
        }

        self.send(loaded, &group, &queue, &mut letters).await
    }

    /// Reads the first records from remote storage if they are not local, and defers the rest.
    async fn read_remote(
        &self,
        loaded: &LoadedShare,
        log: &Log,
        records: &mut Vec<DeadRecord>,
    ) -> Result<Option<Bytes>, String> {
        let remote = log.log_start_offset()..log.local_log_start_offset();
        let first = records
            .iter()
            .map(|record| record.offset)
            .find(|offset| remote.contains(offset));
        let (Some(reads), Some(first)) = (&self.broker.remote_reads, first) else {
            return Ok(None);
        };

        let read = reads
            .read_verified(&loaded.partition, first, letter::CHUNK_BYTES)
            .await;
        let bytes = read.map_err(|code| {
            format!(
                "offset {first} cannot be read from the bucket: {}",
                code.name()
            )
        })?;
        let last = Batches::new(&bytes)
            .map_while(Result::ok)
            .last()
            .map_or(first, |batch| batch.header().last_offset());
        records.retain(|record| record.offset <= last);
        Ok(Some(bytes))
    }

    /// Sends dead-letter records in order. A rejected batch is bisected to find the offending
    /// record, which is then sent with headers only.
    async fn send(
        &self,
        loaded: &Arc<LoadedShare>,
        group: &GroupDlqState,
        queue: &Queue<'_>,
        mut letters: &mut [DeadLetter],
    ) -> Result<(), String> {
        let group_id = &loaded.key.group_id;
        let source = loaded.partition.topic_partition();
        let mut max_letters = letters.len();
        while !letters.is_empty() && matches!(loaded.lock().state, State::Active(_)) {
            let first = &letters[..max_letters.min(letters.len())];
            let now_ms = self.broker.clock.now_ms();
            let (batch, count) =
                letter::build_batch(first, group_id, source, now_ms, queue.max_message_bytes)
                    .map_err(|error| error.to_string())?;
            group.requests.fetch_add(1, Ordering::Relaxed);

            let Err(error) = queue.append(&self.broker, batch).await else {
                self.written(loaded, group, &letters[..count]).await?;
                letters = &mut letters[count..];
                max_letters = max_letters.saturating_mul(2);
                continue;
            };

            group.failed_requests.fetch_add(1, Ordering::Relaxed);
            let is_refusal = matches!(
                error.code,
                ErrorCode::MessageTooLarge
                    | ErrorCode::RecordListTooLarge
                    | ErrorCode::InvalidRecord
            );

            let cannot_shrink =
                count == 1 && !matches!(letters[0].content, CopiedContent::Copied { .. });
            if !is_refusal || cannot_shrink {
                return Err(format!(
                    "writing to topic {} fails with {}: {error}",
                    queue.name,
                    error.code.name()
                ));
            }

            if count == 1 {
                letters[0].content = CopiedContent::Uncopied(format!(
                    "the queue refused the copy with {}",
                    error.code.name()
                ));
            }
            max_letters = count.div_ceil(2);
        }

        Ok(())
    }

    /// Counts the written dead-letter records, and archives the originals.
    async fn written(
        &self,
        loaded: &Arc<LoadedShare>,
        group: &GroupDlqState,
        letters: &[DeadLetter],
    ) -> Result<(), String> {
        group
            .records
            .fetch_add(letters.len() as u64, Ordering::Relaxed);

        for letter in letters {
            let CopiedContent::Uncopied(reason) = &letter.content else {
                continue;
            };

            group.uncopied_records.fetch_add(1, Ordering::Relaxed);
            if self
                .uncopied
                .admit(self.broker.clock.monotonic_ms())
                .is_some()
            {
                let group_id = &loaded.key.group_id;
                let source = loaded.partition.topic_partition();
                let offset = letter.record.offset;
                tracing::warn!(
                    "the dead letter of share group {group_id} for offset {offset} of {source} has \
                     no copy: {reason}"
                );
            }
        }

        let records: Vec<DeadRecord> = letters.iter().map(|letter| letter.record).collect();
        self.archive(loaded, &records).await
    }

    fn dead_records(&self, loaded: &LoadedShare) -> Vec<DeadRecord> {
        let settings = self.broker.shares.settings(&loaded.key.group_id);
        match &loaded.lock().state {
            State::Active(partition) => partition.dead_records(&settings, RECORDS_PER_WRITE),
            _ => Vec::new(),
        }
    }

    /// Marks `records` as archived and queues the state write, without waiting for it.
    async fn archive(
        &self,
        loaded: &Arc<LoadedShare>,
        records: &[DeadRecord],
    ) -> Result<(), String> {
        if loaded.is_abandoned() {
            // The write carries the cached start offset, which would undo an offset reset.
            self.check_not_reset(loaded).await?;
        }
        let mut inner = loaded.lock();
        let State::Active(partition) = &mut inner.state else {
            return Ok(());
        };
        let state_batches = partition.archive_dead(records);
        self.broker.shares.queue(
            loaded,
            &mut inner,
            StateWrite {
                transition: None,
                state_batches,
                answer: None,
            },
        );
        Ok(())
    }
}

/// Returns whether archiving records remain. If not, the next such record starts a new task.
fn has_more_work(loaded: &LoadedShare) -> bool {
    let mut inner = loaded.lock();
    let has_more = inner.dead_record_count() > 0;
    if !has_more {
        inner.is_archiving = false;
        inner.dead_letter_failure = None;
    }
    has_more
}
