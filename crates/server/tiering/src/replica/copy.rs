//! Uploads segments on the leader, and releases local copies on replicas. Source: `RLMCopyTask`.

use std::sync::Arc;

use ottla_log::storage::log::tier::TierConfig;
use ottla_log::storage::log::upload::{LocalSegment, SegmentUpload};
use ottla_log::storage::txn_index::AbortedTxn as Aborted;
use ottla_tiered_storage::records::SegmentState;
use ottla_tiered_storage::{AbortedTxn, RemoteError, SegmentData, SegmentMetadata};
use ottla_wire::common::file_slice::FileSlice;

use super::{MAX_SEARCHES, TieringRound};
use crate::{TieringError, new_id};

const CUSTOM_METADATA_MAX_BYTES: &str = "remote.log.metadata.custom.metadata.max.bytes";

impl TieringRound<'_> {
    /// Uploads the next segment, if one is due.
    pub(super) async fn copy(&mut self) -> Result<(), TieringError> {
        self.finish_upload().await?;
        self.list_local_segments().await?;
        let Some((base_offset, size_bytes)) = self.next_upload() else {
            return Ok(());
        };

        let tiering = self.tiering;
        let topic = &self.replica.partition.topic_partition().topic;
        let _turn = tiering
            .limits
            .uploads
            .permit(tiering.setting("remote.log.manager.copier.thread.pool.size"))
            .await;

        if let Err(throttle_ms) =
            tiering
                .limits
                .admit_upload(&tiering.config.current(), size_bytes, self.now_ms())
        {
            let pause_ms = throttle_ms.min(tiering.interval().as_millis() as u64);
            tiering
                .tier
                .count(topic, |counters| counters.copy_throttle_ms += pause_ms);
            self.schedule_round_in(pause_ms);
            return Ok(());
        }

        let uploaded = Box::pin(self.upload(base_offset)).await;
        tiering.tier.count(topic, |counters| {
            counters.copy_requests += 1;
            counters.copy_errors += u64::from(uploaded.is_err());
        });
        uploaded
    }

    /// Returns the base offset and size of the next segment to upload, and records the upload lag.
    fn next_upload(&mut self) -> Option<(i64, u64)> {
        let config = self.log.tier_config()?;
        let first_offset = self
            .history
            .local_log_start_offset
            .max(self.highest_remote_offset + 1);
        let first_pending = self
            .local
            .partition_point(|segment| segment.next_offset <= first_offset);
        let pending = &self.local[first_pending..];
        let closed = || {
            pending
                .iter()
                .filter(|segment| !segment.is_active && !config.copy_disable)
        };
        let now_ms = self.tiering.clock.now_ms();
        let delay_ms = closed()
            .next()
            .and_then(|_| delay_ms(&config, pending, now_ms));

        {
            let mut status = self.replica.status.lock();
            status.copy_lag_segments = closed().count() as u64;
            status.copy_lag_bytes = closed().map(|segment| segment.size_bytes).sum();
            status.copy_due_since_ms = status
                .copy_due_since_ms
                .or(Some(now_ms))
                .filter(|_| delay_ms == Some(0));
        }

        let &LocalSegment {
            base_offset,
            next_offset,
            size_bytes,
            ..
        } = pending.first()?;

        match delay_ms? {
            0 if next_offset <= self.log.last_stable_offset() => {
                return Some((base_offset, size_bytes));
            }
            0 => self.memory.awaited_offset = Some(next_offset),
            delay_ms => self.schedule_round_in(delay_ms),
        }

        None
    }

    /// Returns a warning if an upload has waited longer than the maximum transaction timeout.
    pub(super) fn hanging_transaction(&mut self) -> Option<String> {
        let offset = self.history.last_stable_offset;
        self.memory
            .awaited_offset
            .filter(|_| offset < self.history.high_watermark)?;
        let waited_ms = self
            .tiering
            .clock
            .now_ms()
            .abs_diff(self.replica.status.lock().copy_due_since_ms?);
        let left_ms = self
            .tiering
            .setting("transaction.max.timeout.ms")
            .saturating_sub(waited_ms);
        let is_hanging = self.is_due(self.now_ms() + left_ms);
        is_hanging.then(|| {
            format!(
                "uploads wait for the transaction at offset {offset}; look for it with \
                 kafka-transactions find-hanging"
            )
        })
    }

    /// Announces the segment at `base_offset` as started, uploads it, and announces it as finished.
    async fn upload(&mut self, base_offset: i64) -> Result<(), TieringError> {
        let tiering = self.tiering;
        let log = Arc::clone(&self.log);
        tiering.owns_bucket().await?;
        let upload = tiering
            .limits
            .on_disk(move || log.prepare_upload(base_offset))
            .await?;
        let (mut segment, data) = self.describe(
            upload.ok_or_else(|| format!("the segment at offset {base_offset} has changed"))?,
        );
        self.plan_sweep();
        // The upload counts as abandoned until it succeeds, because any step below can return
        // early.
        self.memory.abandoned.push(segment.id);
        tiering
            .announce(std::slice::from_ref(&segment), SegmentState::CopyStarted)
            .await?;

        segment.custom_metadata = tiering.storage().upload(&segment, data).await?;

        let size = segment
            .custom_metadata
            .as_ref()
            .map_or(0, |bytes| bytes.len() as u64);
        if size > tiering.setting(CUSTOM_METADATA_MAX_BYTES) {
            return Err(format!(
                "a segment's custom metadata has {size} bytes; raise {CUSTOM_METADATA_MAX_BYTES}"
            )
            .into());
        }

        self.memory.abandoned.pop();
        self.memory.unannounced = Some(Box::new(segment));
        self.finish_upload().await
    }

    /// Records a finished upload. Retried alone, so a metadata outage causes no re-upload.
    async fn finish_upload(&mut self) -> Result<(), TieringError> {
        let Some(segment) = self.memory.unannounced.as_deref().cloned() else {
            return Ok(());
        };

        // A leader's log is append-only, so if it still leads, the uploaded bytes are still valid.
        self.replica
            .partition
            .leader_log(self.role.leader_epoch.unwrap_or(-1))?;
        self.tiering
            .announce(std::slice::from_ref(&segment), SegmentState::CopyFinished)
            .await?;
        self.memory.unannounced = None;
        self.look()?;

        let SegmentMetadata {
            start_offset,
            end_offset,
            id,
            ..
        } = segment;

        let next_upload_offset = self
            .history
            .local_log_start_offset
            .max(self.highest_remote_offset + 1);
        if end_offset >= next_upload_offset {
            return Err(format!(
                "upload {id} of offsets {start_offset} to {end_offset} was not added to the remote \
                 segment list"
            )
            .into());
        }

        tracing::info!(
            "{}: uploaded the offsets {start_offset} to {end_offset} as {id}",
            self.replica.partition.topic_partition()
        );
        self.tiering.tier.count(&segment.topic, |counters| {
            counters.copy_bytes += segment.size_bytes
        });
        self.replica.status.lock().copy_due_since_ms = None;
        self.schedule_round_in(0);
        Ok(())
    }

    fn describe(&self, upload: SegmentUpload) -> (SegmentMetadata, SegmentData) {
        let name = self.replica.partition.topic_partition();
        let segment = SegmentMetadata {
            topic: name.topic.clone(),
            topic_id: self.replica.partition.topic_id(),
            partition: name.partition,
            id: new_id(),
            start_offset: upload.base_offset,
            end_offset: upload.end_offset,
            max_timestamp_ms: upload.largest_timestamp,
            broker_id: self.tiering.broker_id(),
            event_timestamp_ms: self.tiering.clock.now_ms(),
            leader_epochs: upload.epochs,
            size_bytes: upload.size_bytes,
            custom_metadata: None,
            txn_index_empty: upload
                .txn_index
                .as_ref()
                .is_none_or(|index| index.is_empty()),
        };

        let aborted = upload.aborted.into_iter().map(
            |Aborted {
                 producer_id,
                 first_offset,
                 last_offset,
                 last_stable_offset,
             }| AbortedTxn {
                producer_id,
                first_offset,
                last_offset,
                last_stable_offset,
            },
        );

        let data = SegmentData {
            log: FileSlice {
                file: upload.file,
                position: 0,
                len: upload.size_bytes as usize,
            },
            log_path: upload.path,
            offset_index: upload.offset_index,
            time_index: upload.time_index,
            txn_index: upload.txn_index,
            producer_snapshot: upload.producer_snapshot,
            leader_epochs: upload.leader_epoch_checkpoint,
            aborted: aborted.collect(),
        };

        (segment, data)
    }

    /// Allows local retention to delete segments after verifying they exist in the object store.
    pub(super) async fn release(&mut self) -> Result<(), TieringError> {
        if self.highest_remote_offset < self.history.local_log_start_offset {
            return Ok(());
        }

        let tiering = self.tiering;
        let log = Arc::clone(&self.log);
        let Some(due) = tiering
            .limits
            .on_disk(move || Ok::<_, TieringError>(log.offset_awaiting_confirmation()))
            .await?
        else {
            return Ok(());
        };

        let _turn = tiering.limits.searches.permit(MAX_SEARCHES).await;
        tiering.check_store(false).await?;
        self.catch_up().await?;
        let offsets = self.history.local_log_start_offset..due.min(self.highest_remote_offset) + 1;
        let spans = self
            .trusted(|view| view.spans_covering(offsets))?
            .unwrap_or_default();
        let (confirmed_count, outcome) = tiering.confirm(&spans).await;

        // New replicas rebuild from the remote segment just before the local log, so it must be
        // complete.
        if let Some(last) = spans[..confirmed_count]
            .iter()
            .rfind(|span| span.end_offset == span.segment.end_offset)
        {
            self.log
                .confirm_remote(&self.history, last.end_offset.min(due));
            let log = Arc::clone(&self.log);
            tiering
                .limits
                .on_disk(move || log.delete_old_segments())
                .await?;
        }

        if let Err(error @ (RemoteError::Missing { .. } | RemoteError::Damaged { .. })) = &outcome
            && self.role.leader_epoch.is_some()
            && self
                .log
                .tier_config()
                .is_some_and(|config| !config.copy_disable)
        {
            tracing::warn!(
                "{}: {error}; its records are uploaded again",
                self.replica.partition.topic_partition()
            );
            self.memory.missing.push(spans[confirmed_count].segment.id);
        }

        self.look()?;
        outcome.map_err(TieringError::from)
    }
}

/// Returns how long `remote.copy.lag.*` delays the first segment's upload, or `None` if the upload
/// must wait for more records.
fn delay_ms(config: &TierConfig, segments: &[LocalSegment], now_ms: i64) -> Option<u64> {
    let effective = |lag: i64, local_retention: i64| {
        u64::try_from(if lag == -1 { local_retention } else { lag }).ok()
    };
    let (first, newer) = segments.split_first()?;
    let newer_bytes: u64 = newer.iter().map(|segment| segment.size_bytes).sum();
    if effective(config.copy_lag_bytes, config.local_retention_bytes)
        .is_some_and(|lag| newer_bytes >= lag)
    {
        return Some(0);
    }
    // As in Kafka, a future timestamp does not delay the upload.
    let age_ms = u64::try_from(now_ms.saturating_sub(first.largest_timestamp)).unwrap_or(u64::MAX);
    effective(config.copy_lag_ms, config.local_retention_ms).map(|lag| lag.saturating_sub(age_ms))
}
