//! Repairs gaps in the remote segment list from the manifests in the store. This is needed after
//! `__remote_log_metadata` was lost or truncated, and after a restore.
//!
//! Differs: Kafka advances the log start past the missing segments.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_server_common::concurrent::run_concurrently;
use ottla_tiered_storage::list::ReplicaView;
use ottla_tiered_storage::records::SegmentState;
use ottla_tiered_storage::{ListedSegment, RemoteError, SegmentMetadata};
use ottla_wire::common::uuid::Uuid;

use super::{MAX_SEARCHES, TieringRound};
use crate::{MAX_SEGMENTS_PER_BATCH, TieringError};

impl TieringRound<'_> {
    /// Fills the holes in the segment list with segments from the store. Fails if a hole remains.
    pub(super) async fn repair_list(&mut self) -> Result<(), TieringError> {
        if self.trusted(|view| view.holes().is_empty())? {
            return self.check_local_gaps().await;
        }

        let tiering = self.tiering;
        let name = self.replica.partition.topic_partition();
        let permit = tiering.limits.searches.permit(MAX_SEARCHES).await;
        self.catch_up().await?;
        let Some(last) = self.trusted(|view| view.holes().pop())? else {
            return Ok(());
        };

        let mut listed = self.list_store().await?;
        let in_store = listed.iter().map(|segment| segment.id).collect();
        listed.retain(|segment| segment.is_whole && segment.start_offset < last.end);
        self.view(|view| {
            listed.retain(|segment| view.list.state(segment.id) != Some(SegmentState::CopyFinished))
        })?;

        let (stored, unreadable) = self.read_manifests(&listed, true).await;
        drop(permit);
        let events = self.trusted(|view| view.repair_events(&stored))?;
        let count = events
            .iter()
            .filter(|event| event.state == SegmentState::CopyFinished)
            .count();
        tiering.write(events).await?;

        if count > 0 {
            tracing::info!(
                "{name}: added {count} segments of the store to the list of remote segments"
            );
            self.plan_sweep();
        }

        self.note_deleted_duplicates(&in_store).await?;
        self.look()?;
        if let Some(offset) = self
            .view(|view| view.proven_log_start_offset())?
            .filter(|_| unreadable.is_none())
        {
            tiering.check_store(false).await?;
            self.raise_log_start(offset, "an earlier leader's deletion")
                .await?;
        }

        let Some(hole) = self.trusted(|view| view.holes().pop())? else {
            return Ok(());
        };
        if !self.history.is_complete()
            && self.view(|view| {
                view.list
                    .segments()
                    .any(|segment| hole.contains(&segment.end_offset))
            })?
        {
            return Err(
                "the log's old leader epochs are missing and not yet recovered from the remote \
                 store"
                    .into(),
            );
        }

        let first = hole.start;
        let end = hole.end;
        let store = tiering.storage().bucket();
        Err(unreadable.map(TieringError::from).unwrap_or_else(|| {
            format!(
                "{store} lacks the offsets {first} to {} of {name}; check the bucket and prefix, \
                 bring the objects back, or give up all before offset {end} with \
                 kafka-delete-records",
                end - 1
            )
            .into()
        }))
    }

    /// A truncated list may have lost the deletion of a segment that another one has replaced.
    /// Marks such segments missing, so that they leave the list and reads go to their replacements.
    pub(super) async fn note_deleted_duplicates(
        &mut self,
        in_store: &BTreeSet<Uuid>,
    ) -> Result<(), TieringError> {
        for segment in self.trusted(|view| view.absent_duplicates(in_store))? {
            // The listing may be incomplete, or older than the upload.
            match self.tiering.storage().confirm(&segment).await {
                Err(RemoteError::Missing { .. }) => {}
                Err(error @ RemoteError::Unavailable(_)) => return Err(error.into()),
                _ => continue,
            }

            // A segment with records that no other one has stays listed, as its objects may return.
            let without = [&self.memory.missing[..], &[segment.id]].concat();
            let replacements = self.view(|view| {
                let others = ReplicaView {
                    without: &without,
                    ..view
                };
                others.replacements(&segment)
            })?;
            if replacements.is_some() {
                self.memory.missing = without;
                self.schedule_round_in(0);
            }
        }

        Ok(())
    }

    /// Returns the segments whose manifests can be read, and the last failure. With
    /// `only_complete`, their other objects must exist too.
    pub(super) async fn read_manifests(
        &self,
        listed: &[ListedSegment],
        only_complete: bool,
    ) -> (Vec<SegmentMetadata>, Option<RemoteError>) {
        let storage = self.tiering.storage();
        let mut stored = Vec::new();
        let mut unreadable = None;
        for batch in listed.chunks(MAX_SEGMENTS_PER_BATCH) {
            let describe = |at: usize| async move {
                if only_complete {
                    storage.describe_complete(&batch[at]).await
                } else {
                    storage.describe(&batch[at]).await
                }
            };

            for result in run_concurrently((0..batch.len()).collect(), describe).await {
                match result {
                    Ok(segment) => stored.push(segment),
                    Err(error) => unreadable = Some(error),
                }
            }

            if matches!(unreadable, Some(RemoteError::Unavailable(_))) {
                break;
            }
        }

        (stored, unreadable)
    }

    /// Checks local offset gaps, where readers wait because a lost segment looks like compaction.
    /// If the store has records in a gap, the local segments before it are dropped.
    async fn check_local_gaps(&mut self) -> Result<(), TieringError> {
        if !self.log.has_unchecked_gaps()
            || self.highest_remote_offset < self.history.local_log_start_offset
        {
            self.log.mark_gaps_checked();
            return Ok(());
        }

        let tiering = self.tiering;
        let log = Arc::clone(&self.log);
        let mut gaps = tiering
            .limits
            .on_disk(move || log.unexplained_gaps())
            .await?;

        while let Some(std::ops::Range { start, end }) = gaps.pop() {
            let spans = self
                .trusted(|view| view.spans_covering(self.history.local_log_start_offset..end))?
                .unwrap_or_default();
            let Some(at) = spans.iter().position(|span| span.end_offset >= start) else {
                continue;
            };

            let stored = tiering
                .storage()
                .read(&spans[at].segment, start, end, 1, true)
                .await?;

            if stored.is_some_and(|batches| !batches.records.is_empty()) {
                tiering.check_store(false).await?;
                tiering.confirm(&spans).await.1?;
                let log = Arc::clone(&self.log);
                tiering
                    .limits
                    .on_disk(move || log.delete_local_before(end))
                    .await?;

                let name = self.replica.partition.topic_partition();
                tracing::error!(
                    "{name}: the disk lacks the offsets {start} to {}; from now on readers get \
                     them from the store",
                    end - 1
                );
                break;
            }
        }

        self.log.mark_gaps_checked();
        self.look()
    }

    pub(super) async fn list_store(&self) -> Result<Vec<ListedSegment>, TieringError> {
        let partition = &self.replica.partition;
        let name = self.replica.partition.topic_partition();
        self.tiering
            .storage()
            .list_partition(&name.topic, partition.topic_id(), name.partition)
            .await
            .map_err(TieringError::from)
    }
}
