//! Log replication. Replicas pull with Fetch, which also acknowledges the records they have.
//!
//! Both sides work on a [`RaftLog`] and do no other I/O. A follower's log is synced before its next
//! fetch, because the leader treats the fetch offset as durable. Sources: `handleFetchRequest` and
//! `handleFetchResponse` in Kafka's `KafkaRaftClient`; `RaftLog` for the comparison of logs.

use std::cmp::Ordering;

use bytes::Bytes;
use ottla_wire::protocol::error_code::ErrorCode;

use super::control::{BatchContent, LogBatch, RaftRecord, read_batches};
use super::engine::{Command, Engine, LogEnd};
use super::log::{RaftLog, RaftLogError};
use super::snapshot::SnapshotId;
use super::state::EpochState;
use super::voters::{ReplicaKey, VoterHistory, VoterSet};

/// A replica's Fetch request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchAsked {
    pub from: ReplicaKey,
    /// The epoch that the replica is in.
    pub epoch: i32,
    pub fetch_offset: i64,
    /// The epoch of the last batch before `fetch_offset`.
    pub last_fetched_epoch: i32,
    pub max_bytes: usize,
}

/// The response to a Fetch request.
#[derive(Debug, Clone, PartialEq)]
pub struct FetchAnswer {
    pub error: ErrorCode,
    pub epoch: i32,
    pub leader_id: Option<i32>,
    pub high_watermark: Option<i64>,
    pub content: FetchedContent,
}

/// The payload of a Fetch response.
#[derive(Debug, Clone, PartialEq)]
pub enum FetchedContent {
    /// Whole batches from the fetch offset on; empty when there are none yet.
    Records(Bytes),
    /// The logs diverge. Holds the leader's last epoch up to the requested one, and its end.
    Diverging(LogEnd),
    /// The offset is before the leader's log start, so the replica must fetch this snapshot.
    Snapshot(SnapshotId),
}

/// The oldest and the newest snapshot of a replica, which may have none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SnapshotRange {
    pub earliest: Option<SnapshotId>,
    pub latest: Option<SnapshotId>,
}

/// Why a follower cannot apply a Fetch response.
#[derive(Debug, Clone, thiserror::Error)]
pub enum FetchError {
    #[error(transparent)]
    Log(#[from] RaftLogError),
    #[error(
        "the leader requests truncating the metadata log to {offset}, below the high watermark \
         {high_watermark}"
    )]
    TruncationBelowHighWatermark { offset: i64, high_watermark: i64 },
}

impl Engine {
    /// Builds this replica's next Fetch request.
    pub fn fetch(&self, max_bytes: usize) -> FetchAsked {
        let LogEnd {
            last_epoch,
            end_offset,
        } = self.log_end;
        FetchAsked {
            from: self.options.local,
            epoch: self.epoch,
            fetch_offset: end_offset,
            last_fetched_epoch: last_epoch,
            max_bytes,
        }
    }

    /// Handles a Fetch request. The commands must be executed before the response is sent.
    pub fn answer_fetch(
        &mut self,
        asked: FetchAsked,
        log: &impl RaftLog,
        now_ms: u64,
    ) -> Result<(FetchAnswer, Vec<Command>), RaftLogError> {
        let mut commands = Vec::new();
        let is_illegal = asked.fetch_offset < 0
            || asked.last_fetched_epoch < 0
            || asked.last_fetched_epoch > asked.epoch;
        let error = if is_illegal {
            ErrorCode::InvalidRequest
        } else {
            self.leader_only_error(asked.epoch, asked.from)
        };

        let mut content = FetchedContent::Records(Bytes::new());
        if error == ErrorCode::None {
            content = match self.difference(asked, log) {
                Some(difference) => difference,
                None => {
                    let records = log.read(asked.fetch_offset, asked.max_bytes)?;
                    self.fetched(asked.from, asked.fetch_offset, now_ms, &mut commands);
                    FetchedContent::Records(records)
                }
            };
        }

        let high_watermark = self.high_watermark.filter(|_| error == ErrorCode::None);
        Ok((
            FetchAnswer {
                error,
                epoch: self.epoch,
                leader_id: self.leader_id(),
                high_watermark,
                content,
            },
            commands,
        ))
    }

