//! Rebuilds a follower's log to start after its leader's uploaded segments (KIP-405, KIP-1023).
//! Source: `TierStateMachine`.
//!
//! Differs: each rebuild runs in its own task, whereas Kafka blocks the whole fetcher. Kafka also
//! does not check the segment against the leader, although it can diverge after an unclean
//! election.

use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::conn::Connection;
use ottla_log::storage::log::continuation::RemoteEndState;
use ottla_log::storage::log::{
    EARLIEST_LOCAL_TIMESTAMP, EARLIEST_TIMESTAMP, LATEST_TIERED_TIMESTAMP,
};
use tokio::sync::Semaphore;

use super::partition::Partition;
use super::peer_offsets::{end_of_epoch, list_offset};
use super::tier::RemoteTier;

const MAX_CONCURRENT_REBUILDS: usize = 32;
/// An optional skip-ahead times out after `replica.lag.time.max.ms` divided by this, to stay in the
/// ISR.
const SKIP_TIMEOUT_DIVISOR: u64 = 6;
const LIST_PAUSE: Duration = Duration::from_millis(50);
const REBUILD_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RebuildCause {
    /// The fetch offset is below the leader's local log start offset.
    Moved,
    /// The follower is far behind, and skips ahead if the leader has uploaded up to this offset.
    Behind(i64),
}

/// Whether the log was rebuilt, or why that has failed.
pub(crate) type RebuildResult = Result<bool, String>;

/// Runs a broker's follower rebuilds with limited concurrency.
pub(super) struct Rebuilder {
    remote: Arc<dyn RemoteTier>,
    permits: Semaphore,
    skip_timeout: Duration,
}

impl Rebuilder {
    pub(super) fn new(remote: Arc<dyn RemoteTier>, max_lag_ms: u64) -> Rebuilder {
        let skip_timeout =
            Duration::from_millis(max_lag_ms / SKIP_TIMEOUT_DIVISOR).min(REBUILD_TIMEOUT);
        Rebuilder {
            remote,
            permits: Semaphore::new(MAX_CONCURRENT_REBUILDS),
            skip_timeout,
        }
    }

    pub(super) async fn rebuild(&self, leader: LeaderClient, cause: RebuildCause) -> RebuildResult {
        let limit = if cause == RebuildCause::Moved {
            REBUILD_TIMEOUT
        } else {
            self.skip_timeout
        };

        // The permit is held until the log is rebuilt.
        let found = tokio::time::timeout(limit, async {
            let permit = self.permits.acquire().await;
            (permit, self.find_end(&leader, cause).await)
        });
        let (_permit, end) = found.await.map_err(|_| {
            format!("the store or its list of segments has not answered within {limit:?}")
        })?;
        let Some(end) = end? else { return Ok(false) };

        let (_, start) = leader.offset(EARLIEST_TIMESTAMP).await?;
        let continued = tokio::task::spawn_blocking(move || {
            leader.partition.continue_after(leader.epoch, start, &end)
        })
        .await;
        continued
            .map_err(|panic| panic.to_string())?
            .map(|_| true)
            .map_err(|error| error.to_string())
    }

