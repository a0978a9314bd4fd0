//! Pure follower logic: fetch position, truncation and backoff. Source: `AbstractFetcherThread`.

use ottla_wire::protocol::batch::Batches;

/// The position of a follower's log, as sent in its fetch requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The follower's log end offset.
    pub fetch_offset: i64,
    /// The log's latest epoch, or -1. The leader uses it to detect divergence.
    pub last_fetched_epoch: i32,
    pub log_start_offset: i64,
}

/// A leader epoch and its end offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: i32,
    pub end_offset: i64,
}

/// Returns a diverged follower's truncation offset. `leader` is the diverging epoch from the
/// leader's response. `own` is the follower's largest epoch that does not exceed it.
///
/// If the follower lacks the leader's epoch, the logs may have diverged earlier, which the next
/// fetch detects. Source: `AbstractFetcherThread.getOffsetTruncationState`.
pub fn truncation_offset(leader: EpochEnd, own: Option<EpochEnd>, log_end_offset: i64) -> i64 {
    let offset = match own {
        Some(own) if own.epoch == leader.epoch => own.end_offset.min(leader.end_offset),
        Some(own) => own.end_offset,
        None => leader.end_offset,
    };
    offset.min(log_end_offset)
}

/// How a follower recovers when its fetch offset is out of the leader's range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Restart {
    /// The leader's log is shorter after an unclean election.
    TruncateTo(i64),
    /// Restart at the leader's log start offset, which is past the end of the follower's log.
    StartAt(i64),
    /// The fetch offset is back in the leader's range, so retry the fetch.
    Continue,
}

/// Chooses the out-of-range recovery. Source: `AbstractFetcherThread.fetchOffsetAndTruncate`.
pub fn restart(log_end_offset: i64, leader_start_offset: i64, leader_end_offset: i64) -> Restart {
    if leader_end_offset < log_end_offset {
        Restart::TruncateTo(leader_end_offset)
    } else if leader_start_offset > log_end_offset {
        Restart::StartAt(leader_start_offset)
    } else {
        Restart::Continue
    }
}

/// Returns the batches before the first one whose epoch is above `leader_epoch`. The leader may
/// have changed and truncated its log after the follower sent its position, so the logs may have
/// diverged before that batch (KAFKA-18723).
pub fn up_to_epoch(records: &[u8], leader_epoch: i32) -> &[u8] {
    let mut len = 0;
    for batch in Batches::new(records) {
        match batch {
            Ok(batch) if batch.header().partition_leader_epoch > leader_epoch => {
                return &records[..len];
            }
            Ok(batch) => len += batch.bytes().len(),
            // The append will validate the remaining bytes.
            Err(_) => break,
        }
    }
    records
}

/// Returns the backoff after `failures` consecutive failures, capped at `max_ms`.
///
/// Differs: Kafka always waits `replica.fetch.backoff.ms`. Most failures are brief, because the new
/// leader merely received the metadata update slightly after the follower.
pub fn backoff_ms(failures: u32, max_ms: u64) -> u64 {
    const FIRST_MS: u64 = 10;
    let doublings = failures.saturating_sub(1).min(16);
    (FIRST_MS << doublings).min(max_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(epoch: i32, end_offset: i64) -> EpochEnd {
        EpochEnd { epoch, end_offset }
    }

    #[test]
    fn a_log_is_truncated_to_the_earlier_end_of_the_common_epoch() {
        assert_eq!(truncation_offset(end(3, 10), Some(end(3, 15)), 20), 10);
        assert_eq!(truncation_offset(end(3, 15), Some(end(3, 10)), 20), 10);
        // The follower lacks epoch 3, so everything after epoch 2 is truncated.
        assert_eq!(truncation_offset(end(3, 15), Some(end(2, 8)), 20), 8);
        assert_eq!(truncation_offset(end(3, 15), None, 20), 15);
        assert_eq!(truncation_offset(end(3, 15), None, 12), 12);
    }

    #[test]
    fn an_out_of_range_follower_resets_into_the_leaders_range() {
        assert_eq!(restart(100, 0, 50), Restart::TruncateTo(50));
        assert_eq!(restart(100, 150, 200), Restart::StartAt(150));
        assert_eq!(restart(100, 100, 200), Restart::Continue);
    }

    #[test]
    fn retries_slow_down_to_the_limit() {
        assert_eq!(
            [1, 2, 3, 9, 99].map(|failures| backoff_ms(failures, 1000)),
            [10, 20, 40, 1000, 1000]
        );
        assert_eq!(backoff_ms(1, 5), 5);
    }
}