    /// Returns the error code for a request that only the leader of `epoch` may serve.
    fn leader_only_error(&self, epoch: i32, from: ReplicaKey) -> ErrorCode {
        match epoch.cmp(&self.epoch) {
            Ordering::Less => ErrorCode::FencedLeaderEpoch,
            Ordering::Greater => ErrorCode::UnknownLeaderEpoch,
            Ordering::Equal if !self.is_leader() || from.id == self.options.local.id => {
                ErrorCode::NotLeaderOrFollower
            }
            Ordering::Equal => ErrorCode::None,
        }
    }

    /// Validates a FetchSnapshot request on the leader, and records that the sender is alive.
    pub fn answer_snapshot_fetch(
        &mut self,
        epoch: i32,
        from: ReplicaKey,
        now_ms: u64,
    ) -> ErrorCode {
        let error = self.leader_only_error(epoch, from);
        if error == ErrorCode::None
            && let EpochState::Leader(leadership) = &mut self.state
            && let Some(voters) = self.voters.latest()
        {
            leadership.heard_from(voters, from, now_ms);
        }
        error
    }

    /// Records a replica's fetch offset as its durable log end.
    fn fetched(
        &mut self,
        from: ReplicaKey,
        fetch_offset: i64,
        now_ms: u64,
        commands: &mut Vec<Command>,
    ) {
        let end_offset = self.log_end.end_offset;
        let Some(voters) = self.voters.latest() else {
            return;
        };
        if from.id >= 0
            && let EpochState::Leader(leadership) = &mut self.state
        {
            leadership.fetched(voters, from, fetch_offset, end_offset, now_ms);
            self.advance_high_watermark(commands);
        }
    }

    /// Applies the response to the fetch `asked`. If the leader lacks committed records, leaves the
    /// log unchanged and returns [`FetchError::TruncationBelowHighWatermark`].
    pub fn take_fetched(
        &mut self,
        asked: &FetchAsked,
        answer: FetchAnswer,
        log: &mut impl RaftLog,
        now_ms: u64,
    ) -> Result<Vec<Command>, FetchError> {
        let mut commands = Vec::new();
        let must_ignore = self.handle_common_response(
            answer.error,
            answer.leader_id,
            answer.epoch,
            now_ms,
            &mut commands,
        );
        if must_ignore || !matches!(self.state, EpochState::Follower { .. }) {
            return Ok(commands);
        }

        // A stale response could truncate records that have been committed since.
        let is_stale = asked.epoch != self.epoch
            || asked.fetch_offset != self.log_end.end_offset
            || asked.last_fetched_epoch != self.log_end.last_epoch;
        if is_stale {
            return Ok(commands);
        }

        match answer.content {
            FetchedContent::Diverging(end) => self.truncate(end, log)?,
            FetchedContent::Snapshot(id) if self.covers_snapshot(id, log)? => {
                tracing::debug!(
                    end_offset = id.end_offset,
                    epoch = id.epoch,
                    "the leader offered a snapshot that the local log already covers"
                );
                return Ok(commands);
            }
            FetchedContent::Snapshot(id) => {
                // Committed records are the same everywhere, so their epochs grow with their
                // offsets.
                if id.end_offset <= self.committed
                    || Some(id.epoch) < self.epoch_before(self.committed, log)?
                {
                    return Err(FetchError::TruncationBelowHighWatermark {
                        offset: id.end_offset,
                        high_watermark: self.committed,
                    });
                }
                commands.push(Command::FetchSnapshot(id));
            }
            FetchedContent::Records(records) => {
                let appended = self.append_fetched(&records, log);
                if matches!(appended, Err(RaftLogError::Full(_))) {
                    // Avoid an election: the leader is alive, and a full disk cannot store a vote.
                    self.leader_answered(now_ms);
                }
                if !appended? {
                    return Ok(commands);
                }
                self.refused_leader = None;
                if let Some(offset) = answer.high_watermark {
                    self.raise_high_watermark(offset.min(self.log_end.end_offset), &mut commands);
                }
            }
        }

        self.leader_answered(now_ms);
        Ok(commands)
    }