    /// Returns the end of the remote segment after which the log should continue, or `None` if too
    /// little is uploaded to skip ahead.
    async fn find_end(
        &self,
        leader: &LeaderClient,
        cause: RebuildCause,
    ) -> Result<Option<RemoteEndState>, String> {
        let last_uploaded = leader.offset(LATEST_TIERED_TIMESTAMP).await;
        if let RebuildCause::Behind(min_skip_offset) = cause {
            let (epoch, offset) = last_uploaded?;
            if offset < min_skip_offset {
                return Ok(None);
            }

            // Retry, because this broker's remote segment list may lag the leader's.
            loop {
                if let Some(end) = self.end_at(leader, epoch, offset).await? {
                    return Ok(Some(end));
                }
                tokio::time::sleep(LIST_PAUSE).await;
            }
        }

        // Find the epoch of the last record before the leader's local log.
        let (mut epoch, local_start) = leader.offset(EARLIEST_LOCAL_TIMESTAMP).await?;
        if epoch > 0 {
            let (previous_epoch, previous_end) = leader.end_of(epoch - 1).await?;
            if previous_end >= local_start {
                epoch = previous_epoch;
            }
        }
        let mut candidates = vec![(epoch, local_start - 1)];

        // Ignore errors, because leaders before Kafka 3.9 cannot report their last uploaded offset.
        candidates.extend(
            last_uploaded
                .ok()
                .filter(|&(_, offset)| offset >= local_start),
        );

        let prefers_last_uploaded = leader.partition.log().is_ok_and(|log| {
            log.tier_config()
                .is_some_and(|config| config.skips_uploaded)
        });
        if prefers_last_uploaded {
            candidates.reverse();
        }

        let mut problem = String::new();
        for (epoch, offset) in candidates {
            match self.end_at(leader, epoch, offset).await {
                Ok(Some(end)) => return Ok(Some(end)),
                Ok(None) => {
                    problem = format!(
                        "no remote segment with offset {offset} of leader epoch {epoch} is listed"
                    )
                }
                Err(found) => problem = found,
            }
        }

        Err(problem)
    }

    /// Checks that remote storage has the records to skip that the leader still holds locally.
    /// After a reassignment, no other local copy may remain.
    async fn confirm_skipped(
        &self,
        leader: &LeaderClient,
        last_offset: i64,
        end: &RemoteEndState,
    ) -> Result<(), String> {
        let (_, local_start) = leader.offset(EARLIEST_LOCAL_TIMESTAMP).await?;
        if last_offset < local_start {
            return Ok(());
        }

        let (_, start) = leader.offset(EARLIEST_TIMESTAMP).await?;
        let own_start = leader
            .partition
            .log()
            .ok()
            .filter(|log| log.size_bytes() > 0)
            .map(|log| log.local_log_start_offset());
        let lowest_local_start =
            own_start.map_or(local_start, |own_start| own_start.min(local_start));
        self.remote
            .confirm(&leader.partition, lowest_local_start.max(start), end)
            .await
    }

    /// Returns the end of this record's remote segment, if listed. All of it must match the leader.
    async fn end_at(
        &self,
        leader: &LeaderClient,
        epoch: i32,
        offset: i64,
    ) -> Result<Option<RemoteEndState>, String> {
        let Some(end) = self
            .remote
            .segment_end(&leader.partition, epoch, offset)
            .await?
        else {
            return Ok(None);
        };

        let last_epoch = end.epochs()?.last().map_or(-1, |&(epoch, _)| epoch);
        self.confirm_skipped(leader, offset, &end).await?;

        let (leader_epoch, leader_end) = leader.end_of(last_epoch).await?;
        if leader_epoch != last_epoch || leader_end < end.next_offset {
            return Err(format!(
                "the remote segment with offset {offset} ends with records that the leader lacks; \
                 waiting for the next one"
            ));
        }
        Ok(Some(end))
    }
}

/// A follower's client for querying a partition's leader in one epoch.
pub(super) struct LeaderClient {
    pub(super) connection: Connection,
    pub(super) partition: Arc<Partition>,
    pub(super) epoch: i32,
    pub(super) replica_id: i32,
}

impl LeaderClient {
    /// Looks up the leader epoch and offset for a ListOffsets sentinel timestamp.
    async fn offset(&self, timestamp: i64) -> Result<(i32, i64), String> {
        let found = list_offset(
            &self.connection,
            self.partition.topic_partition(),
            self.replica_id,
            self.epoch,
            timestamp,
        )
        .await;
        found.map_err(|problem| format!("the leader {problem}"))
    }

    async fn end_of(&self, leader_epoch: i32) -> Result<(i32, i64), String> {
        end_of_epoch(
            &self.connection,
            self.partition.topic_partition(),
            self.replica_id,
            self.epoch,
            leader_epoch,
        )
        .await
    }
}
