//! Recovers a leader elected with an empty or truncated log: it continues after the remote records.
//!
//! Differs: Kafka reuses the remote records' offsets, and then deletes all remote segments.

use std::sync::Arc;
use std::time::Duration;

use ottla_replication::partition::RemoteLogState;
use ottla_tiered_storage::backup::partition::LEADER_EPOCH_BUMP;
use ottla_tiered_storage::list::ReplicaView;
use ottla_tiered_storage::records::SegmentState;
use ottla_tiered_storage::{LogStarts, SegmentMetadata};
use tokio::time::timeout;

use super::{MAX_SEARCHES, Step, TieringRound};
use crate::lists::not_ready_error;
use crate::status::QUIET_FAILURES;
use crate::{TieringError, partition_key, view};

/// The timeout for loading the segment list, after which a failure is reported.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

fn with_repair_hint(error: impl Into<TieringError>) -> TieringError {
    let error = error.into();
    let message = format!(
        "{error}; repair the store, or give its records up by switching the topic's tiering off \
         with local.retention.bytes=0"
    );
    error.explained(message)
}

impl TieringRound<'_> {
    /// Lets a new leader start serving. If its log may lack records that were uploaded, it
    /// continues after those in the store.
    pub(super) async fn inherit(&mut self) -> Result<(), TieringError> {
        // The published image lags the partition. Its update will wake this task.
        let Some(leader_epoch) = self.role.leader_epoch else {
            return Ok(());
        };

        let tiering = self.tiering;
        let partition = Arc::clone(&self.replica.partition);
        let may_lack_log_tail = if partition.may_lack_log_tail() {
            self.read_list().await?;
            true
        } else {
            self.check_end(leader_epoch).await?
        };
        let unchanged = RemoteLogState {
            log_start_offset: self.history.log_start_offset,
            end: None,
        };

        let remote_log_state = if !may_lack_log_tail {
            unchanged
        } else if self.log.has_lost_end()
            || self.view(|view| view.resume_point_for_empty_log(leader_epoch, &[]).is_some())?
        {
            // Scan the store too, because the segment list may have silently lost entries.
            let (unlisted, starts) = self.search_store().await?;
            self.remote_log_state(leader_epoch, &unlisted, &starts)
                .await?
        } else if self.history.log_end_offset == 0
            && tiering.replicas.log_dirs().previous_broker_epoch() < 0
            && let Ok((unlisted, starts)) = self.search_store().await
        {
            // An existing log is trusted even if empty, so a store outage does not block it. This
            // only catches a crash between creating a log and writing its marker file.
            self.remote_log_state(leader_epoch, &unlisted, &starts)
                .await?
        } else {
            unchanged
        };

        tiering
            .limits
            .on_disk(move || {
                partition
                    .lead_from_remote_state(leader_epoch, remote_log_state)
                    .map_err(TieringError::from)
            })
            .await?;

        self.schedule_round_in(0);
        Ok(())
    }

    async fn read_list(&mut self) -> Result<(), TieringError> {
        let tiering = self.tiering;
        timeout(
            LIST_TIMEOUT,
            tiering
                .tier
                .lists
                .ready(partition_key(&self.replica.partition)),
        )
        .await
        .map_err(|_| not_ready_error())?;
        let _turn = tiering.limits.elections.permit(MAX_SEARCHES).await;
        self.catch_up().await
    }

    /// Returns whether the segment list has records beyond a sole replica's log. Such logs are
    /// nearly always complete, so the wait for an unavailable list is bounded.
    async fn check_end(&mut self, leader_epoch: i32) -> Result<bool, TieringError> {
        // A restored disk snapshot either looks like an unclean shutdown, or lacks the leader epoch
        // of a later run. A normal restart skips only one (leaderless) epoch.
        let has_missed_a_run = self
            .log
            .latest_epoch()
            .is_none_or(|latest| latest < leader_epoch - 2);
        self.memory.may_be_rolled_back |=
            has_missed_a_run || self.tiering.replicas.log_dirs().previous_broker_epoch() < 0;

        let now_ms = self.now_ms();
        let since_ms = *self.memory.awaits_list_since_ms.get_or_insert(now_ms);
        if let Err(cause) = self.read_list().await {
            if !self.is_due(since_ms + LIST_TIMEOUT.as_millis() as u64) {
                return Err(cause);
            }

            let name = self.replica.partition.topic_partition();
            let effect = format!(
                "{name}: its only replica leads without comparing its end with the uploads"
            );
            self.tiering.warnings.warn_limited(
                &effect,
                &format!(
                    "{cause}; harmless unless the disk was restored from a snapshot, in which case \
                     stop the broker immediately"
                ),
            );
            return Ok(false);
        }

        let end = self.history.log_end_offset;

        // Segments that a restore has left out do not continue the log.
        let own_epoch = self
            .log
            .epoch_of(end - 1)
            .max(Some(leader_epoch - LEADER_EPOCH_BUMP + 1));
        let (last, deletion_end_offset) = self.view(|view| {
            (
                view.resume_point_for_empty_log(leader_epoch, &[]),
                view.list.deletion_end_offset(),
            )
        })?;
        let continues_log = |last: &SegmentMetadata| {
            last.end_offset >= end
                && last.leader_epochs.last().map(|&(epoch, _)| epoch) >= own_epoch
        };
        let is_short =
            deletion_end_offset > end || last.is_some_and(|(_, last)| continues_log(&last));

        if is_short {
            let log = Arc::clone(&self.log);
            self.tiering
                .limits
                .on_disk(move || log.set_lost_end(true))
                .await?;
        }

        Ok(is_short)
    }

    /// Returns complete remote segments not listed as finished, and the stored log start offsets.
    async fn search_store(&self) -> Result<(Vec<SegmentMetadata>, LogStarts), TieringError> {
        let tiering = self.tiering;
        let listings = async {
            let _turn = tiering.limits.searches.permit(MAX_SEARCHES).await;
            tiering
                .create_store_if_unused()
                .await
                .map_err(with_repair_hint)?;

            let listed = self.list_store().await.map_err(with_repair_hint)?;

            // Check ownership first, because a wrong bucket would look empty. The error includes
            // its own advice.
            tiering.check_store(false).await?;
            Ok::<_, TieringError>((
                listed,
                tiering
                    .log_starts(&self.replica.partition)
                    .await
                    .map_err(with_repair_hint)?,
            ))
        };

        // The timeout grows with each failure, so that very large partitions eventually succeed.
        let failures = self
            .memory
            .failures
            .get(&Step::Inherit)
            .map_or(0, |failure| failure.count);
        let max_wait = LIST_TIMEOUT * (1 << failures.saturating_sub(QUIET_FAILURES).min(6));
        let (mut listed, starts) = timeout(max_wait, listings)
            .await
            .map_err(|_| with_repair_hint("the store does not answer"))??;

        self.view(|view| {
            listed.retain(|segment| {
                segment.is_whole
                    && matches!(
                        view.list.state(segment.id),
                        None | Some(SegmentState::CopyStarted)
                    )
            })
        })?;

        if listed.is_empty() {
            return Ok((Vec::new(), starts));
        }

        let _turn = tiering.limits.searches.permit(MAX_SEARCHES).await;
        let (unlisted, unreadable) = self.read_manifests(&listed, false).await;
        unreadable.map_or(Ok((unlisted, starts)), |error| Err(with_repair_hint(error)))
    }

    /// Returns where a leader that may have lost records continues, according to the segment list,
    /// the `unlisted` segments in the store, and the stored log starts.
    async fn remote_log_state(
        &self,
        leader_epoch: i32,
        unlisted: &[SegmentMetadata],
        starts: &LogStarts,
    ) -> Result<RemoteLogState, TieringError> {
        let tiering = self.tiering;
        let history = &self.history;
        let name = self.replica.partition.topic_partition();

        if let Some(later) = unlisted.iter().find(|segment| {
            segment
                .leader_epochs
                .last()
                .is_some_and(|&(epoch, _)| epoch >= leader_epoch)
        }) {
            return Err(format!(
                "the store has offset {} from a leader that the controller does not know yet; if \
                 that was set back, use ottla restore",
                later.end_offset
            )
            .into());
        }

        let restored_end = tiering
            .restored_end(partition_key(&self.replica.partition))
            .await
            .map_err(with_repair_hint)?;
        let list = self
            .view(|view| view.list.with_stored_segments(unlisted))?
            .trimmed_to(restored_end);
        let view = view(&list, history);
        let has_records = history.log_start_offset < history.log_end_offset;

        if let Some((first, segment)) = view
            .resume_point_for_empty_log(leader_epoch, &[])
            .filter(|(_, last)| !starts.is_segment_superseded(last))
        {
            let _turn = tiering.limits.searches.permit(MAX_SEARCHES).await;
            let end = tiering
                .tier
                .download_end(&segment)
                .await
                .map_err(with_repair_hint)?;
            let epochs = end.epochs().map_err(with_repair_hint)?;

            // A non-empty log keeps its own start offset, because the segment list may lack old
            // segments.
            let start = if has_records {
                history.log_start_offset
            } else {
                first
            };
            let start = epochs
                .first()
                .map_or(start, |&(_, known)| start.max(known))
                .max(starts.of(&epochs));

            if start < end.next_offset
                && self
                    .is_contained_up_to(view, &segment, &epochs, start)
                    .await
                    .map_err(with_repair_hint)?
            {
                tracing::warn!(
                    "{name}: this replica was elected without its last records, so it continues \
                     after the offsets {start} to {} in the store; any later records are lost",
                    segment.end_offset
                );
                let markers = self
                    .markers_after(&segment, leader_epoch)
                    .await
                    .map_err(with_repair_hint)?;
                return Ok(RemoteLogState {
                    log_start_offset: start,
                    end: Some((end, markers)),
                });
            }

            if start >= end.next_offset.max(history.log_end_offset) {
                return Ok(self.without_records(start));
            }
        }

        // An Apache Kafka leader stores no log start, so infer it from the deleted segments.
        let deletion_end_offset = if has_records {
            0
        } else {
            list.deletion_end_offset()
        };
        Ok(self.without_records(starts.of(&history.epochs).max(deletion_end_offset)))
    }

    fn without_records(&self, log_start_offset: i64) -> RemoteLogState {
        if log_start_offset > self.history.log_end_offset {
            tracing::warn!(
                "{}: this replica was elected without its last records, and those before offset \
                 {log_start_offset} were deleted, so it continues there; any later records are \
                 lost",
                self.replica.partition.topic_partition()
            );
        }
        RemoteLogState {
            log_start_offset,
            end: None,
        }
    }

    /// Rebuilds the lost markers of transactions that are open at a segment's end. They completed
    /// before the upload, so coordinators will not resend them, and a later marker would apply
    /// instead.
    async fn markers_after(
        &self,
        segment: &SegmentMetadata,
        leader_epoch: i32,
    ) -> Result<Vec<u8>, TieringError> {
        let open = self.tiering.storage().open_txns_after(segment).await?;
        let mut markers = Vec::new();

        for (offset, txn) in (segment.end_offset + 1..).zip(open) {
            markers.extend_from_slice(&txn.marker(
                offset,
                leader_epoch,
                self.tiering.clock.now_ms(),
            )?);
            let outcome = match txn.is_aborted {
                Some(true) => "stays aborted",
                Some(false) => "stays committed, but may lack its last records",
                None => "is aborted, because the store does not say how it ended",
            };
            let name = self.replica.partition.topic_partition();
            let id = txn.producer_id;
            let first = txn.first_offset;
            tracing::warn!("{name}: the transaction of producer {id} at offset {first} {outcome}");
        }

        Ok(markers)
    }

    /// Returns whether the remote log ending with `last` extends the local log, and so can replace
    /// it from `start`. Fails if it does but some local records are missing from the store.
    async fn is_contained_up_to(
        &self,
        view: ReplicaView<'_>,
        last: &SegmentMetadata,
        epochs: &[(i32, i64)],
        start: i64,
    ) -> Result<bool, TieringError> {
        let first = view.local_log_start_offset.max(start);
        let end = view.log_end_offset;
        if first >= end {
            return Ok(last.end_offset + 1 >= end);
        }

        let last_epoch = epochs
            .iter()
            .rfind(|(_, start)| *start < end)
            .map(|(epoch, _)| *epoch);
        if last.end_offset < end || self.log.epoch_of(end - 1) != last_epoch {
            return Ok(false);
        }

        let first = ReplicaView {
            log_start_offset: first,
            local_log_start_offset: end,
            ..view
        }
        .proven_log_start_offset()
        .unwrap_or(first);

        let missing_offsets_error = || {
            format!(
                "the store has offsets up to {}, but lacks some from {first} to {}",
                last.end_offset,
                end - 1
            )
        };

        let spans = view
            .spans_covering(first..end)
            .ok_or_else(missing_offsets_error)?;
        let (_, outcome) = self.tiering.confirm(&spans).await;
        outcome.map_err(TieringError::from).map(|()| true)
    }
}