    /// Returns whether this replica has the last record of a snapshot, and so all records in it.
    fn covers_snapshot(&self, id: SnapshotId, log: &impl RaftLog) -> Result<bool, RaftLogError> {
        Ok(self.epoch_before(id.end_offset, log)? == Some(id.epoch))
    }

    /// Returns the epoch of the record before `offset`; `None` if this replica does not know it.
    fn epoch_before(&self, offset: i64, log: &impl RaftLog) -> Result<Option<i32>, RaftLogError> {
        if offset <= log.start_offset() || offset > log.end_offset() {
            let snapshots = [self.snapshots.earliest, self.snapshots.latest];
            return Ok(snapshots
                .into_iter()
                .flatten()
                .find(|id| id.end_offset == offset)
                .map(|id| id.epoch));
        }

        let bytes = log.read(offset - 1, 1)?;
        Ok(read_batches(&bytes)
            .next()
            .and_then(Result::ok)
            .map(|batch| batch.epoch))
    }

    /// Records a response from the leader, which resets the fetch timeout.
    pub(super) fn leader_answered(&mut self, now_ms: u64) {
        if let EpochState::Follower {
            fetch_deadline_ms,
            has_fetched,
            ..
        } = &mut self.state
        {
            *fetch_deadline_ms = now_ms + self.options.fetch_timeout_ms;
            *has_fetched = true;
        }
    }

    /// Truncates to the diverging epoch `end`. The next fetch shows whether the logs now match.
    fn truncate(&mut self, end: LogEnd, log: &mut impl RaftLog) -> Result<(), FetchError> {
        let local = self.end_of_epoch(log, end.last_epoch);
        let offset = match end.last_epoch {
            0 => end.end_offset.min(log.end_offset()),
            epoch if local.last_epoch == epoch => end.end_offset.min(local.end_offset),
            _ => local.end_offset,
        };

        if offset < self.committed {
            return Err(FetchError::TruncationBelowHighWatermark {
                offset,
                high_watermark: self.committed,
            });
        }

        tracing::info!(
            offset,
            "truncating the metadata log: it diverges from the leader's"
        );
        log.truncate_to(offset)?;

        // An empty log continues at the end of the snapshot.
        let snapshot = self
            .snapshots
            .latest
            .filter(|snapshot| log.last_epoch() == 0 && snapshot.end_offset == offset);
        let last_epoch = snapshot.map_or(log.last_epoch(), |snapshot| snapshot.epoch);
        self.truncated(LogEnd {
            last_epoch,
            end_offset: log.end_offset(),
        });
        Ok(())
    }

    /// Appends and syncs fetched batches. Returns false if they are malformed or out of order.
    fn append_fetched(
        &mut self,
        records: &Bytes,
        log: &mut impl RaftLog,
    ) -> Result<bool, RaftLogError> {
        let mut batches = Vec::new();
        let mut size_bytes = 0;
        let mut next_offset = log.end_offset();
        for batch in read_batches(records) {
            match batch {
                // The size limit of a response may leave a partial batch at its end.
                Err(_) if !batches.is_empty() => break,
                // Differs: Kafka resets the fetch timeout even if it cannot append the response.
                Err(error) => {
                    tracing::warn!(%error, "the leader sent a malformed batch");
                    return Ok(false);
                }
                Ok(batch) if batch.base_offset != next_offset => {
                    tracing::warn!(
                        offset = batch.base_offset,
                        next_offset,
                        "the leader sent an out-of-order batch"
                    );
                    return Ok(false);
                }
                // The batches are from a newer leader than the response (KAFKA-18723).
                Ok(batch) if batch.epoch > self.epoch => break,
                Ok(batch) => {
                    next_offset = batch.last_offset + 1;
                    size_bytes += batch.size_bytes;
                    batches.push(batch);
                }
            }
        }

        if batches.is_empty() {
            return Ok(true);
        }

        log.append_as_follower(&records[..size_bytes])?;
        log.flush()?;

        for batch in &batches {
            note_voters(&mut self.voters, batch);
        }
        self.log_end = LogEnd {
            last_epoch: log.last_epoch(),
            end_offset: log.end_offset(),
        };
        self.flushed = self.log_end.end_offset;
        Ok(true)
    }

