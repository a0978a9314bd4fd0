//! Retention across local and remote storage. The leader advances the log start offset, and later
//! deletes obsolete remote segments. Source: `RLMExpirationTask`.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_tiered_storage::SegmentMetadata;
use ottla_tiered_storage::backup::plan::is_restored;
use ottla_tiered_storage::list::{DeletableSegment, Retention};
use ottla_tiered_storage::records::SegmentState;
use ottla_wire::common::uuid::Uuid;

use super::{MAX_SEARCHES, Step, TieringRound};
use crate::{MAX_SEGMENTS_PER_BATCH, TieringError};

/// Kafka's default interval between retention checks of remote segments.
const MAX_EXPIRY_DELAY_MS: i64 = 30_000;

impl TieringRound<'_> {
    /// Raises the log start offset past the records that retention no longer keeps.
    pub(super) async fn expire(&mut self) -> Result<(), TieringError> {
        if self.retention_start_offset().await? > self.history.log_start_offset {
            // Refresh the metadata first: retention may have been increased while this broker was
            // paused.
            self.tiering.catch_up_with_controller().await?;
            let offset = self.retention_start_offset().await?;
            // Retention frees the disk, so it continues during a store outage.
            let is_failing = self.memory.failures.contains_key(&Step::Start);
            if offset > self.history.log_start_offset
                && (is_failing || self.store_log_start(offset).await.is_err())
            {
                self.schedule_round_in(0);
            }
            self.raise_log_start(offset, "retention").await?;
        }
        Ok(())
    }

    /// Returns the log start offset that retention calls for, and schedules a round for the next
    /// expiry.
    async fn retention_start_offset(&mut self) -> Result<i64, TieringError> {
        let config = self.log.config();
        if !config.cleanup_policy.delete {
            if config.cleanup_policy.compact
                && !self
                    .tiering
                    .replicas
                    .is_draining(self.log.topic_partition())
            {
                return Err(
                    "the brokers' default cleanup.policy is compact, which tiering forbids; set \
                     delete on the topic"
                        .into(),
                );
            }
            return Ok(self.history.log_start_offset);
        }

        if config.retention_bytes >= 0 {
            self.list_local_segments().await?;
        }

        let local: Vec<(i64, u64)> = self
            .local
            .iter()
            .map(|segment| (segment.base_offset, segment.size_bytes))
            .collect();
        let retention = Retention {
            ms: config.retention_ms,
            bytes: config.retention_bytes,
        };
        let now_ms = self.tiering.clock.now_ms();

        // All partitions expire at the same instants, so that their log starts share an object.
        let step_ms = (self.tiering.interval().as_millis() as i64).clamp(1, MAX_EXPIRY_DELAY_MS);
        let expiry = self.view(|view| view.expiry(retention, &local, now_ms - now_ms % step_ms))?;
        if let Some(next_ms) = expiry.next_ms {
            self.schedule_round_in(
                (next_ms.saturating_add(step_ms - 1) / step_ms * step_ms).abs_diff(now_ms),
            );
        }

        Ok(expiry.log_start_offset.min(self.history.last_stable_offset))
    }

    /// Raises the log start to `offset` if this replica leads and its log starts lower. `reason` is
    /// for the log message.
    pub(super) async fn raise_log_start(
        &mut self,
        offset: i64,
        reason: &str,
    ) -> Result<(), TieringError> {
        let Some(leader_epoch) = self
            .role
            .leader_epoch
            .filter(|_| offset > self.history.log_start_offset)
        else {
            return Ok(());
        };

        let partition = Arc::clone(&self.replica.partition);
        self.tiering
            .limits
            .on_disk(move || {
                partition
                    .expire_before(leader_epoch, offset)
                    .map_err(TieringError::from)
            })
            .await?;

        tracing::info!(
            "{}: the log now starts at offset {offset}, because of {reason}",
            self.replica.partition.topic_partition()
        );
        self.look()
    }

    /// Deletes a batch of obsolete remote segments whose grace period has passed.
    pub(super) async fn delete(&mut self) -> Result<(), TieringError> {
        let garbage = self.garbage()?;
        let mut ids = self.past_grace_time(&garbage)?;
        let is_listed = |id: &Uuid| !matches!(self.view(|view| view.list.state(*id)), Ok(None));
        let [abandoned, missing]: [Vec<Uuid>; 2] = [&self.memory.abandoned, &self.memory.missing]
            .map(|ids| ids.iter().copied().filter(is_listed).collect());
        self.memory.abandoned = abandoned;
        self.memory.missing = missing;

        // Another leader may have found an abandoned upload complete, and marked it finished.
        let is_unfinished = |id: &Uuid| {
            let state = self.view(|view| view.list.state(*id));
            matches!(state, Ok(Some(SegmentState::CopyStarted)))
        };
        ids.extend(self.memory.abandoned.iter().copied().filter(is_unfinished));

        for id in self.memory.missing.clone() {
            if let Some(segment) = self.view(|view| view.list.segment(id))?
                && self.is_replaced(&segment).await?
            {
                ids.push(id);
            }
        }

        let mut segments: Vec<SegmentMetadata> = self.view(|view| {
            ids.iter()
                .take(MAX_SEGMENTS_PER_BATCH)
                .filter_map(|id| view.list.segment(*id))
                .collect()
        })?;
        segments.sort_by_key(|segment| (segment.end_offset, segment.id));
        segments.dedup_by_key(|segment| segment.id);
        if segments.is_empty() {
            return Ok(());
        }

        let start = self.history.log_start_offset;
        let below_start = segments.partition_point(|segment| segment.end_offset < start);
        if below_start > 0 && self.role.is_tiered {
            // Store the log start offset first. Once the segments are deleted, nothing else records
            // it.
            self.store_log_start(start).await?;
        } else if below_start > 0 {
            segments.truncate(below_start);
        } else {
            self.check_no_replica_is_draining().await?;
        }

        self.plan_sweep();
        self.tiering.delete(&segments, &|| self.has_role()).await
    }

    /// After tiering is disabled, fails while another replica still depends on remote segments.
    /// This includes out-of-sync replicas, which can join the ISR before they finish backfilling.
    async fn check_no_replica_is_draining(&self) -> Result<(), TieringError> {
        let tiering = self.tiering;
        let partition = &self.replica.partition;
        let replicas = if self.role.is_tiered {
            Vec::new()
        } else {
            partition.registration().replicas.clone()
        };

        for id in replicas.into_iter().filter(|id| *id != tiering.broker_id()) {
            let offsets = tiering
                .replicas
                .fetch_peer_offsets(id, partition.topic_partition())
                .await;
            if offsets
                .map_err(|problem| format!("another replica may still need them, and {problem}"))?
                .relies_on_store
            {
                return Err(format!(
                    "broker {id} needs the segments until it has copied their records"
                )
                .into());
            }
        }

        Ok(())
    }

    /// Returns the segments that this replica may delete, none unless it leads, and updates the
    /// delete lag in its status.
    fn garbage(&self) -> Result<Vec<DeletableSegment>, TieringError> {
        // With an incomplete epoch history, the log's segments cannot be distinguished from
        // diverged ones.
        let Some(leader_epoch) = self
            .role
            .leader_epoch
            .filter(|_| self.history.is_complete())
        else {
            return Ok(Vec::new());
        };
        let garbage = self.trusted(|view| view.garbage(leader_epoch, self.role.is_tiered))?;
        let mut status = self.replica.status.lock();
        status.delete_lag_segments = garbage.len() as u64;
        status.delete_lag_bytes = garbage.iter().map(|segment| segment.size_bytes).sum();
        Ok(garbage)
    }

    /// Returns segments whose grace period has ended. It starts once the ISR's log start is past
    /// them.
    fn past_grace_time(&mut self, garbage: &[DeletableSegment]) -> Result<Vec<Uuid>, TieringError> {
        let isr_log_start = self.replica.partition.isr_log_start_offset()?;
        let delay_ms = self.tiering.setting("remote.log.delete.delay.ms");
        let now_ms = self.now_ms();
        let mut since_ms = BTreeMap::new();
        let mut due = Vec::new();

        for segment in garbage {
            if isr_log_start < self.history.log_start_offset.min(segment.end_offset + 1) {
                self.schedule_round_in(self.tiering.interval().as_millis() as u64);
                continue;
            }

            let since = self
                .memory
                .obsolete_since_ms
                .get(&segment.id)
                .copied()
                .unwrap_or(now_ms);
            since_ms.insert(segment.id, since);

            if segment.state == SegmentState::DeleteStarted
                || self.is_due(since.saturating_add(delay_ms))
            {
                due.push(segment.id);
            }
        }

        self.memory.obsolete_since_ms = since_ms;
        Ok(due)
    }

    /// Returns whether other remote segments cover everything that the log needs from this one.
    async fn is_replaced(&self, segment: &SegmentMetadata) -> Result<bool, TieringError> {
        let known_start = self.replica.partition.isr_log_start_offset()?;
        let is_known = known_start >= self.history.log_start_offset.min(segment.end_offset + 1);
        let Some(others) = self
            .trusted(|view| view.replacements(segment))?
            .filter(|_| is_known)
        else {
            return Ok(false);
        };
        Ok(self.tiering.confirm(&others).await.1.is_ok())
    }

    /// A truncated segment list may reference a segment that another leader deleted, but not its
    /// replacement `unlisted`. Marks the deleted segment missing, so the replacement fills the gap.
    async fn note_missing_replacement(
        &mut self,
        unlisted: &SegmentMetadata,
    ) -> Result<(), TieringError> {
        let spans = self
            .trusted(|view| view.replacements(unlisted))?
            .unwrap_or_default();
        if let (confirmed_count, Err(ottla_tiered_storage::RemoteError::Missing { .. })) =
            self.tiering.confirm(&spans).await
        {
            self.memory.missing.push(spans[confirmed_count].segment.id);
            self.schedule_round_in(0);
        }
        Ok(())
    }

    async fn relist_if_foreign(&self, segment: &SegmentMetadata) -> Result<(), TieringError> {
        let Some(leader_epoch) = self
            .role
            .leader_epoch
            .filter(|_| self.history.is_complete())
        else {
            return Ok(());
        };
        let events = self.trusted(|view| view.re_register_events(leader_epoch, segment))?;
        self.tiering.write(events).await
    }

    /// Deletes orphaned objects that are not in the segment list, such as a former leader's late
    /// uploads.
    pub(super) async fn sweep(&mut self) -> Result<(), TieringError> {
        let (abandoned_uploads, had_segments) =
            self.view(|view| (view.list.abandoned_uploads(), !view.list.topic().is_empty()))?;

        // A restored cluster's segment list omits segments that expired before the restore.
        let had_segments = had_segments
            || (self.history.log_start_offset > 0 && is_restored(&self.tiering.replicas.image()));

        // Sweep after a role change: the previous leader may not have, and the list may have lost
        // entries.
        if abandoned_uploads != self.memory.swept_uploads
            || (had_segments && self.memory.swept_as != Some(self.role))
        {
            self.plan_sweep();
        }

        let (tiering, Some(since_ms)) = (self.tiering, self.memory.unswept_since_ms) else {
            return Ok(());
        };
        if !self.is_due(since_ms.saturating_add(tiering.setting("remote.log.sweep.interval.ms"))) {
            return Ok(());
        }

        let _turn = tiering.limits.searches.permit(MAX_SEARCHES).await;

        // List the store first: uploads are recorded before they start, so none is mistaken for an
        // orphan.
        let mut unlisted = self.list_store().await?;
        self.catch_up().await?;
        let in_store = unlisted.iter().map(|listed| listed.id).collect();
        self.note_deleted_duplicates(&in_store).await?;

        let has_holes = self.view(|view| {
            unlisted.retain(|listed| view.list.state(listed.id).is_none());
            !view.holes().is_empty()
        })?;
        let oldest_kept_ms = tiering
            .clock
            .now_ms()
            .saturating_sub_unsigned(tiering.setting("remote.log.delete.delay.ms"));
        let mut leftovers = Vec::new();
        let mut needs_another_sweep = false;

        for listed in unlisted {
            if has_holes || listed.modified_ms > oldest_kept_ms {
                needs_another_sweep = true;
                continue;
            }

            let described = if listed.is_whole && self.role.is_tiered {
                Some(tiering.storage().describe(&listed).await)
            } else {
                None
            };

            let is_leftover = match described {
                Some(Ok(segment)) => {
                    self.relist_if_foreign(&segment).await?;
                    let is_replaced = self.is_replaced(&segment).await?;
                    if !is_replaced {
                        self.note_missing_replacement(&segment).await?;
                    }
                    is_replaced
                }
                Some(Err(error @ ottla_tiered_storage::RemoteError::Unavailable(_))) => {
                    return Err(error.into());
                }
                Some(Err(_)) => listed.start_offset < self.history.log_start_offset,
                None => true,
            };
            needs_another_sweep |= !is_leftover;
            leftovers.extend(is_leftover.then_some(listed));
        }

        if !leftovers.is_empty() {
            self.check_no_replica_is_draining().await?;
        }

        tiering
            .delete_unlisted(&leftovers, &|| self.has_role())
            .await?;

        // The last upload may have been abandoned just now, so sweep once more.
        needs_another_sweep |= self.memory.swept_uploads != abandoned_uploads;
        self.memory.swept_uploads = abandoned_uploads;
        self.memory.unswept_since_ms = needs_another_sweep.then(|| self.now_ms());
        self.memory.swept_as = Some(self.role);
        self.schedule_round_in(0);
        Ok(())
    }
}
