//! Has a replica that was elected with an empty log, or one that has lost its end, continue after the
//! records in the store.
//!
//! Differs: in Kafka it gives their offsets out again, and then deletes all remote segments.

use std::sync::Arc;
use std::time::Duration;

use ottla_remote::SegmentMetadata;
use ottla_remote::backup::plan::is_restored;
use ottla_remote::records::SegmentState;
use tokio::time::timeout;

use super::{Round, SEARCHES};
use crate::broker::tiering::lists::not_ready;
use crate::broker::tiering::{key_of, text};

/// A list that takes longer counts as a failure, so that the operator hears of it.
const LIST_PATIENCE: Duration = Duration::from_secs(10);

fn advice(error: impl std::fmt::Display) -> String {
    format!("{error}; mend the store, or give its records up by switching the topic's tiering off")
}

impl Round<'_> {
    pub(super) async fn inherit(&mut self) -> Result<(), String> {
        // The metadata here is about to follow the partition's, which wakes this task.
        let Some(leader_epoch) = self.role.leader_epoch else { return Ok(()) };
        let (tiering, partition) = (self.tiering, Arc::clone(&self.replica.partition));
        timeout(LIST_PATIENCE, tiering.tier.lists.ready(key_of(&partition))).await.map_err(|_| not_ready())?;
        let turn = tiering.limits.elections.turn(SEARCHES).await;
        self.catch_up().await?;
        drop(turn);
        let stored = if self.history.log_end_offset == 0 { self.unlisted_segments().await.map_err(advice)? } else { Vec::new() };
        let mut remote = None;
        if let Some((start, segment)) = self.view(|view| view.inheritance(leader_epoch, &stored))?
            && self.is_contained_up_to(&segment).await?
        {
            let _turn = tiering.limits.searches.turn(SEARCHES).await;
            let end = tiering.tier.download_end(&segment).await.map_err(advice)?;
            // A list that lacks old segments must not raise the start of a log that knows it.
            let start = if self.history.log_start_offset < self.history.log_end_offset { self.history.log_start_offset } else { start };
            let start = end.epochs()?.first().map_or(start, |&(_, known)| start.max(known));
            tracing::warn!(
                "{}: this replica was elected without its last records, so it continues after the offsets {start} to {} in the store; \
                 any later records are lost",
                partition.topic_partition(),
                segment.end_offset
            );
            // Their coordinators have ended them before the upload, and send no marker again. A producer's
            // next marker would decide in place of the lost one.
            let (open, mut markers) = (tiering.storage().open_after(&segment).await.map_err(advice)?, Vec::new());
            for (offset, txn) in (end.next_offset..).zip(open) {
                markers.extend_from_slice(&txn.marker(offset, leader_epoch, tiering.clock.now_ms()).map_err(text)?);
                let outcome = match txn.is_aborted {
                    Some(true) => "stays aborted",
                    Some(false) => "stays committed, but may lack its last records",
                    None => "is aborted, because the store does not say how it ended",
                };
                let (name, id, first) = (partition.topic_partition(), txn.producer_id, txn.first_offset);
                tracing::warn!("{name}: the transaction of producer {id} at offset {first} {outcome}");
            }
            remote = Some((start, end, markers));
        }
        tiering.limits.on_disk(move || partition.lead_after(leader_epoch, remote).map_err(|code| text(code.message()))).await?;
        self.again_in(0);
        Ok(())
    }

    /// Returns whether the history that ends with `last` has all records of this log, and so can replace it.
    async fn is_contained_up_to(&self, last: &SegmentMetadata) -> Result<bool, String> {
        let (first, end) = (self.history.local_log_start_offset, self.history.log_end_offset);
        if first == end {
            return Ok(last.end_offset + 1 >= end);
        }
        let Some(spans) = self.view(|view| view.covering(first..end))?.filter(|_| last.end_offset >= end) else { return Ok(false) };
        self.confirm(&spans).await.1.map_err(text)?;
        let epochs = self.tiering.storage().leader_epochs(last).await.map_err(text)?;
        Ok(epochs.iter().rfind(|(_, start)| *start < end).is_none_or(|(epoch, _)| self.log.epoch_of(end - 1) == Some(*epoch)))
    }

    /// Returns the whole segments that the list lacks. It may have been on the lost disk too, and a
    /// restored cluster begins without one.
    async fn unlisted_segments(&self) -> Result<Vec<SegmentMetadata>, String> {
        let (tiering, mut has_segments) = (self.tiering, false);
        tiering.tier.lists.each(&mut |_, _| has_segments = true);
        // A broker that has stopped cleanly still has its disks.
        if has_segments && tiering.replicas.log_dirs().previous_broker_epoch() >= 0 && !is_restored(&tiering.replicas.image()) {
            return Ok(Vec::new());
        }
        let listed = timeout(LIST_PATIENCE, self.list_store()).await.unwrap_or_else(|_| Err("the store does not answer".to_owned()));
        let mut listed = match listed {
            Ok(listed) => listed,
            // An outage must not stop the partitions that never had a record.
            Err(_) if has_segments => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        self.view(|view| listed.retain(|it| it.is_whole && matches!(view.list.state(it.id), None | Some(SegmentState::CopyStarted))))?;
        // Unfinished uploads alone do not show a loss.
        if self.view(|view| listed.iter().all(|it| view.list.state(it.id).is_some()))? {
            return Ok(Vec::new());
        }
        let _turn = tiering.limits.searches.turn(SEARCHES).await;
        let (stored, unreadable) = self.read_manifests(&listed).await;
        unreadable.map_or(Ok(stored), |error| Err(text(error)))
    }
}
