//! Repairs a stored state when its leader loads it, after a power cut or an unclean election has
//! removed the tail of a log. Old records may be delivered again, but no new one is skipped.
//!
//! - If the topic's log lost offsets that the state covers, the group continues from where the log
//!   was cut, or from its first unfinished record if that is earlier.
//! - If the state of an assigned partition is missing, the group starts at the log start offset,
//!   because nobody knows where it was.
//!
//! Differs: in Kafka, the group skips the records that reuse the lost offsets, and never reads a
//! partition whose state is missing.

use ottla_coordinator::share::ReadState;
use ottla_coordinator::share::batches::delivery_state::is_terminal;
use ottla_log::storage::log::Log;
use ottla_wire::protocol::error_code::ErrorCode;

use super::{LoadedShare, ShareError};
use crate::coordinators::share_persister::SharePersister;

/// Returns a state that fits the log, and its log epoch.
pub(super) async fn read_and_repair(
    persister: &SharePersister,
    loaded: &LoadedShare,
    leader_epoch: i32,
) -> Result<(ReadState, Option<i32>), ShareError> {
    let key = &loaded.key;
    let stored = persister.read(key, leader_epoch).await;
    let log = loaded.partition.leader_log(-1)?;

    let (state_epoch, start_offset, reason) = match stored {
        Ok((state, log_epoch)) => {
            let Some(cut_offset) = first_lost_offset(&log, &state, log_epoch) else {
                return Ok((state, log_epoch));
            };
            let state_epoch = state.state_epoch.saturating_add(1);
            let start_offset = first_unfinished_offset(&state).min(cut_offset);
            (state_epoch, start_offset, "the log has lost its tail")
        }
        // Epoch 0 is fenced if the group coordinator has initialized the state meanwhile.
        Err(error)
            if error.code == ErrorCode::InvalidRequest && persister.is_assigned(key).await =>
        {
            (0, log.log_start_offset(), "its state was lost")
        }
        Err(error) => return Err(error.into()),
    };

    persister.initialize(key, state_epoch, start_offset).await?;
    tracing::warn!(
        "share group {} reads {} again from offset {start_offset}, because {reason}",
        key.group_id,
        loaded.partition.topic_partition()
    );
    Ok(persister.read(key, leader_epoch).await?)
}

/// Returns the start offset, after the records that the last write has completed.
fn first_unfinished_offset(state: &ReadState) -> i64 {
    let mut offset = state.start_offset;
    for batch in &state.state_batches {
        if batch.first_offset == offset && is_terminal(batch.delivery_state) {
            offset = batch.last_offset.saturating_add(1);
        }
    }
    offset
}

/// Returns the offset at which the log was cut, if `state` covers offsets from there on.
fn first_lost_offset(log: &Log, state: &ReadState, log_epoch: Option<i32>) -> Option<i64> {
    let last_batch = state.state_batches.last();
    let state_end = last_batch.map_or(state.start_offset, |batch| {
        batch.last_offset.saturating_add(1)
    });

    // A log is cut only between epochs. Within one, only a reset leads beyond its end.
    let previous_epoch = log.latest_epoch()? - 1;
    let epoch = match log_epoch {
        Some(epoch) if epoch <= previous_epoch => epoch,
        None if state_end > log.log_end_offset() => previous_epoch,
        _ => return None,
    };

    let (_, epoch_end) = log.end_offset_for_epoch(epoch)?;
    (epoch_end < state_end).then_some(epoch_end)
}