    /// Replaces the log with a fetched snapshot on disk, unless the log has passed it meanwhile.
    pub fn install_snapshot(
        &mut self,
        id: SnapshotId,
        (kraft_version, voters): (i16, Option<VoterSet>),
        log: &mut impl RaftLog,
        now_ms: u64,
    ) -> Result<Vec<Command>, RaftLogError> {
        let mut commands = Vec::new();
        let end = LogEnd {
            last_epoch: id.epoch,
            end_offset: id.end_offset,
        };
        if self.is_leader() || id.end_offset <= self.committed || self.covers_snapshot(id, log)? {
            return Ok(commands);
        }

        log.truncate_fully_and_start_at(id.end_offset)?;
        self.log_end = end;
        self.flushed = id.end_offset;
        self.voters
            .load_snapshot(id.end_offset, kraft_version, voters);
        self.snapshots = SnapshotRange {
            earliest: Some(id),
            latest: Some(id),
        };
        self.raise_high_watermark(id.end_offset, &mut commands);

        if let EpochState::Follower {
            fetch_deadline_ms, ..
        } = &mut self.state
        {
            *fetch_deadline_ms = now_ms + self.options.fetch_timeout_ms;
        }

        Ok(commands)
    }

    /// Returns the diverging epoch or snapshot for a fetch, or `None` if the logs match.
    fn difference(&self, asked: FetchAsked, log: &impl RaftLog) -> Option<FetchedContent> {
        let FetchAsked {
            fetch_offset,
            last_fetched_epoch,
            ..
        } = asked;
        let SnapshotRange { earliest, latest } = self.snapshots;

        // An empty replica catches up faster from a snapshot, except the bootstrap one at 0.
        if let Some(latest) = latest.filter(|latest| fetch_offset == 0 && latest.end_offset > 0) {
            return Some(FetchedContent::Snapshot(latest));
        }
        if fetch_offset == 0 && log.start_offset() == 0 {
            return None;
        }

        if let (Some(earliest), Some(latest)) = (earliest, latest) {
            let is_before_log_start = fetch_offset < log.start_offset()
                || (fetch_offset == log.start_offset() && last_fetched_epoch != earliest.epoch)
                || last_fetched_epoch < earliest.epoch;
            if is_before_log_start {
                return Some(FetchedContent::Snapshot(latest));
            }
        }

        let end = self.end_of_epoch(log, last_fetched_epoch);
        let diverges = end.last_epoch != last_fetched_epoch || end.end_offset < fetch_offset;
        diverges.then_some(FetchedContent::Diverging(end))
    }

    /// Returns the largest epoch up to `epoch` and its end offset, or else the log end.
    fn end_of_epoch(&self, log: &impl RaftLog, epoch: i32) -> LogEnd {
        let Some((last_epoch, end_offset)) = log.end_offset_for_epoch(epoch) else {
            return self.log_end;
        };
        // The epoch before the log start is known from the snapshot that ends there.
        let snapshot = self
            .snapshots
            .earliest
            .filter(|earliest| last_epoch == epoch && earliest.end_offset == end_offset);
        LogEnd {
            last_epoch: snapshot.map_or(last_epoch, |earliest| earliest.epoch),
            end_offset,
        }
    }
}

/// Adds the voters and the kraft.version that a batch sets.
pub fn note_voters(history: &mut VoterHistory, batch: &LogBatch) {
    let BatchContent::Control(records) = &batch.content else {
        return;
    };
    for (record, offset) in records.iter().zip(batch.base_offset..) {
        match record {
            RaftRecord::Voters(voters) => history.add_voters(offset, voters.clone()),
            RaftRecord::KRaftVersion(version) => history.add_kraft_version(offset, *version),
            _ => {}
        }
    }
}
