//! Synchronizes a leader's log start offset with the one in the store. The higher one wins.

use super::{MAX_SEARCHES, TieringRound};
use crate::TieringError;

impl TieringRound<'_> {
    pub(super) async fn sync_log_start(&mut self) -> Result<(), TieringError> {
        if !self.memory.has_learned_start {
            self.memory.has_learned_start = self.learn_log_start().await?;
            self.memory.may_be_rolled_back &= !self.memory.has_learned_start;
        }
        // The stored log start may lag after a failed DeleteRecords or an Apache Kafka leader.
        let start = self.history.log_start_offset;
        if start > self.memory.stored_start && self.view(|view| view.list.begins_before(start))? {
            self.store_log_start(start).await?;
        }
        Ok(())
    }

    /// Applies the deletions that an out-of-sync leader missed. Returns whether it has caught up.
    async fn learn_log_start(&mut self) -> Result<bool, TieringError> {
        let tiering = self.tiering;
        let replica = self.replica;
        if !self.memory.may_be_rolled_back
            && (!replica.partition.may_have_missed_start()
                || self.view(|view| view.list.topic().is_empty())?)
        {
            return Ok(true);
        }

        let permit = tiering.limits.searches.permit(MAX_SEARCHES).await;
        tiering.create_store_if_unused().await?;

        let mut stored_start = tiering
            .log_starts(&replica.partition)
            .await?
            .of(&self.history.epochs);
        if stored_start > self.history.log_start_offset {
            tiering.check_store(false).await?;
            // Re-read the start offset: it may have come from another cluster and been reverted by
            // a takeover.
            stored_start = tiering
                .log_starts(&replica.partition)
                .await?
                .of(&self.history.epochs);
        }

        drop(permit);
        if stored_start > self.history.log_start_offset {
            self.raise_log_start(
                stored_start.min(self.log.high_watermark()),
                "an earlier leader's deletion",
            )
            .await?;
        }

        let has_caught_up = stored_start <= self.history.log_start_offset;
        if !has_caught_up {
            self.schedule_round_in(tiering.interval().as_millis() as u64);
        }

        Ok(has_caught_up)
    }

    pub(super) async fn store_log_start(&mut self, offset: i64) -> Result<(), TieringError> {
        if offset > self.memory.stored_start {
            let tiering = self.tiering;
            let _turn = tiering.limits.searches.permit(MAX_SEARCHES).await;
            tiering
                .store_log_start(&self.replica.partition, offset)
                .await?;
            self.memory.stored_start = offset;
        }
        Ok(())
    }
}
